package machine

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/lock"
)

// Check verifies the invariants that must hold between entries (rule J), and returns all
// violations. It takes O(n log n) time, so only tests and simulations call it.
func (m *Machine) Check() error {
	c := &checker{m: m, held: map[core.Object][]heldArm{}, tokens: map[core.Token]core.ID{}}
	c.sessions()
	c.holds()
	c.objects()
	c.waiters()
	c.channels()
	c.derived()
	c.timers()
	return errors.Join(c.faults...)
}

type checker struct {
	m      *Machine
	faults []error
	held   map[core.Object][]heldArm
	tokens map[core.Token]core.ID
}

// A heldArm is one arm of a hold.
type heldArm struct {
	id    core.ID
	arm   core.Arm
	token core.Token
}

func (c *checker) failf(rule int, format string, args ...any) {
	c.faults = append(c.faults, fmt.Errorf("J%d: %w", rule, fmt.Errorf(format, args...)))
}

// The sessions method checks each lease against the clock (J8) and against the deadlines of recalled holds
// (J13). It also checks each session's calls (J7).
func (c *checker) sessions() {
	m, live, overdue := c.m, int64(0), 0
	for s, st := range m.sessions.Sessions() {
		l, ok := m.sessions.Lease(s)
		if !ok {
			c.failf(1, "session %v has no lease", s)
		}
		if l.Key != nil {
			c.keySession(s, l, st)
		} else if !st.Ended {
			live++
		}
		if !st.Ended {
			if st.RenewedAt > m.clock {
				c.failf(8, "session %v was renewed at %d, after the clock %d", s, st.RenewedAt, m.clock)
			}
			if (l.Key == nil || l.TTL != 0) && leaseRemaining(l, st, m.clock) <= 0 {
				overdue++
			}
		}
		for id, deadline := range m.sessions.RecallsOf(s) {
			if st.RenewedAt >= deadline || deadline > m.clock+core.Clock(l.TTL) {
				c.failf(13, "hold %v is recalled until %d, and its session was renewed at %d", id, deadline, st.RenewedAt)
			}
		}
		c.calls(s, st)
	}
	if n, _ := m.sessions.Len(); n != live {
		c.failf(7, "%d sessions are live, counted as %d", live, n)
	}
	if due, ok := m.sessions.NextDue(); overdue > 0 && (!ok || due > m.clock) {
		c.failf(8, "%d leases have run out, but no timer is due", overdue)
	}
}

// keySession checks that a key session either holds its lock or is waiting for it (J12). A waiting key session
// represents a queued client, also called a place.
func (c *checker) keySession(s core.SessionID, l session.Lease, st session.State) {
	id, want := core.ID{Session: s, Seq: keySeq}, keyWait(l.Key.Name).Arms
	h, holds := c.m.sessions.Hold(id)
	w, waits := c.m.queues.Get(id)
	switch {
	case st.Ended || st.Epoch != 0 || st.LastSeq != keySeq || l.Instance != 0:
		c.failf(12, "key session %v has the state of another kind of session: %+v", s, st)
	case !slices.Equal(h.Arms, want) && !slices.Equal(w.Arms, want):
		c.failf(12, "key session %v neither holds lock %q nor waits for it", s, l.Key.Name)
	case waits && (!l.Key.Place || l.TTL != 0), holds && l.Key.Place && l.TTL != int64(keyop.PlaceTTL):
		c.failf(12, "key session %v: waits %v, place %v, TTL %d", s, waits, l.Key.Place, l.TTL)
	case l.TTL < 0 || l.TTL > int64(keyop.MaxTTL):
		c.failf(12, "key session %v has a TTL of %d", s, l.TTL)
	}
}

