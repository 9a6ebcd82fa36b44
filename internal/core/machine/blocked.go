package machine

import (
	"cmp"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/waitqueue"
)

// A select or a LockAll can have up to core.MaxArms arms, and an op on any one of its objects can mark it
// as runnable. The code in this file avoids rechecking all those arms (rule H4). It looks up only the few
// arms needed to show that the waiter is still blocked.

// If a LockAll has at most smallLockAll arms, all of them are checked every time. For so few arms, that is cheaper
// than tracking which ones are unchecked.
const smallLockAll = 8

// stillBlocked checks a few arms of a waiter that is marked as runnable, and reports whether they prove
// that the waiter cannot proceed. The given object is the one recorded in the mark.
func (m *Machine) stillBlocked(id core.ID, w *waitqueue.Waiter, on core.Object) bool {
	if w.Commit == core.CommitAll {
		return len(w.Arms) > smallLockAll && m.lockAllBlocked(id, w)
	}
	return on != core.Object{} && m.selectBlockedOn(id, w, on)
}

// selectBlockedOn reports whether all of a select's arms on the given object are blocked. In each of the
// object's queues, it checks only the arm with the smallest request.
func (m *Machine) selectBlockedOn(id core.ID, w *waitqueue.Waiter, on core.Object) bool {
	least := [...]int{core.SideNone: -1, core.SideSend: -1, core.SideRecv: -1}
	for i := range w.Arms {
		if a := &w.Arms[i]; a.On == on && (least[a.Side] < 0 || asksForLess(a, &w.Arms[least[a.Side]])) {
			least[a.Side] = i
		}
	}
	for _, arm := range least {
		if arm >= 0 && m.canProceed(id, w, arm) {
			return false
		}
	}
	return true
}

// asksForLess reports whether arm a makes a smaller request than arm b in the same queue. If any of a
// waiter's arms in a queue is ready, the arm with the smallest request is ready too.
func asksForLess(a, b *core.Arm) bool {
	if a.Shared != b.Shared {
		return a.Shared
	}
	return cmp.Or(cmp.Compare(a.N, b.N), cmp.Compare(len(a.Value), len(b.Value))) < 0
}

// lockAllBlocked reports whether any of a LockAll's unchecked arms is blocked. Once an arm is found to be ready, it
// is skipped until recheckArm is called for it or all the other arms are ready too.
func (m *Machine) lockAllBlocked(id core.ID, w *waitqueue.Waiter) bool {
	arms, ok := m.uncheckedArms[id]
	if !ok {
		arms = make([]int, len(w.Arms))
		for i := range arms {
			arms[i] = i
		}
	}
	for ; len(arms) > 0; arms = arms[:len(arms)-1] {
		if !m.canProceed(id, w, arms[len(arms)-1]) {
			m.uncheckedArms[id] = arms
			return true
		}
	}
	delete(m.uncheckedArms, id)
	return false
}

// recheckArm records that a waiter's arm on the given object may have become blocked. Failing to call it
// costs time, but does not change any result.
func (m *Machine) recheckArm(id core.ID, on core.Object) {
	arms, ok := m.uncheckedArms[id]
	if !ok {
		return
	}
	w, _ := m.queues.Get(id)
	if len(arms) >= 2*len(w.Arms) { // the list consists mostly of duplicates, so start over
		delete(m.uncheckedArms, id)
		return
	}
	m.uncheckedArms[id] = append(arms, sortedArmOn(w.Arms, on))
}

// recheckBehind calls recheckArm for the waiters directly behind w, which has just been queued or moved.
func (m *Machine) recheckBehind(w *waitqueue.Waiter) {
	if len(m.uncheckedArms) == 0 {
		return
	}
	for i := range w.Arms {
		if id, ok := m.queues.NextBehind(w.Arms[i].On, w.Arms[i].Side, w.Place(i)); ok {
			m.recheckArm(id, w.Arms[i].On)
		}
	}
}
