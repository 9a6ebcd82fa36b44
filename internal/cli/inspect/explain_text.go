package inspect

import (
	"fmt"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/humanize"
)

// maxHoldersExplained is how many holders get sentences of their own.
const maxHoldersExplained = 3

// explain explains an object that is held or waited for. chain says why its holder does not release it
// yet. dead is the deadlock that holds it up, or nil.
func (e *explainer) explain(r *coordv1.ExplainObjectResponse, chain []string, dead *deadlock) *explanation {
	d := r.GetDescription()
	x := &explanation{Object: new(newDescriptionJSON(d, nil)), HoldTimes: newHoldTimesJSON(r.GetHoldTimes())}
	for _, w := range r.GetExpectedWaits() {
		x.Waits = append(x.Waits, formatMillis(w.AsDuration()))
	}
	if w := r.GetExpectedWaitOfNext(); w != nil {
		x.Next = formatMillis(w.AsDuration())
	}
	if d.GetKind() == coordv1.Kind_KIND_LIMITER {
		x.explainLimiter(r)
		return x
	}
	if !grantedInTurn(d.GetKind()) {
		e.explainContents(x, r)
		if dead != nil {
			e.addDeadlock(x, d, dead)
		}
		return x
	}
	x.addf("%s", holderSentence(d))
	times := r.GetHoldTimes()
	if e.addSet(x, d, nil) {
		times = nil // workers keep their holds for as long as they can, so past ones predict nothing
	}
	for i, p := range d.GetHolders() {
		if i == maxHoldersExplained {
			x.addMoreHolders(len(d.GetHolders()) - i)
			break
		}
		x.addHolder(p, times, len(d.GetHolders()) > 1 || d.GetKind() == coordv1.Kind_KIND_SEMAPHORE)
	}
	x.addQueue(d)
	x.Sentences = append(x.Sentences, chain...)
	if dead != nil {
		e.addDeadlock(x, d, dead)
		return x
	}
	if x.PartOf == "" {
		x.addForecast(r)
	}
	e.addAdvice(x, d)
	return x
}

// holderSentence says who holds the object.
func holderSentence(d *coordv1.Description) string {
	object := humanize.Kind(d.GetKind()) + " " + humanize.QuoteFull(d.GetName())
	n := len(d.GetHolders())
	switch {
	case d.GetKind() == coordv1.Kind_KIND_SEMAPHORE && n == 0:
		return fmt.Sprintf("No permit of %s is held; its limit is %d.", object, d.GetLimit())
	case d.GetKind() == coordv1.Kind_KIND_SEMAPHORE:
		return fmt.Sprintf("%d of %s of %s are held.", d.GetHeld(), humanize.Plural(int(d.GetLimit()), "permit"), object)
	case n == 0:
		return "Nobody holds " + object + "."
	case n > 1:
		return fmt.Sprintf("%s is shared by %d holders.", capitalize(object), n)
	}
	p := d.GetHolders()[0]
	verb := "held"
	if d.GetKind() == coordv1.Kind_KIND_ELECTION {
		verb = "led"
	}
	if p.GetDelayed() != nil {
		return capitalize(object) + " is not held, but nobody can have it during its lock-delay or minimum hold."
	}
	if p.GetPolling() {
		return capitalize(object) + " is reserved for " + humanize.Party(p) + sinceText(p) + "."
	}
	s := capitalize(object) + " is " + verb
	if p.GetShared() {
		s += ", shared,"
	}
	s += " by " + humanize.Party(p)
	if v := p.GetValue(); v != "" {
		s += " with the value " + humanize.Quote(v)
	}
	return s + sinceText(p) + "."
}

// permitsText returns the slots and the group of a holder, if it has any.
func permitsText(p *coordv1.Party) string {
	s := ""
	switch slots := slotsText(p.GetSlots()); {
	case slots == "":
	case p.GetCount() == 1:
		s = " with slot " + slots
	default:
		s = " with slots " + slots
	}
	if p.GetGroup() != "" {
		s += " for group " + humanize.Quote(p.GetGroup())
	}
	return s
}

// sinceText returns when a hold began, and how long ago that was.
func sinceText(p *coordv1.Party) string {
	held := p.GetFor().AsDuration()
	return ", since " + clockTime(time.Now().Add(-held)) + " (" + humanize.Duration(held) + ")"
}