// The calls method checks that each of a session's calls is in exactly one state (J7).
func (c *checker) calls(s core.SessionID, st session.State) {
	seen, released := map[core.Seq]string{}, 0
	note := func(id core.ID, what string) {
		if was := seen[id.Seq]; was != "" {
			c.failf(7, "call %v is both %s and %s", id, was, what)
		}
		if id.Seq == 0 || id.Seq > st.LastSeq {
			c.failf(7, "call %v is %s, but the last seq is %d", id, what, st.LastSeq)
		}
		seen[id.Seq] = what
	}
	for id := range c.m.queues.OfSession(s) {
		note(id, "parked")
		if st.Ended {
			c.failf(1, "call %v waits, but its session has ended", id)
		}
	}
	for id, h := range c.m.sessions.HoldsOf(s) {
		o := h.Options.Get()
		revoked := !st.Ended && o.Delay > 0 && c.m.version >= core.VersionOfLockDelays
		if h.DelayedUntil != 0 && (revoked || h.DelayedUntil == h.Since+core.Clock(o.MinHold)) {
			released++ // the hold remains for its minimum hold time or lock-delay, but its call has ended
			continue
		}
		note(id, "held")
		if st.Ended != (h.DelayedUntil != 0) {
			c.failf(1, "hold %v: session has ended: %v, lock-delay until %d", id, st.Ended, h.DelayedUntil)
		}
	}
	for id := range c.m.sessions.ResultsOf(s) {
		note(id, "kept")
	}
	if c.m.sessions.Unary(s) && !st.Ended {
		c.requests(s, seen)
	}
	if len(seen)+released != int(st.OpenCalls) || st.OpenCalls > 2*session.MaxOpenCalls {
		c.failf(7, "session %v has %d open calls, counted as %d", s, len(seen)+released, st.OpenCalls)
	}
}

// The requests method checks that, in a session without a stream, the unfinished requests match the open calls.
func (c *checker) requests(s core.SessionID, open map[core.Seq]string) {
	n := 0
	for seq, a := range c.m.sessions.Requests(s) {
		if (a.EndNumber == 0) != (open[seq] != "") {
			c.failf(7, "call %d of session %v has end number %d, but is %q", seq, s, a.EndNumber, open[seq])
		}
		if a.EndNumber == 0 {
			n++
		}
	}
	if n != len(open) {
		c.failf(7, "session %v has %d open requests, but %d open calls", s, n, len(open))
	}
}

// The holds method checks the fencing tokens (J5), and collects the holds of each object (J1).
func (c *checker) holds() {
	for id, h := range c.m.sessions.Holds() {
		if _, ok := c.m.sessions.State(id.Session); !ok {
			c.failf(1, "hold %v belongs to an unknown session", id)
		}
		alone := false
		for _, a := range h.Arms {
			if a.Delegated && (len(h.Arms) > 1 || !isDelegable(a) || h.Options.Get().Delay > 0 || c.m.sessions.Unary(id.Session)) {
				c.failf(9, "hold %v is delegated against rule F2: %+v", id, a)
			}
			if a.Notify && (len(h.Arms) > 1 || !isDelegable(a) || a.Delegated) {
				c.failf(9, "hold %v asks for a notification against rule F13: %+v", id, a)
			}
			if n := c.m.queues.NumArmsOn(a.On); notifies(&a) && n > 0 {
				c.failf(9, "hold %v is delegated or awaits a notification, but %d calls wait for %v", id, n, a.On)
			}
			c.held[a.On] = append(c.held[a.On], heldArm{id, a, h.Token})
			alone = alone || c.m.isExclusive(a)
			if _, took := lock.TookSignal(a); took || isCond(a) {
				c.failf(1, "hold %v has an arm that only waits can have: %+v", id, a)
			}
		}
		if alone != (h.Token != 0) {
			c.failf(5, "hold %v: exclusive %v, token %d", id, alone, h.Token)
		}
		if h.Token == 0 {
			continue
		}
		if other, taken := c.tokens[h.Token]; taken || h.Token > c.m.lastToken || h.Token <= 0 {
			c.failf(5, "token %d of hold %v: also of %v; the last token is %d", h.Token, id, other, c.m.lastToken)
		}
		c.tokens[h.Token] = id
	}
	if c.m.lastToken < c.m.tokenFloor {
		c.failf(5, "token %d is below the floor %d", c.m.lastToken, c.m.tokenFloor)
	}
}

