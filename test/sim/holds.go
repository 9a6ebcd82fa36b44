package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
)

// newObjects returns n locks and half as many objects of each other kind that the case has.
func newObjects(n int, of kinds, r *rand.Rand) (out []*object) {
	if of.has(core.Cond) {
		of |= 1 // a wait for a condition needs a lock
	}
	for i, name := range kindNames() {
		kind := core.Lock + core.Kind(i)
		if !of.has(kind) {
			continue
		}
		of := n
		if kind != core.Lock {
			of = (n + 1) / 2
		}
		for k := range of {
			o := &object{on: core.Object{Kind: kind, Name: fmt.Sprintf("%s%d", name, k)}}
			switch kind {
			case core.Semaphore:
				o.limit = 1 + r.Int64N(4)
			case core.Channel:
				o.limit = max(0, r.Int64N(5)-1)
			case core.Limiter:
				o.limit, o.rate = 1+r.Int64N(4), core.NewRate(float64((20+r.IntN(130))|1)/3) // the model needs odd thirds
			default:
			}
			o.highestLimit = o.limit
			out = append(out, o)
		}
	}
	return out
}

// An object is a lock or another named object, with the holds that clients believe to have.
type object struct {
	on           core.Object
	limit        int64     // the limit of a semaphore, capacity of a channel or burst of a limiter that all calls name
	rate         core.Rate // of a limiter, likewise
	highestLimit int64     // the highest limit that a semaphore ever had
	holds        []believedHold
	highestToken core.Token // of all grants that have reached a client
}

// A believedHold is a call that has a hold, as its client believes.
type believedHold interface {
	// isBelieved reports whether the client may still use the hold: it may until the deadline of its
	// session on its own clock (rule A4).
	isBelieved() bool

	// excludesOthers reports whether no other client may have a conflicting hold: as long as the client
	// may use its hold, and after a loss until the work under it has stopped (rule A5).
	excludesOthers() bool

	// share returns the arm for an object, with the permits that the client believes to have.
	share(core.Object) core.Arm

	// logID returns the id of the call in the log.
	logID() core.ID

	// permits returns how many permits the client believes to have, if there is only one arm. sure is
	// false while a change of the hold has no answer.
	permits() (n int64, sure bool)

	// believedSlots returns the slots that the client was told and has not released.
	believedSlots() []slot

	String() string
}

// conflict reports whether two holds of an object exclude each other. Holds of a channel do if they
// are of the same element.
func conflict(a, b core.Arm) bool {
	switch a.On.Kind {
	case core.Election, core.Once:
		return true
	case core.Lock:
		return !a.Shared || !b.Shared
	case core.Channel:
		return a.Value != "" && a.Value == b.Value
	default:
		return false
	}
}

// hasToken reports whether a hold has a fencing token.
func hasToken(a core.Arm) bool {
	return a.On.Kind == core.Channel || conflict(a, core.Arm{Shared: true})
}

// checkBelievedHolds checks that the log has each hold that a client may still use.
func (w *world) checkBelievedHolds() {
	for _, o := range w.objects {
		for _, x := range o.holds {
			if x.isBelieved() {
				w.checkBelieved(x)
			}
		}
	}
}

// checkBelieved checks that the log has a hold that a client may still use.
func (w *world) checkBelieved(x believedHold) {
	if w.history.clusterOf(x.logID().Session) < len(w.history.lost) {
		return // the hold belongs to a cluster that was lost
	}
	h := w.activeHold(x.logID())
	if h == nil {
		w.failf("believed: the client may still use a hold that the log does not have: %v", x)
		return
	}
	n, known := x.permits()
	switch slots := slotsOf(h.Arms, h.SlotRanges(h.Arms...)); {
	case known && len(h.Arms) == 1 && h.Arms[0].N != n:
		w.failf("believed: the client believes to have %d permits, but the log says %d: %v", n, h.Arms[0].N, x)
	case known && !slices.Equal(x.believedSlots(), slots):
		w.failf("believed: the client believes to have the slots %v, but the log says %v: %v", x.believedSlots(), slots, x)
	}
}

func (w *world) object(on core.Object) *object {
	for _, o := range w.objects {
		if o.on == on {
			return o
		}
	}
	panic("sim: no such object")
}

