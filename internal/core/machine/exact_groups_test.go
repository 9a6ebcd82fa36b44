package machine_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/testenv"
)

// In a small world with groups, the queue of the semaphore has rounds (rule D6). Whether a waiter may move
// up is decided by trying all futures, and the machine must come to the same order.

// The search for deadlocks is exact in such worlds too.
func TestDeadlocksAreExactWithGroups(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(testenv.Size(200, *histories/4)) {
		w := newSmallWorld(t, rand.New(rand.NewPCG(seed, 9)), seen)
		w.hasGroups, w.served = true, map[int32]int{}
		w.run(seed)
	}
	checkReached(t, seen,
		"overtook another group", "overtook a LockAll", "refused for its early round", "refused by a resize",
		"moved up", "a LockAll moved up", "did not move up", "through a LockAll", "through a select",
	)
}

func (c *worldCall) wantsPermits() bool {
	return !c.holds && slices.ContainsFunc(c.arms, func(a core.Arm) bool { return a.On.Kind == core.Semaphore })
}

// aheadOf reports whether a wait is ahead of another one in the queue of an object.
func (c *worldCall) aheadOf(o *worldCall, on core.Object) bool {
	if on.Kind == core.Semaphore && c.prio == o.prio && c.round != o.round {
		return c.round < o.round
	}
	return c.before(o)
}

// level returns the waits for the semaphore that have a priority, the oldest first.
func (w *smallWorld) level(prio int32) []*worldCall {
	return slices.DeleteFunc(slices.Clone(w.calls), func(c *worldCall) bool { return !c.wantsPermits() || c.prio != prio })
}

// joinGroup gives a new wait a group and a round, and reports whether it overtakes a waiter.
func (w *smallWorld) joinGroup(c *worldCall) (overtakes bool) {
	if !w.hasGroups || !c.wantsPermits() {
		return false
	}
	if len(c.arms) == 1 {
		c.group = []string{"", "", "g", "g", "h"}[w.r.IntN(5)]
	}
	others := w.level(c.prio)
	if len(others) == 0 || len(c.names) > 0 {
		c.arms[0].N = 1 // otherwise most waits with a lineage would block themselves
	}
	if len(others) == 0 {
		delete(w.served, c.prio)
	}
	c.round = w.served[c.prio] + 1
	for _, o := range others {
		if o.group == c.group {
			c.round = max(c.round, o.round+1)
		}
	}
	for _, o := range others {
		if o.round <= c.round {
			continue
		}
		overtakes = true
		if w.reached["overtook another group"]++; o.commit == core.CommitAll && len(o.arms) > 1 {
			w.reached["overtook a LockAll"]++
		}
	}
	return overtakes
}

// leaveGroup must be called when a call stops waiting.
func (w *smallWorld) leaveGroup(c *worldCall) {
	if c.parked && c.wantsPermits() {
		w.left = append(w.left, c)
	}
}

// moveUp moves up the first waiter of each group that one has left, if it can still be granted then.
func (w *smallWorld) moveUp() {
	for _, gone := range w.left {
		group := slices.DeleteFunc(w.level(gone.prio), func(c *worldCall) bool { return c.group != gone.group })
		next := w.served[gone.prio] + 1
		if len(group) == 0 || group[0].round <= next {
			continue
		}
		c, was := group[0], group[0].round
		switch c.round = next; {
		case !w.canBeGranted()[c.id]:
			c.round = was
			w.reached["did not move up"]++
		case c.commit == core.CommitAll && len(c.arms) > 1:
			w.reached["a LockAll moved up"]++
		default:
			w.reached["moved up"]++
		}
	}
	w.left = nil
}

// checkOrder compares the order of the semaphore's queue with that in the machine.
func (w *smallWorld) checkOrder() {
	on := worldObject(core.Semaphore, 0)
	var ahead *worldCall
	for _, p := range w.machine.Describe(on).Waiters {
		c := w.calls[slices.IndexFunc(w.calls, func(c *worldCall) bool { return fmt.Sprint(c.order) == p.Note })]
		if ahead != nil && !ahead.aheadOf(c, on) {
			w.t.Errorf("entry %d: %v is ahead of %v in the machine: %s", w.index, ahead.id, c.id, w)
		}
		ahead = c
	}
}