// The objects method checks that each object's holds are compatible, and that the object tables are
// consistent with the holds (J1, J2).
func (c *checker) objects() {
	// order-free: any fault may be reported first
	for on, holds := range c.held {
		sum, alone := int64(0), 0
		for _, t := range holds {
			sum += t.arm.N
			if c.m.isExclusive(t.arm) {
				alone++
			}
			if t.arm.N < 1 {
				c.failf(2, "%v holds %d permits of %v", t.id, t.arm.N, on)
			}
		}
		elements := on.Kind == core.Channel // a channel can have several holds, one per element
		if !elements && (alone > 1 || alone == 1 && len(holds) > 1) {
			c.failf(2, "%v has %d exclusive holds among %d", on, alone, len(holds))
		}
		if s, ok := c.m.locks.Semaphore(on); ok != (on.Kind == core.Semaphore) || ok && s.Held != sum {
			c.failf(10, "%v: %d permits are held, counted as %d", on, sum, s.Held)
		}
	}
	one := func(id core.ID, on core.Object) bool { return c.holding(id, on, 1) }
	c.faults = append(c.faults, c.m.locks.Check(c.holding, c.countArms(core.Lock)+c.countArms(core.Semaphore))...)
	c.faults = append(c.faults, c.m.elections.Check(one, c.countArms(core.Election))...)
	c.faults = append(c.faults, c.m.onces.Check(one, c.countArms(core.Once))...)
	c.faults = append(c.faults, c.m.waitGroups.Check(func(s core.SessionID) bool {
		_, live := c.m.sessions.Live(s)
		return live
	})...)
}

// holding reports whether a call holds n permits of an object.
func (c *checker) holding(id core.ID, on core.Object, n int64) bool {
	return slices.ContainsFunc(c.held[on], func(t heldArm) bool { return t.id == id && t.arm.N == n })
}

// countArms returns the number of held arms on objects of the given kind.
func (c *checker) countArms(of core.Kind) int {
	n := 0
	// order-free: a sum
	for on, holds := range c.held {
		if on.Kind == of {
			n += len(holds)
		}
	}
	return n
}

// The waiters method checks that no waiter could proceed (J3), and that the queues are consistent (J4).
func (c *checker) waiters() {
	for id, w := range c.m.queues.All() {
		if st, live := c.m.sessions.Live(id.Session); !live || id.Seq > st.LastSeq {
			c.failf(1, "waiter %v belongs to no live session, or its seq is too high", id)
		}
		c.condWaits(id, &w)
		if c.couldProceed(id, &w) {
			c.failf(3, "waiter %v could proceed, but waits", id)
		}
		if w.Deadline != 0 && w.Deadline <= c.m.clock {
			if due, ok := c.m.sessions.NextDue(); !ok || due > c.m.clock {
				c.failf(10, "waiter %v has passed its time limit", id)
			}
		}
	}
	if err := c.m.queues.Check(); err != nil {
		c.failf(4, "%w", err)
	}
	if c.m.runnable.Len() != 0 {
		c.failf(4, "%d waiters are still marked as runnable", c.m.runnable.Len())
	}
}

// condWaits checks that a call has only one arm if it is waiting on a condition variable or has
// been signalled (J4).
func (c *checker) condWaits(id core.ID, w *waitqueue.Waiter) {
	for _, a := range w.Arms {
		if _, took := lock.TookSignal(a); (took || isCond(a)) && len(w.Arms) != 1 {
			c.failf(4, "waiter %v waits on %v, but has %d arms", id, a.On, len(w.Arms))
		}
	}
}