// recordGrant records a hold when its client learns of the grant. It checks that no other client has a
// conflicting hold.
func (o *object) recordGrant(w *world, x believedHold, a core.Arm, token core.Token) {
	if !x.isBelieved() {
		return // the session was revoked, or its lease has ended, while the answer was under way
	}
	o.dropStaleHolds()
	o.checkSlotsDiffer(w, x)
	held := a.N
	for _, other := range o.holds {
		b := other.share(o.on)
		held += b.N
		if conflict(a, b) {
			w.failf("exclusion: %s has two conflicting holds: %v, and %v", o.on.Name, other, x)
		}
	}
	if o.on.Kind == core.Semaphore && held > o.highestLimit {
		w.failf("permits: %d permits of %s are held, but its limit was never above %d", held, o.on.Name, o.highestLimit)
	}
	if hasToken(a) && a.On.Kind != core.Channel { // grants of different elements may arrive in any order
		if token <= o.highestToken {
			w.failf("token: the token of %s goes from %d to %d", o.on.Name, o.highestToken, token)
		}
		o.highestToken = max(o.highestToken, token)
	}
	o.holds = append(o.holds, x)
}

// dropStaleHolds removes the holds that exclude no other hold any more.
func (o *object) dropStaleHolds() {
	o.holds = slices.DeleteFunc(o.holds, func(x believedHold) bool { return !x.excludesOthers() })
}

func (o *object) dropHold(x believedHold) {
	o.holds = slices.DeleteFunc(o.holds, func(other believedHold) bool { return other == x })
}

// armOn returns the arm of a hold for an object. If the hold has only this arm, n is the number of its
// permits now.
func armOn(arms []core.Arm, n int64, on core.Object) core.Arm {
	for _, a := range arms {
		if a.On == on {
			if len(arms) == 1 {
				a.N = n
			}
			return a
		}
	}
	panic("sim: not held")
}

func (s *streamCall) isBelieved() bool {
	id, deadline := s.user.client.session.Current()
	return s.state == stateHolding && !s.endRequested && !s.endsByChange && !s.user.client.dead && id == s.session &&
		s.user.client.now() < deadline && !s.user.client.w.history.isTakenAway(s)
}

func (s *streamCall) excludesOthers() bool {
	c := s.user.client
	return s.isBelieved() || c.now() < s.workStopsAt && !c.dead && !c.w.history.isTakenAway(s)
}

func (s *streamCall) share(on core.Object) core.Arm { return armOn(s.arms, s.numPermits, on) }

func (s *streamCall) logID() core.ID { return s.request.lastID }

func (s *streamCall) permits() (int64, bool) { return s.numPermits, s.pendingChanges == 0 }

// dropHold removes the hold from its objects, unless the work under it may still be running.
func (s *streamCall) dropHold() {
	if s.excludesOthers() {
		return
	}
	for _, a := range s.arms {
		s.user.client.w.object(a.On).dropHold(s)
	}
}

func (s *streamCall) granted(e clientsession.Event) {
	c := s.user.client
	if s.state != stateWaiting || s.endRequested || s.request.opType != machine.OpWait && s.request.opType != machine.OpCondWait {
		c.w.failf("outcome: client %d gets a hold that it did not wait for: %v", c.id, s)
		return
	}
	r, _ := e.Body.(*reply)
	s.state = stateHolding
	s.session, _ = c.session.Current()
	s.arms = s.request.heldArms(r)
	s.numPermits, s.slots = s.arms[0].N, slotsOf(s.arms, r.slots)
	for _, a := range s.arms {
		c.w.object(a.On).recordGrant(c.w, s, a, r.token)
	}
	if c.w.Scheduling && chance(c.rand, 12) {
		c.later(0, s.end) // the program has given up just before the grant reaches it
		return
	}
	s.used = true
	if e.Delegated && !chance(c.rand, 4) {
		s.useDelegated()
		return
	}
	hold := upTo(c.rand, c.ttl/2)
	if chance(c.rand, 8) {
		hold *= 4
	}
	if c.w.healed || c.w.Scheduling && s.arms[0].On.Kind == core.Channel && chance(c.rand, 2) { // so that elements have more attempts
		hold /= 8
	}
	switch {
	case len(s.arms) == 1 && chance(c.rand, 2):
		c.later(hold/2, s.changeHold)
	case chance(c.rand, 3):
		c.later(hold/4, s.waitWhileHolding)
	}
	c.later(hold, s.end)
}

// heldArms returns the arms that a granted wait holds. The arm of a channel has the received element as
// its value.
func (r *request) heldArms(got *reply) []core.Arm {
	switch {
	case r.opType == machine.OpCondWait:
		return r.lockWait().wait.Arms
	case r.wait.Commit == core.CommitAll:
		return r.wait.Arms
	}
	arms := slices.Clone(r.wait.Arms[got.arm : got.arm+1])
	if arms[0].On.Kind == core.Channel {
		arms[0].Value = got.data
	}
	return arms
}

