package main

import (
	"maps"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/table"
)

// checkSignal checks that a Signal has woken as many waiters as it should (rule E6).
func (m *logModel) checkSignal(w *world, op *machine.Op, e *machine.Event) {
	woken := m.wake(op.On, op.N)
	if woken != e.Value {
		w.failf("cond: a signal of %s to %d waiters wakes %d, want %d", op.On.Name, op.N, e.Value, woken)
	}
	if woken == 0 {
		w.coverage.hit(reachedSignalOfNobody)
	} else if op.N == 1 {
		w.coverage.hit(reachedSignalled)
	} else {
		w.coverage.hit(reachedBroadcast)
	}
}

// wake moves the first waiters of a condition, at most n, to the queue of their lock. It returns
// how many it has moved.
func (m *logModel) wake(cond core.Object, n int64) (woken int64) {
	for ; woken < n; woken++ {
		x := m.firstWaiter(cond)
		if x == nil {
			break
		}
		m.moveToLock(x)
		if n == 1 {
			x.signalledBy = cond
		}
	}
	return woken
}

// firstWaiter returns the first waiter of a condition that does not end in this step.
func (m *logModel) firstWaiter(cond core.Object) (first *waiter) {
	for _, x := range m.state(cond).queues[core.SideNone] {
		if !x.ending && (first == nil || x.wait.Priority > first.wait.Priority) {
			first = x
		}
	}
	return first
}

// moveToLock moves a waiter from its condition to the end of the queue of its lock.
func (m *logModel) moveToLock(x *waiter) {
	from := &m.state(x.wait.Arms[0].On).queues[core.SideNone]
	*from = slices.DeleteFunc(*from, func(other *waiter) bool { return other == x })
	wait := *x.wait
	wait.Arms = []core.Arm{{On: core.Object{Kind: core.Lock, Name: x.wait.Arms[0].Value}, N: 1}}
	x.wait, x.cameStep = &wait, m.step
	q := &m.state(wait.Arms[0].On).queues[core.SideNone]
	*q = append(*q, x)
}

// A groupState is the state of a wait group (rule E4).
type groupState struct {
	balances []balance // the oldest first
	cut      bool      // a session ended before its Done
}

// A balance is what a session has added to a wait group and not settled.
type balance struct {
	session core.SessionID
	n       int64
}

func (g *groupState) count() (n int64) {
	for _, b := range g.balances {
		n += b.n
	}
	return n
}

func (g *groupState) balanceOf(s core.SessionID) int {
	return slices.IndexFunc(g.balances, func(b balance) bool { return b.session == s })
}

// checkAdd handles an Add or a Done, and checks the counter in its answer.
func (m *logModel) checkAdd(w *world, on *objectState, s core.SessionID, n int64, e *machine.Event) {
	g := &on.groupState
	switch own := g.balanceOf(s); {
	case n > 0 && own >= 0:
		g.balances[own].n += n
	case n > 0:
		g.cut = g.cut && (len(g.balances) > 0 || m.version >= core.VersionOfLastingCuts)
		g.balances = append(g.balances, balance{s, n})
	case -n > g.count() && !g.cut:
		w.failf("group: a Done subtracts %d from %s, whose counter is %d", -n, on.on.Name, g.count())
	default:
		if own >= 0 {
			n += g.settle(own, -n)
		} else if len(g.balances) > 0 {
			w.coverage.hit(reachedSettledForOther)
		}
		for n < 0 && len(g.balances) > 0 {
			n += g.settle(0, -n)
		}
	}
	if g.count() != e.Value {
		w.failf("group: the answer says that the counter of %s is %d, want %d", on.on.Name, e.Value, g.count())
	}
}

// settle subtracts at most n from a balance, and returns how much it has subtracted.
func (g *groupState) settle(i int, n int64) int64 {
	n = min(n, g.balances[i].n)
	if g.balances[i].n -= n; g.balances[i].n == 0 {
		g.balances = slices.Delete(g.balances, i, i+1)
	}
	return n
}

// checkBelowZero checks the refusal of a Done that would have made the counter negative.
func (g *groupState) checkBelowZero(w *world, id core.ID, n int64, e *machine.Event) {
	if g.cut || -n <= g.count() || e.Value != g.count() {
		w.failf("group: call %v adds %d and is refused at %d, but the counter is %d, cut short: %v", id, n, e.Value, g.count(), g.cut)
	}
	w.coverage.hit(reachedBelowZero)
}

// cutGroupsShort subtracts the balances of a session that ends.
func (m *logModel) cutGroupsShort(w *world, s core.SessionID) {
	var cut []*objectState
	for _, x := range m.objects {
		if i := x.groupState.balanceOf(s); i >= 0 {
			x.balances = slices.Delete(x.balances, i, i+1)
			x.cut = true
			cut = append(cut, x)
		}
	}
	slices.SortFunc(cut, func(a, b *objectState) int { return strings.Compare(a.on.Name, b.on.Name) })
	for _, x := range cut {
		m.expect(machine.ChangeCutShort, x.on, "", "")
		w.coverage.hit(reachedGroupCut)
	}
}