func (c *checker) couldProceed(id core.ID, w *waitqueue.Waiter) bool {
	n := 0
	for i := range w.Arms {
		// An arm may still be waiting if its object's timer is due but has been deferred (see MaxTimersPerEntry).
		if c.m.canProceed(id, w, i) && c.m.timers.get(w.Arms[i].On) > c.m.clock {
			n++
		}
	}
	return n == len(w.Arms) || n > 0 && w.Commit != core.CommitAll
}

// The derived method compares timers, indexes and running hashes with the values recomputed from the records (J10).
func (c *checker) derived() {
	want := map[core.ID]core.Clock{}
	for id, w := range c.m.queues.All() {
		if w.Deadline != 0 {
			want[id] = w.Deadline
		}
	}
	for id, h := range c.m.sessions.Holds() {
		if h.DelayedUntil != 0 {
			want[id] = h.DelayedUntil
		}
	}
	if err := c.m.sessions.Check(want); err != nil {
		c.failf(10, "%w", err)
	}
	for i, ch := range c.m.changes {
		if ch.Revision != c.m.revision-uint64(len(c.m.changes)-1-i) {
			c.failf(10, "change %d of %d has revision %d, the last is %d", i, len(c.m.changes), ch.Revision, c.m.revision)
		}
	}
	if err := errors.Join(c.m.checkStaged(), c.m.staged.pieces.Check()); err != nil {
		c.failf(10, "%w", err)
	}
	c.faults = append(c.faults, c.m.limiters.Check()...)
	c.faults = append(c.faults, c.m.maps.Check(c.m.revision)...)
	if err := errors.Join(c.m.queues.CheckSum(), c.m.locks.CheckSum(), c.m.waitGroups.CheckSum(), c.m.onces.CheckSum(),
		c.m.maps.CheckSum(), c.m.channels.CheckSum(), c.m.limiters.CheckSum(), c.m.idle.Check(), c.m.ledger.Check(c.m.charges)); err != nil {
		c.failf(10, "%w", err)
	}
}

// The timers method compares the object timers with freshly computed ones (J10).
func (c *checker) timers() {
	for on := range c.m.idle.All() {
		if !c.m.exists(on) {
			c.failf(10, "%v has an idle timeout, but does not exist", on)
		}
	}
	want, got := c.m.computeTimers(), &c.m.timers
	if w, g := maps.Collect(want.byTime.All()), maps.Collect(got.byTime.All()); !maps.Equal(w, g) || got.byObject.Len() != len(w) {
		c.failf(10, "the timers of %d objects are %v, should be %v", got.byObject.Len(), g, w)
	}
}

// The channels method checks that channels are consistent with the holds (J1), and that each channel's
// queues are consistent with its state (J3, J6, J10). It examines every waiter, and is independent of the
// code that decides which waiters can proceed.
func (c *checker) channels() {
	m := c.m
	c.faults = append(c.faults, m.channels.Check(func(id core.ID, on core.Object, index int64) bool {
		h, _ := m.sessions.Hold(id)
		return c.holding(id, on, 1) && index < max(int64(h.Arms[0].Prefetch), 1)
	}, c.countArms(core.Channel))...)
	c.heldBytes()
	queues := map[core.Object]*channelWaiters{}
	for id, w := range m.queues.All() {
		for _, a := range w.Arms {
			if a.On.Kind != core.Channel {
				continue
			}
			if queues[a.On] == nil {
				queues[a.On] = &channelWaiters{}
			}
			queues[a.On].add(id, w, a)
			if code, value := m.channels.Misfit(a); code != 0 {
				c.failf(6, "%v waits on %v, which does not fit its arm: code %d, value %d", id, a.On, code, value)
			}
		}
	}
	// order-free: any fault may be reported first
	for on, q := range queues {
		c.channelQueues(on, q)
	}
	for on, ok := m.channels.First(core.Object{}); ok; on, ok = m.channels.First(on.Next()) {
		if t, _ := m.channels.Traits(on); queues[on] == nil && t.State == 0 && t.Held == 0 && !t.Resized && t.Policy == (core.RetryPolicy{}) {
			c.failf(10, "%v is unnecessary: open, empty, never resized, and without waiters", on)
		}
	}
}