// waitWhileHolding starts a wait for another object. The lineage of the wait says that the user keeps its
// hold until then (rule G1).
func (s *streamCall) waitWhileHolding() {
	c := s.user.client
	d := generator{c.w, c.rand, c.ttl}
	on := d.object()
	if s.state != stateHolding || s.endRequested || s.endsByChange || s.inner != nil || c.w.healed || c.leaveCall != 0 ||
		on.on.Kind == core.Cond || on.on.Kind == core.Map || len(s.lineageHolds()) > 3 {
		return
	}
	s.inner = &streamCall{request: d.wait(on), outer: s}
	w := &s.inner.request.wait
	w.Lineage = &waitqueue.Lineage{Holds: s.lineageHolds()}
	if w.TimeLimit == 0 && slices.ContainsFunc(w.Arms, func(a core.Arm) bool { return !findsDeadlocks(a.On.Kind) }) {
		w.TimeLimit = int64(c.ttl)
	}
	s.user.start(s.inner)
}

// findsDeadlocks reports whether the machine finds deadlocks over objects of a kind. It cannot for the other
// kinds, because any session might end a wait for them.
func findsDeadlocks(k core.Kind) bool { return machine.AllowedInLockAll(k) || k == core.Once }

// lineageHolds returns this hold and its outer holds, for the lineage of a wait.
func (s *streamCall) lineageHolds() (holds []waitqueue.NamedHold) {
	for ; s != nil; s = s.outer {
		if s.state == stateHolding && !s.endRequested && !s.endsByChange {
			holds = append(holds, waitqueue.NamedHold{ID: s.logID()})
		}
	}
	return holds
}

// changeHold makes a call that the kind of the hold allows: it releases a permit, proclaims a value, hands
// over a leadership, waits for a condition, acknowledges an element or completes a once.
func (s *streamCall) changeHold() {
	c := s.user.client
	if s.state != stateHolding || s.endRequested || s.endsByChange || s.inner != nil {
		return
	}
	body := generator{c.w, c.rand, c.ttl}.change(s.arms[0], s.numPermits, s.slots)
	if body == nil {
		return
	}
	r := &streamCall{request: body, changedHold: s}
	s.pendingChanges++
	switch {
	case endsHold(body.opType):
		s.endsByChange = true
		s.dropHold()
	case body.opType == machine.OpRelease, body.opType == machine.OpReleaseSlots:
		s.numPermits--
		s.slots = keptSlots(s.slots, s.numPermits, body.slots)
	}
	if body.opType == machine.OpCondWait {
		s.replaceBy(r)
	}
	s.user.start(r)
}

// replaceBy puts a wait for a condition in the place of the hold that the wait releases.
func (s *streamCall) replaceBy(by *streamCall) {
	if by.outer = s.outer; s.outer != nil {
		s.outer.inner = by
		if names := s.outer.lineageHolds(); len(names) > 0 {
			by.request.wait.Lineage = &waitqueue.Lineage{Holds: names}
		}
		return
	}
	s.user.call = by
}

func (s *streamCall) lost(e clientsession.Event) {
	c := s.user.client
	if s.state != stateHolding || s.endRequested && !s.endsByChange && e.Reason != clientsession.ReasonRevoked || e.Reason == 0 {
		c.w.failf("outcome: client %d loses a hold that it does not have, or without a reason: %s: %v", c.id, eventText(e), s)
		return
	}
	c.w.coverage.countLoss(e.Reason)
	s.state = stateLost
	if s.isIdle() { // nobody learns of the loss, and no work has to stop (rule F6)
		c.w.coverage.hit(reachedIdleLost)
		s.usage = s.usage.End()
		s.dropHold()
		s.end()
		return
	}
	if e.Reason == clientsession.ReasonExpired || e.Reason == clientsession.ReasonPaused {
		s.workStopsAt = c.deadline + c.endEarly
	}
	if s.excludesOthers() {
		c.w.coverage.hit(reachedWorkGoesOn)
	}
	s.dropHold()
	c.later(upTo(c.rand, 50*time.Millisecond), s.end)
}

// dropHoldsMissingIn removes the holds of sessions that the backup does not have. After a restore, only
// fencing tokens protect against them.
func (o *object) dropHoldsMissingIn(b *backup) {
	o.holds = slices.DeleteFunc(o.holds, func(x believedHold) bool {
		s := b.model.Session(x.logID().Session)
		return s == nil || s.HasEnded
	})
}