// addHolder says why a client holds the object, and whether it is alive.
func (x *explanation) addHolder(p *coordv1.Party, past *coordv1.HoldTimes, several bool) {
	session := "session " + humanize.SessionID(p.GetSessionId())
	if p.GetDelayed() != nil {
		x.addf("The last holder was %s (%s). It stays locked for another %s.", humanize.Party(p), session, humanize.Duration(p.GetDelayed().AsDuration()))
		return
	}
	if several {
		x.addf("%s holds it%s%s.", humanize.Party(p), permitsText(p), sinceText(p))
	}
	if p.GetRedis() {
		x.addKey(p)
	} else {
		x.addNote(p)
		x.addLiveness(p)
	}
	if past == nil || p.GetPolling() {
		return
	}
	held, last := p.GetFor().AsDuration(), "the last hold"
	if n := past.GetCount(); n > 1 {
		last = fmt.Sprintf("the last %d holds", n)
	}
	switch {
	case held > past.GetLongest().AsDuration():
		x.addf("The holder has kept it for longer than %s.", last)
	case held > past.GetP90().AsDuration():
		x.addf("The holder has kept it for longer than 90%% of %s.", last)
	}
}

// addNote says why a native client holds the object.
func (x *explanation) addNote(p *coordv1.Party) {
	if note := p.GetNote(); note != "" {
		x.addf("The holder's note says: %s.", strings.TrimSuffix(humanize.Sanitize(note), "."))
	} else {
		x.addf("The holder has left no note that says why.")
	}
	if p.GetDelegated() {
		x.addf("The holder may have unlocked it already: its client keeps the lock for up to 20ms after that, unless others wait (client.WithDelegation).")
	}
}

func (x *explanation) addMoreHolders(n int) {
	x.addf("coordctl describe shows %s.", humanize.Plural(n, "more holder"))
}

// addLiveness says whether a client is alive, judged by its last renewal.
func (x *explanation) addLiveness(p *coordv1.Party) {
	session := "session " + humanize.SessionID(p.GetSessionId())
	renewed, ttl, left := p.GetRenewed().AsDuration(), p.GetTtl().AsDuration(), humanize.LeaseLeft(p)
	switch {
	case left == 0:
		x.addf("The holder is probably dead: its lease of %s ends now, without a renewal (%s).", humanize.Duration(ttl), session)
	case humanize.MayBeDead(p):
		x.addf("The holder may be dead: its last renewal was %s ago. Without another one its lease of %s ends in %s, and with it the hold (%s).",
			humanize.Duration(renewed), humanize.Duration(ttl), humanize.Duration(left), session)
	default:
		x.addf("The holder is alive: it renewed its lease %s ago, and has %s for the next renewal (%s).", humanize.Duration(renewed), humanize.Duration(left), session)
	}
}

// addQueue says who waits.
func (x *explanation) addQueue(d *coordv1.Description) {
	n := d.GetWaiting()
	switch {
	case n == 0 && len(d.GetHolders()) > 0 && d.GetHolders()[0].GetRedis():
		x.addf("Nobody waits in its queue. Redis clients that poll have a place there only with coordd --redis-queue.")
		return
	case n == 0:
		x.addf("Nobody waits.")
		return
	case len(d.GetWaiters()) == 0: // their notes and values are too long for one answer
		x.addf("%s waiting.", clientsAre(int(n)))
		return
	}
	first := d.GetWaiters()[0]
	what := ""
	switch d.GetKind() {
	case coordv1.Kind_KIND_SEMAPHORE:
		what = " for " + humanize.Plural(int(first.GetCount()), "permit")
	case coordv1.Kind_KIND_LIMITER:
		what = " for " + humanize.Plural(int(first.GetCount()), "token")
	default:
	}
	x.addFirstWaiter(int(n), "", first, what)
	if first.GetPolling() {
		x.addf("That client polls: it keeps its place while it tries at least once a second, and gets the lock with a try in its turn.")
	}
	x.addGroups(d)
	if len(d.GetHolders()) == 0 && app.HasHolds(d.GetKind()) {
		x.addf("The first one also waits for another object, as LockAll does.")
	}
}

// maxGroupsExplained is how many groups explain names.
const maxGroupsExplained = 5

// addGroups says how many waiters each group has, if several groups take turns.
func (x *explanation) addGroups(d *coordv1.Description) {
	var groups, counts []string
	waiters := map[string]int{}
	for _, p := range d.GetWaiters() {
		if waiters[p.GetGroup()]++; waiters[p.GetGroup()] == 1 {
			groups = append(groups, p.GetGroup())
		}
	}
	if len(groups) < 2 {
		return
	}
	for _, g := range groups[:min(len(groups), maxGroupsExplained)] {
		name := "without a group"
		if g != "" {
			name = "of " + humanize.Quote(g)
		}
		counts = append(counts, fmt.Sprintf("%d %s", waiters[g], name))
	}
	x.addf("%d groups take turns. Among the next %d waiters are %s.", len(groups), len(d.GetWaiters()), strings.Join(counts, ", "))
}

