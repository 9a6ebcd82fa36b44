package enginetest

import (
	"errors"
	"sync"
	"time"

	"coordd.dev/raftstore"
)

// Many callers propose commands, and all nodes apply them in the same order.
func testTotalOrder(h *harness) {
	h.withStableLeader(func(leader *node) error {
		errs := make([]error, 8)
		var callers sync.WaitGroup
		for i := range errs {
			callers.Go(func() {
				for range 50 {
					if o := h.propose(h.t.Context(), leader); o.err != nil {
						errs[i] = o.err
						return
					}
				}
			})
		}
		callers.Wait()
		return firstError(errs, h.leaderMayHaveChanged)
	})
	h.checkAll()
}

// Commands that one goroutine submits are applied in that order, with many commands in each entry.
func testSubmitOrder(h *harness) {
	const n = 2000
	h.withStableLeader(func(leader *node) error {
		entries := leader.machine.current().Entries
		done := make(chan commandResult, n)
		for range n {
			h.submit(leader, func(o commandResult) { done <- o })
		}
		last, errs := -1, make([]error, n)
		for i := range errs {
			o := <-done
			if errs[i] = o.err; o.err != nil {
				continue
			}
			if o.place <= last {
				h.t.Errorf("a command has place %d, after one with place %d", o.place, last)
			}
			last = o.place
		}
		if err := firstError(errs, h.leaderMayHaveChanged); err != nil {
			return err
		}
		if got := leader.machine.current().Entries - entries; got > n/2 {
			h.t.Errorf("%d commands are in %d entries, want many in each", n, got)
		}
		return nil
	})
	h.checkAll()
}

// firstError returns the first error that is not tolerated. If all errors are tolerated, it returns the first one.
func firstError(errs []error, tolerated func(error) bool) error {
	var toleratedError error
	for _, err := range errs {
		switch {
		case err == nil:
		case !tolerated(err):
			return err
		case toleratedError == nil:
			toleratedError = err
		}
	}
	return toleratedError
}

// All nodes know the configuration.
func testMembers(h *harness) {
	h.checkAll()
	for _, n := range h.running() {
		for _, m := range h.membersOf(n) {
			if !m.Voter || m.ID == "" || m.Address == "" {
				h.t.Errorf("node %d knows the member %+v", n.number, m)
			}
		}
	}
}

// Ticks advance the cluster clock by the time that passed. A new leader does not count the time before
// its term.
func testClock(h *harness) {
	h.withStableLeader(h.checkClock)
	leader := h.commit()
	before, since := leader.machine.current().Clock, time.Now()
	h.kill(leader.number)
	next := h.awaitLeader()
	if got := next.machine.current().Clock; got > before+time.Since(since) {
		h.t.Errorf("the clock went from %v to %v", before, got)
	}
	h.start(leader.number)
	h.checkAll()
}

// checkClock compares the cluster clock with real time. It returns ErrNotLeader if the node lost
// leadership during the check, because the cluster clock then misses some of the elapsed time.
func (h *harness) checkClock(leader *node) error {
	const idle = 300 * time.Millisecond
	term, began := leader.leadingTerm(), time.Now()
	if o := h.propose(h.t.Context(), leader); o.err != nil {
		return o.err
	}
	clock := leader.machine.current().Clock
	<-time.After(idle)
	if err := h.tick(leader, term); err != nil {
		return err
	}
	if o := h.propose(h.t.Context(), leader); o.err != nil {
		return o.err
	}
	got, passed := leader.machine.current().Clock-clock, time.Since(began)
	if term == 0 || leader.leadingTerm() != term {
		return raftstore.ErrNotLeader
	}
	if got < idle || got > passed {
		h.t.Errorf("the clock advanced by %v, want between %v and %v", got, idle, passed)
	}
	return nil
}

// tick requests an entry and waits until it is applied, or until the node is no longer the leader in
// the given term.
func (h *harness) tick(n *node, term uint64) error {
	h.t.Helper()
	before, _ := n.machine.entries.Get()
	deadline := time.After(patience)
	for {
		entries, applied := n.machine.entries.Get()
		if entries > before {
			return nil
		}
		lead, changed := n.log.Leadership()
		if !lead.Leading || lead.Term != term {
			return raftstore.ErrNotLeader
		}
		n.log.Tick() // called again only after the leadership state changes
		select {
		case <-applied:
		case <-changed:
		case <-deadline:
			h.t.Fatalf("no entry for a tick in %v", patience)
		}
	}
}

// An entry is never applied if it was proposed in a term other than the leader's current term.
func testOtherTerm(h *harness) {
	h.withStableLeader(func(leader *node) error {
		state, _ := leader.engine.State()
		for _, term := range []uint64{0, state.Term - 1, state.Term + 1} {
			data := raftstore.AppendEntry(nil, raftstore.Entry{
				Term:      term,
				Increment: time.Hour,
				Commands:  [][]byte{[]byte("stray")},
			})
			_, _, err := leader.engine.Append(h.t.Context(), data)
			if errors.Is(err, raftstore.ErrUnknown) && h.leaderMayHaveChanged(err) {
				return err // the leader changed before the term was checked
			}
			if !errors.Is(err, raftstore.ErrNotLeader) {
				h.t.Errorf("append of term %d in term %d: %v", term, state.Term, err)
			}
		}
		return nil
	})
	h.record("stray", nil, raftstore.ErrNotLeader)
	h.checkAll()
}
