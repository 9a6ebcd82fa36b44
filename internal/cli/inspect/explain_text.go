package inspect

import (
	"fmt"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// maxHoldersExplained is the maximum number of holders that are described individually.
const maxHoldersExplained = 3

// explain builds the explanation for an existing object. Either graph may be nil.
func (e *explainer) explain(r *coordv1.ExplainObjectResponse, waits *coordv1.GetWaitGraphResponse, graph *coordv1.GetContentionResponse) *explanation {
	d := r.GetDescription()
	x := &explanation{Object: new(newDescriptionJSON(d, r.GetQueue(), nil)), HoldTimes: newHoldTimesJSON(r.GetHoldTimes()), desc: d}
	for _, w := range r.GetExpectedWaits() {
		x.Waits = append(x.Waits, formatMillis(w.AsDuration()))
	}
	x.Next = formatOptional(r.GetExpectedWaitOfNext())
	if d.GetKind() == coordv1.Kind_KIND_LIMITER {
		x.explainLimiter(r)
		return x
	}
	findings := display.Diagnose(r, display.Graphs{Waits: waits, Contention: graph, Names: objectsText})
	x.addf("%s", holderSentence(d))
	isChannel := d.GetKind() == coordv1.Kind_KIND_CHAN
	if isChannel {
		x.addChannelState(d, r.GetQueue(), findings)
	} else {
		e.addSet(x, d, nil)
		x.addHolders(d, findings)
		x.addQueue(d)
	}
	for _, f := range findings {
		if f.Cycle == 0 && (f.Holder == nil || f.WaitsFor != nil) {
			x.addf("%s", f.Text)
		}
	}
	for _, note := range graphNotes(waits) {
		x.addf("%s.", capitalize(note))
	}
	if len(findings) > 0 && findings[0].Cycle != 0 {
		e.addDeadlock(x, d, &deadlock{contention{graph}, findings[0].Cycle})
		return x
	}
	if isChannel {
		e.addChannelAdvice(x, d, r.GetQueue())
		return x
	}
	x.addForecast(r)
	if len(d.GetHolders()) > 0 {
		e.addAdvice(x, d, findings)
	} else {
		e.addUnheldAdvice(x, d)
	}
	return x
}

// holderSentence returns the opening sentence: who holds the object, or what it contains.
func holderSentence(d *coordv1.Description) string {
	object := display.Kind(d.GetKind()) + " " + display.QuoteFull(d.GetName())
	n := len(d.GetHolders())
	switch {
	case !grantedInTurn(d.GetKind()):
		return capitalize(object) + ": " + display.Condition(d) + "."
	case d.GetKind() == coordv1.Kind_KIND_SEMAPHORE && n == 0:
		return fmt.Sprintf("No permits of %s are held; its limit is %d.", object, d.GetLimit())
	case d.GetKind() == coordv1.Kind_KIND_SEMAPHORE:
		return fmt.Sprintf("%d of %s of %s are held.", d.GetHeld(), display.Plural(int(d.GetLimit()), "permit"), object)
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
		return capitalize(object) + " is not held, but cannot be acquired during its lock-delay or minimum hold."
	}
	if p.GetPolling() {
		return capitalize(object) + " is reserved for " + display.Party(p) + "," + sinceText(p) + "."
	}
	s := capitalize(object) + " is " + verb
	if p.GetShared() {
		s += " in shared mode"
	}
	s += " by " + display.Party(p)
	if v := p.GetValue(); v != "" {
		s += " with the value " + display.Quote(v)
	}
	return s + "," + sinceText(p) + "."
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
		s += " for group " + display.Quote(p.GetGroup())
	}
	return s
}

// sinceText returns when a hold began, and how long ago that was.
func sinceText(p *coordv1.Party) string {
	held := p.GetFor().AsDuration()
	return " since " + clockTime(time.Now().Add(-held)) + " (" + display.Duration(held) + ")"
}

// addHolders describes the first few holders. Each description is followed by any findings about that
// holder.
func (x *explanation) addHolders(d *coordv1.Description, findings []display.Finding) {
	for i, p := range d.GetHolders() {
		switch kind := d.GetKind(); {
		case i == maxHoldersExplained:
			x.addf("To see %s, use coordctl describe.", display.Plural(len(d.GetHolders())-i, "more holder"))
			return
		case p.GetDelayed() != nil:
			x.addf("The last holder was %s.", display.Party(p))
		case !grantedInTurn(kind):
			x.addf("%s has been running the function%s.", display.Party(p), sinceText(p))
		case kind == coordv1.Kind_KIND_SEMAPHORE || len(d.GetHolders()) > 1:
			x.addf("%s has held it%s%s.", display.Party(p), permitsText(p), sinceText(p))
		}
		if grantedInTurn(d.GetKind()) && !p.GetRedis() && p.GetDelayed() == nil {
			x.addNote(p)
		}
		for _, f := range findings {
			if f.Holder == p && f.WaitsFor == nil {
				x.addf("%s", f.Text)
			}
		}
	}
}