// channelWaiters summarizes the waiters on one channel.
type channelWaiters struct {
	senders, receivers int // number of arms on each side
	fresh              int // number of receivers with Arm.Fresh
	ids                map[core.ID]bool
	firstSender        waitqueue.Waiter
	firstValue         string // what the first sender wants to send
}

func (q *channelWaiters) add(id core.ID, w waitqueue.Waiter, a core.Arm) {
	if q.ids == nil {
		q.ids = map[core.ID]bool{}
	}
	q.ids[id] = true
	if a.Side == core.SideRecv {
		if q.receivers++; a.Fresh {
			q.fresh++
		}
		return
	}
	if q.senders++; q.senders == 1 || markOf(&w).Compare(markOf(&q.firstSender)) < 0 {
		q.firstSender, q.firstValue = w, a.Value
	}
}

func (c *checker) channelQueues(on core.Object, q *channelWaiters) {
	t, exists := c.m.channels.Traits(on)
	hasRoom := exists && t.Held < t.Limit
	switch {
	case !exists: // all waiters accept any capacity, and no call has specified one yet
	case t.State == core.ChannelClosed && q.senders > 0:
		c.failf(6, "%v is closed, but %d senders wait", on, q.senders)
	case t.State == core.ChannelClosed && t.Held == t.Aside && (t.Aside == 0 || t.Policy.DeadLetter != ""):
		c.failf(3, "%v is closed and empty, but %d receivers wait", on, q.receivers)
	case t.Limit == 0 && q.senders > 0 && q.receivers > 0 && len(q.ids) > 1:
		c.failf(3, "%v has no buffer, but %d senders and %d receivers of %d calls wait", on, q.senders, q.receivers, len(q.ids))
	case q.receivers > q.fresh && c.hasElement(on, func(j *channel.Job) bool { return !j.Withheld }):
		c.failf(3, "%v has %d elements, but %d receivers wait", on, t.Held-t.Unacked-t.Delayed-t.Aside, q.receivers)
	case q.fresh > 0 && t.Policy.MaxAttempts != 1 && c.hasElement(on, func(j *channel.Job) bool { return !j.Failed }):
		c.failf(3, "%v has a fresh element, but %d receivers wait for one", on, q.fresh)
	case q.senders > 0 && hasRoom && channel.Size(t.Held+1, t.Bytes+int64(len(q.firstValue))) <= c.m.channels.SizeLimit(on):
		c.failf(3, "%v has room for the first sender, but %d senders wait", on, q.senders)
	}
}

// hasElement reports whether a channel has a ready element that matches.
func (c *checker) hasElement(on core.Object, matches func(*channel.Job) bool) bool {
	for job := range c.m.channels.Jobs(on, channel.Cursor{}) {
		if job.State == channel.Ready && matches(&job) {
			return true
		}
	}
	return false
}

// heldBytes checks the recorded sizes of the elements that sessions hold.
func (c *checker) heldBytes() {
	bySession, bySource := map[core.SessionID]int64{}, map[session.Source]int64{}
	for id, n := range c.m.channels.Delivered() {
		bySession[id.Session] += int64(n)
		if h, ok := c.m.sessions.Hold(id); ok && n > 0 {
			bySource[sourceOf(id, &h)] += int64(n)
		}
	}
	for s, st := range c.m.sessions.Sessions() {
		if st.HeldBytes() != bySession[s] {
			c.failf(7, "session %v holds elements of %d bytes, counted as %d", s, bySession[s], st.HeldBytes())
		}
	}
	if counted := maps.Collect(c.m.sessions.HeldBytes()); !maps.Equal(counted, bySource) {
		c.failf(7, "the held elements have %v bytes, counted as %v", bySource, counted)
	}
}