// addFirstWaiter says how many clients wait to do something, and names the first.
func (x *explanation) addFirstWaiter(n int, toDo string, first *coordv1.Party, what string) {
	separator := ":"
	if n > 1 {
		separator = ". The first is"
	}
	x.addf("%s waiting%s%s %s, which has waited %s%s.", clientsAre(n), toDo, separator, humanize.Party(first), humanize.Duration(first.GetFor().AsDuration()), what)
}

func clientsAre(n int) string { return humanize.Plural(n, "client") + " " + app.IsAre(n) }

// addForecast says how long waits may take, judged by the last holds.
func (x *explanation) addForecast(r *coordv1.ExplainObjectResponse) {
	if r.GetHoldTimes() == nil {
		x.addf("No past holds are known, so there is no estimate of how long it will take.")
		return
	}
	x.addHoldTimes(r.GetHoldTimes())
	waits := expectedWaitsText(r, "gets it")
	if overdue(r) {
		x.addf("The present hold should have ended by now. Once it ends, %s.", waits)
		return
	}
	x.addf("At this rate, %s.", waits)
}

// expectedWaitsText says when the first waiter, the last one and a new one will do what verb says.
func expectedWaitsText(r *coordv1.ExplainObjectResponse, verb string) string {
	var all []string
	waits := r.GetExpectedWaits()
	if len(waits) > 0 {
		all = append(all, "the first waiter "+verb+" in "+humanize.Approximately(waits[0].AsDuration()))
	}
	if n := len(waits); n > 1 {
		all = append(all, fmt.Sprintf("waiter %d in %s", n, humanize.Approximately(waits[n-1].AsDuration())))
	}
	all = append(all, "a new waiter "+verb+" in "+humanize.Approximately(r.GetExpectedWaitOfNext().AsDuration()))
	return strings.Join(all, ", ")
}

func (x *explanation) addHoldTimes(t *coordv1.HoldTimes) {
	if t.GetCount() == 1 {
		x.addf("The last hold took %s.", humanize.Duration(t.GetLongest().AsDuration()))
		return
	}
	x.addf("The last %d holds took %s (median), 90%% of them at most %s, and the longest %s.", t.GetCount(),
		humanize.Duration(t.GetMedian().AsDuration()), humanize.Duration(t.GetP90().AsDuration()), humanize.Duration(t.GetLongest().AsDuration()))
}

// overdue reports whether all present holds are longer than 90% of the last ones.
func overdue(r *coordv1.ExplainObjectResponse) bool {
	for _, p := range r.GetDescription().GetHolders() {
		if p.GetDelayed() != nil || p.GetPolling() || p.GetFor().AsDuration() <= r.GetHoldTimes().GetP90().AsDuration() {
			return false
		}
	}
	return len(r.GetDescription().GetHolders()) > 0
}

// addAdvice says what the user can do.
func (e *explainer) addAdvice(x *explanation, d *coordv1.Description) {
	if len(d.GetHolders()) == 0 {
		if d.GetWaiting() == 0 {
			x.addf("You can have it at once.")
		}
		return
	}
	p := d.GetHolders()[0]
	unlock := e.unlockLine(d, p)
	switch {
	case p.GetDelayed() != nil && unlock != "":
		x.Command = unlock + " --now"
		x.addf("Wait %s, or end this time at once if you are sure that it protects nothing any more: %s", humanize.Duration(p.GetDelayed().AsDuration()), x.Command)
		return
	case p.GetDelayed() != nil:
		x.addf("Wait %s.", humanize.Duration(p.GetDelayed().AsDuration()))
		return
	case p.GetRedis():
		e.addKeyAdvice(x, p)
		return
	case d.GetKind() == coordv1.Kind_KIND_SEMAPHORE && d.GetHeld() < d.GetLimit() && d.GetWaiting() == 0 && x.PartOf == "":
		x.addf("You can have %s at once.", humanize.Plural(int(d.GetLimit()-d.GetHeld()), "permit"))
		return
	case unlock != "" && p.GetRevoked():
		x.Command = unlock + " --now"
		x.addf("An operator has revoked the hold. Wait until its client gives it back, or end it at once, even if the holder is still writing: %s", x.Command)
		return
	case unlock != "":
		x.Command = unlock
		x.addf("Wait, or take the hold away: %s", x.Command)
		x.addf("The holder is then told to stop, and loses its session if it does not. --now frees the %s at once, even if the holder is still writing.", humanize.Kind(d.GetKind()))
		return
	}
	x.Command = e.revokeCommand(p.GetSessionId())
	x.addf("Wait, or revoke the session of the holder, with all its holds: %s", x.Command)
	x.addf("The holder is then told to stop, and the %s is free at the end of its lease at the latest. --now frees it at once, even if the holder is still writing.", humanize.Kind(d.GetKind()))
}