// addNote adds the holder's note, in which a non-Redis client can explain why it holds the object.
func (x *explanation) addNote(p *coordv1.Party) {
	if note := p.GetNote(); note != "" {
		x.addf("The holder's note: %s.", strings.TrimSuffix(display.Sanitize(note), "."))
	} else {
		x.addf("The holder did not leave a note.")
	}
	if p.GetDelegated() {
		x.addf("The program may already have unlocked it: the client keeps an uncontended lock for up to 20ms after Unlock (client.WithDelegation).")
	}
}

// addQueue describes the waiters.
func (x *explanation) addQueue(d *coordv1.Description) {
	n := d.GetWaiting()
	switch {
	case n == 0 && len(d.GetHolders()) > 0 && d.GetHolders()[0].GetRedis():
		x.addf("The queue is empty. Polling Redis clients are queued only if coordd runs with --redis-queue.")
		return
	case n == 0:
		x.addf("Nobody is waiting.")
		return
	case len(d.GetWaiters()) == 0: // the waiters' notes and values are too large for one response
		x.addf("%s waiting.", clientsAre(int(n)))
		return
	}
	first := d.GetWaiters()[0]
	what := ""
	switch d.GetKind() {
	case coordv1.Kind_KIND_SEMAPHORE:
		what = " for " + display.Plural(int(first.GetCount()), "permit")
	case coordv1.Kind_KIND_LIMITER:
		what = " for " + display.Plural(int(first.GetCount()), "token")
	default:
	}
	x.addFirstWaiter(int(n), "", first, what)
	if first.GetPolling() {
		x.addf("That client is polling. It keeps its place in the queue as long as it retries at least once per second. When its turn comes, its next attempt succeeds.")
	}
	x.addGroups(d)
}

// maxGroupsExplained is the maximum number of groups that are described individually.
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
			name = "from " + display.Quote(g)
		}
		counts = append(counts, fmt.Sprintf("%d %s", waiters[g], name))
	}
	x.addf("%d groups take turns. The next %d waiters include %s.", len(groups), len(d.GetWaiters()), strings.Join(counts, ", "))
}

// addFirstWaiter adds a sentence that gives the number of waiting clients and describes the first one.
func (x *explanation) addFirstWaiter(n int, toDo string, first *coordv1.Party, what string) {
	separator := ":"
	if n > 1 {
		separator = ". The first is"
	}
	x.addf("%s waiting%s%s %s, which has waited %s%s.", clientsAre(n), toDo, separator, display.Party(first), display.Duration(first.GetFor().AsDuration()), what)
}

func clientsAre(n int) string { return display.Plural(n, "client") + " " + display.IsAre(n) }

// addForecast estimates the wait times from recent holds.
func (x *explanation) addForecast(r *coordv1.ExplainObjectResponse) {
	if r.GetHoldTimes() != nil && x.PartOf == "" {
		x.addHoldTimes(r.GetHoldTimes())
	}
	switch waits := expectedWaitsText(r, "acquires it"); {
	case x.PartOf != "" || !grantedInTurn(r.GetDescription().GetKind()): // past holds cannot predict these waits
	case r.GetHoldTimes() == nil:
		x.addf("There is no hold history, so the wait cannot be estimated.")
	case overdue(r):
		x.addf("The current hold is overdue. Once it ends, %s.", waits)
	default:
		x.addf("At this rate, %s.", waits)
	}
}

// expectedWaitsText describes the expected waits of the first waiter, the last waiter and a new waiter. The verb
// argument says what happens when a wait ends, such as "acquires it".
func expectedWaitsText(r *coordv1.ExplainObjectResponse, verb string) string {
	var all []string
	waits := r.GetExpectedWaits()
	if len(waits) > 0 {
		all = append(all, "the first waiter "+verb+" in "+display.Approximately(waits[0].AsDuration()))
	}
	if n := len(waits); n > 1 {
		all = append(all, fmt.Sprintf("waiter %d in %s", n, display.Approximately(waits[n-1].AsDuration())))
	}
	all = append(all, "a new waiter "+verb+" in "+display.Approximately(r.GetExpectedWaitOfNext().AsDuration()))
	return strings.Join(all, "; ")
}

func (x *explanation) addHoldTimes(t *coordv1.HoldTimes) {
	if t.GetCount() == 1 {
		x.addf("The last hold lasted %s.", display.Duration(t.GetLongest().AsDuration()))
		return
	}
	x.addf("Duration of the last %d holds: median %s, 90th percentile %s, maximum %s.", t.GetCount(),
		display.Duration(t.GetMedian().AsDuration()), display.Duration(t.GetP90().AsDuration()), display.Duration(t.GetLongest().AsDuration()))
}

// overdue reports whether every current hold has lasted longer than the 90th percentile of recent holds.
func overdue(r *coordv1.ExplainObjectResponse) bool {
	for _, p := range r.GetDescription().GetHolders() {
		if p.GetDelayed() != nil || p.GetPolling() || p.GetFor().AsDuration() <= r.GetHoldTimes().GetP90().AsDuration() {
			return false
		}
	}
	return len(r.GetDescription().GetHolders()) > 0
}