// checkWaitReturns checks that a Wait may return now, with or without the error that the group is cut short.
func (o *objectState) checkWaitReturns(w *world, x *waiter, short bool) {
	if n := o.count(); n != 0 || o.cut != short {
		w.failf("group: call %v stops waiting for %s, cut short: %v; the counter is %d, cut short: %v", x.id, o.on.Name, short, n, o.cut)
	}
	if short {
		w.coverage.hit(reachedCutShort)
	} else {
		w.coverage.hit(reachedOpened)
	}
}

// A onceResult is the end of the function of a once, and its result (rule E5).
type onceResult struct {
	ending int64
	result string
}

// checkMayRun checks that a call may run a once. checkNoConflict checks that no other call runs it.
func (o *objectState) checkMayRun(w *world, x *waiter, a core.Arm) {
	if o.onceResult != nil || a.Side != core.SideNone {
		w.failf("once: call %v must run %s, which is done or which it only waits for: %v", x.id, a.On.Name, o.onceResult)
	}
}

// setOnceResult records the result of a once.
func (o *objectState) setOnceResult(w *world, by *holdState, op *machine.Op) {
	if o.onceResult != nil || by.delayedUntil != 0 {
		w.failf("once: call %v completes %s, which is done or whose runner has lost its session: %v", by.key, o.on.Name, o.onceResult)
	}
	o.onceResult, o.expiresAt = &onceResult{op.N, op.Value}, 0
	if op.Keep > 0 {
		o.expiresAt = w.model.clock + core.Clock(op.Keep)
	}
	if len(o.queues[core.SideNone])+len(o.queues[core.SideRecv]) > 0 {
		w.coverage.hit(reachedCompletedForWaiters)
	}
}

// checkOnceResult checks the result of a once in the answer to a call.
func (o *objectState) checkOnceResult(w *world, x *waiter, e *machine.Event) {
	if o.onceResult == nil || *o.onceResult != (onceResult{e.Value, e.Data}) {
		w.failf("once: call %v gets the result %d %q of %s, want %v", x.id, e.Value, e.Data, o.on.Name, o.onceResult)
	}
	if want := int64(max(o.expiresAt-w.model.clock, 0)); e.ExpiresIn != want {
		w.failf("once: call %v is told that the result of %s expires in %d ns, want %d", x.id, o.on.Name, e.ExpiresIn, want)
	}
	w.coverage.hit(reachedResultRead)
}

// An entryKey names an entry of a map.
type entryKey struct {
	on  core.Object
	key string
}

func readsOnly(op *table.Op) bool { return op.Verb == table.Load || op.Verb == table.Range }

// checkMapOp does an operation on a map of Go, and compares the result with that of the machine (rule E8).
func (m *logModel) checkMapOp(w *world, on *objectState, op *table.Op, e *machine.Event) {
	old, had := on.pairs[op.Key]
	ok, data := had, ""
	switch op.Verb {
	case table.Load:
		data = old
	case table.Store:
		m.storePair(on, op)
	case table.LoadOrStore:
		if data = old; !had {
			m.storePair(on, op)
		}
	case table.LoadAndDelete, table.Delete:
		if op.Verb == table.LoadAndDelete {
			data = old
		}
		m.deletePair(on, op.Key)
	case table.Swap:
		data = old
		m.storePair(on, op)
	case table.CompareAndSwap:
		if ok = had && old == op.Old; ok {
			m.storePair(on, op)
			w.coverage.hit(reachedSwapped)
		} else if had {
			w.coverage.hit(reachedNotSwapped)
		}
	case table.CompareAndDelete:
		if ok = had && old == op.Old; ok {
			m.deletePair(on, op.Key)
		}
	default:
		m.checkClearOrRange(w, on, op, e)
		return
	}
	if (e.Value == 1) != ok || e.Value > 1 || e.Data != data {
		w.failf("map: the result of %+v is %d %q, want %v %q", op, e.Value, e.Data, ok, data)
	}
}

// checkClearOrRange is checkMapOp for Clear and Range.
func (m *logModel) checkClearOrRange(w *world, on *objectState, op *table.Op, e *machine.Event) {
	if e.Value != int64(len(on.pairs)) {
		w.failf("map: the answer says that %s has %d entries, want %d", on.on.Name, e.Value, len(on.pairs))
	}
	if op.Verb == table.Clear {
		m.deleteAllPairs(on)
		return
	}
	all := map[string]string{}
	for _, p := range e.Entries.Pairs {
		all[p.Key] = p.Value
	}
	if !maps.Equal(all, on.pairs) {
		w.failf("map: a Range of %s returns %v, want %v", on.on.Name, all, on.pairs)
	}
}

func (m *logModel) deleteAllPairs(on *objectState) {
	for _, key := range slices.Sorted(maps.Keys(on.pairs)) {
		m.deletePair(on, key)
	}
}

func (m *logModel) storePair(on *objectState, op *table.Op) {
	if on.pairs == nil {
		on.pairs = map[string]string{}
	}
	on.pairs[op.Key] = op.Value
	m.expect(machine.ChangeStored, on.on, op.Key, op.Value)
}

func (m *logModel) deletePair(on *objectState, key string) {
	if old, had := on.pairs[key]; had {
		delete(on.pairs, key)
		m.expect(machine.ChangeDeleted, on.on, key, old)
	}
}
