package latch

import (
	"cmp"
	"iter"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
)

// These limits are constants rather than flags, because every node must enforce the same values.
const (
	// MaxCount is the maximum value of a wait group's counter, the same as in package sync.
	MaxCount = 1<<31 - 1

	// MaxGroups is the default wait group quota per client. A session uses one unit of the quota for
	// each group in which it has unfinished tasks. A group that is marked as "cut short" also uses one
	// unit (rule E4).
	MaxGroups = quota.CountShare

	// MaxShares is the maximum number of wait groups in which one session can have unfinished tasks.
	// When a session ends, a single log entry must update all of these groups. The limit bounds that
	// entry's cost.
	MaxShares = 10_000
)

// Groups stores all the wait groups in a cluster. Use [NewGroups] to create one.
type Groups struct {
	balances cow.Table[balanceKey, balance]
	cut      cow.Table[core.Object, cutShort]
	ledger   *quota.Ledger

	keepsCuts bool // see KeepCuts

	// These fields are derived from the balances table. Snapshots do not contain them.
	counters    cow.Index[core.Object, int64]   // the sum of each group's balances
	orders      cow.Index[sessionGroup, uint64] // balanceKey.order of each session's balance in each group
	numBalances cow.Index[sessionKey, int]
}

// A balanceKey sorts balances by group, and then by when they became positive.
type balanceKey struct {
	group core.Object
	order uint64
}

// Compare orders keys by group and order.
func (a balanceKey) Compare(b balanceKey) int {
	if c := a.group.Compare(b.group); c != 0 {
		return c
	}
	return cmp.Compare(a.order, b.order)
}

// A balance is the number of unfinished tasks that a session has added to a group.
type balance struct {
	session core.SessionID
	n       int64
}

// A sessionGroup sorts balances by session, so that each session's balances are contiguous.
type sessionGroup struct {
	session core.SessionID
	group   core.Object
}

// Compare orders keys by session and group.
func (a sessionGroup) Compare(b sessionGroup) int {
	if c := cmp.Compare(a.session, b.session); c != 0 {
		return c
	}
	return a.group.Compare(b.group)
}

// A sessionKey is a SessionID that can be the key of an index.
type sessionKey core.SessionID

// Compare orders keys by id.
func (a sessionKey) Compare(b sessionKey) int { return cmp.Compare(a, b) }

// A cutShort value records that a session left tasks of a group unfinished. The record is charged to the
// client that owned the session. A group has at most one such record, so only the first such client is
// charged.
type cutShort struct{ owner quota.Client }

// NewGroups returns an empty Groups, in which every counter is zero.
func NewGroups() Groups {
	return Groups{
		balances:    cow.NewTable[balanceKey, balance](),
		cut:         cow.NewTable[core.Object, cutShort](),
		ledger:      quota.NewLedger(),
		counters:    cow.NewIndex[core.Object, int64](),
		orders:      cow.NewIndex[sessionGroup, uint64](),
		numBalances: cow.NewIndex[sessionKey, int](),
	}
}

// SetLedger sets the ledger that tracks and enforces quotas for wait groups. A copy made by Copy
// shares the ledger until SetLedger is called on the copy.
func (g *Groups) SetLedger(l *quota.Ledger) { g.ledger = l }

// KeepCuts makes a group stay cut short until it is deleted. The state machine calls it at version 12. Before
// that, an Add to a zero counter clears the mark.
func (g *Groups) KeepCuts() { g.keepsCuts = true }

// Add adds delta to a session's balance in a wait group. A negative delta is subtracted from the
// session's own balance first, and then from other sessions' balances, oldest first. The age of a
// balance is determined by order, which must increase with every call.
//
// On success, Add returns Done and the new counter value. On failure, it changes nothing and returns
// an error code and the limit that was exceeded. If the counter would become negative, it returns
// Invalid and the current counter value.
//
// In a group that is marked as "cut short", the counter stops at zero and Add does not fail. The
// cluster has already subtracted the tasks of a session that ended, but those tasks might still finish
// and call Done.
func (g *Groups) Add(s core.SessionID, group core.Object, delta int64, order uint64) (core.Code, int64) {
	count, _ := g.counters.Get(group)
	switch {
	case !core.ValidName(group.Name):
		return core.Invalid, core.MaxName
	case group.Kind != core.WaitGroup:
		return core.Invalid, 0
	case delta > MaxCount-count:
		return core.Invalid, MaxCount
	case delta < -count && !g.isCutShort(group):
		return core.Invalid, count
	}
	if delta > 0 {
		if limit := g.increase(s, group, delta, order); limit != 0 {
			return core.Limit, limit
		}
		return core.Done, count + delta
	}
	settled := -max(delta, -count)
	g.settle(s, group, settled)
	return core.Done, count - settled
}

// increase adds n to a session's balance and returns 0. If a new balance would exceed a limit, increase
// changes nothing and returns that limit.
func (g *Groups) increase(s core.SessionID, group core.Object, n int64, order uint64) (limit int64) {
	if existing, ok := g.orders.Get(sessionGroup{s, group}); ok {
		key := balanceKey{group, existing}
		b, _ := g.balances.Get(key)
		g.balances.Put(key, balance{s, b.n + n})
		g.addToCounter(group, n)
		return 0
	}
	num, _ := g.numBalances.Get(sessionKey(s))
	if num >= MaxShares {
		return MaxShares
	}
	_, positive := g.counters.Get(group)
	cut, isCut := g.cut.Get(group)
	freed := int64(0)
	if isCut && !positive && !g.keepsCuts {
		freed = 1
	}
	if code, limit := g.ledger.AdmitReplacement(quota.WaitGroups, 1, cut.owner, freed); code != 0 {
		return limit
	}
	if freed > 0 {
		g.Delete(group) // the group is being reused, so remove its cutShort record
	}
	if _, taken := g.balances.Put(balanceKey{group, order}, balance{s, n}); taken {
		panic("latch: two balances of a group have the same order")
	}
	g.orders.Put(sessionGroup{s, group}, order)
	g.numBalances.Put(sessionKey(s), num+1)
	g.ledger.AddFor(s, quota.WaitGroups, 1)
	g.addToCounter(group, n)
	return 0
}

// settle subtracts n from a group's counter. It takes the amount from the session's own balance first, and
// then from the other sessions' balances, oldest first. n must not exceed the group's counter.
func (g *Groups) settle(s core.SessionID, group core.Object, n int64) {
	if order, ok := g.orders.Get(sessionGroup{s, group}); ok && n > 0 {
		n -= g.decrease(balanceKey{group, order}, n)
	}
	for n > 0 {
		oldest, ok := g.balances.First(balanceKey{group: group})
		if !ok || oldest.group != group {
			panic("latch: the counter is higher than the sum of the balances")
		}
		n -= g.decrease(oldest, n)
	}
}

// decrease subtracts n from a balance, stopping at zero. It returns the amount that it subtracted.
func (g *Groups) decrease(key balanceKey, n int64) int64 {
	b, ok := g.balances.Get(key)
	if !ok {
		panic("latch: the balance does not exist")
	}
	n = min(n, b.n)
	if n < b.n {
		g.balances.Put(key, balance{b.session, b.n - n})
	} else {
		g.balances.Delete(key)
		g.ledger.AddFor(b.session, quota.WaitGroups, -1)
		g.orders.Delete(sessionGroup{b.session, key.group})
		if num, _ := g.numBalances.Get(sessionKey(b.session)); num > 1 {
			g.numBalances.Put(sessionKey(b.session), num-1)
		} else {
			g.numBalances.Delete(sessionKey(b.session))
		}
	}
	g.addToCounter(key.group, -n)
	return n
}

func (g *Groups) addToCounter(group core.Object, n int64) {
	count, _ := g.counters.Get(group)
	if count += n; count > 0 {
		g.counters.Put(group, count)
	} else {
		g.counters.Delete(group)
	}
}

// Leave removes an ending session's unfinished tasks from all groups, and marks those groups as "cut
// short". It returns the affected groups in name order. If a group's counter has dropped to zero, its
// waiters can now proceed.
func (g *Groups) Leave(s core.SessionID) []core.Object {
	var keys []balanceKey
	for at, order := range g.orders.From(sessionGroup{session: s}) {
		if at.session != s {
			break
		}
		keys = append(keys, balanceKey{at.group, order})
	}
	groups := make([]core.Object, 0, len(keys))
	for _, key := range keys {
		g.decrease(key, MaxCount)
		g.Cut(s, key.group)
		groups = append(groups, key.group)
	}
	return groups
}

// Cut marks a group as "cut short" on behalf of a session. It ignores the quota, because lost work must always
// be recorded.
func (g *Groups) Cut(s core.SessionID, group core.Object) {
	if !g.isCutShort(group) {
		g.cut.Put(group, cutShort{g.ledger.ClientOf(s)})
		g.ledger.AddFor(s, quota.WaitGroups, 1)
	}
}

// Admit returns code 0 if the arm is a valid Wait. Otherwise it returns an error code and the limit
// that was exceeded.
func (g *Groups) Admit(a core.Arm) (core.Code, int64) {
	switch {
	case !core.ValidName(a.On.Name):
		return core.Invalid, core.MaxName
	case a.On.Kind != core.WaitGroup || a != core.Arm{On: a.On, N: 1}:
		return core.Invalid, 1
	}
	return 0, 0
}

// Ready reports whether the counter is zero, which lets a Wait return.
func (g *Groups) Ready(a core.Arm) core.Readiness {
	if _, positive := g.counters.Get(a.On); positive {
		return core.Blocked
	}
	return core.Ready
}

// Commit returns the result of a Wait that is ready. It does not modify the group, so other waiters
// can proceed too.
func (g *Groups) Commit(_ core.ID, a core.Arm, _ int32, _ *core.Arm) core.Result {
	if g.Ready(a) != core.Ready {
		panic("latch: the counter is not at zero")
	}
	if g.isCutShort(a.On) {
		return core.Result{Code: core.CutShort}
	}
	return core.Result{Code: core.Done}
}

// Exclusive returns false, because a wait group cannot be held.
func (g *Groups) Exclusive(core.Arm) bool { return false }

// Release panics, because a wait group cannot be held.
func (g *Groups) Release(core.ID, core.Arm, int64) {
	panic("latch: a wait group cannot be held")
}

// Held panics, because a wait group cannot be held.
func (g *Groups) Held(core.ID, core.Arm) core.Result {
	panic("latch: a wait group cannot be held")
}

// Holders yields nothing, because a wait group cannot be held.
func (g *Groups) Holders(core.Object) iter.Seq[core.ID] {
	return func(func(core.ID) bool) {}
}

// Tidy does nothing. Once a group's counter is zero, only the "cut short" mark can remain. That mark
// must be kept (rule E4).
func (g *Groups) Tidy(core.Object) {}

// Delete clears a group's "cut short" mark (rule E4). If the counter is still positive, it returns
// Busy and the counter instead.
func (g *Groups) Delete(group core.Object) (core.Code, int64) {
	if count, positive := g.counters.Get(group); positive {
		return core.Busy, count
	}
	if cut, wasCut := g.cut.Delete(group); wasCut {
		g.ledger.Add(cut.owner, quota.WaitGroups, -1)
		return core.Done, 0
	}
	return core.NotFound, 0
}

// Traits returns a group's counter and whether the group is marked as "cut short" (rule E4).
func (g *Groups) Traits(group core.Object) (core.Properties, bool) {
	count, positive := g.counters.Get(group)
	traits := core.Properties{Held: count}
	cut := g.isCutShort(group)
	if cut {
		traits.State = core.WaitGroupCutShort
	}
	return traits, positive || cut
}

func (g *Groups) isCutShort(group core.Object) bool {
	_, cut := g.cut.Get(group)
	return cut
}

// HasBalances reports whether a session has unfinished tasks in any group.
func (g *Groups) HasBalances(s core.SessionID) bool {
	_, ok := g.numBalances.Get(sessionKey(s))
	return ok
}

// BalancesOf returns the number of unfinished tasks that a session has in each group.
func (g *Groups) BalancesOf(s core.SessionID) map[core.Object]int64 {
	if !g.HasBalances(s) {
		return nil
	}
	tasks := make(map[core.Object]int64)
	for at, order := range g.orders.From(sessionGroup{session: s}) {
		if at.session != s {
			break
		}
		b, _ := g.balances.Get(balanceKey{at.group, order})
		tasks[at.group] = b.n
	}
	return tasks
}

// First returns the first stored group whose name sorts at or after from. A group is stored if its
// counter is positive or it is marked as "cut short".
func (g *Groups) First(from core.Object) (core.Object, bool) {
	counting, _, hasCounting := g.counters.First(from)
	cut, hasCut := g.cut.First(from)
	return firstOf(counting, hasCounting, cut, hasCut)
}

// Objects yields the stored groups in name order, starting at from.
func (g *Groups) Objects(from core.Object) iter.Seq[core.Object] {
	return union(g.counters.Keys(from), g.cut.Keys(from))
}

// union merges two sorted sequences and yields each object once. It loads the second sequence, few, into
// memory.
func union(many, few iter.Seq[core.Object]) iter.Seq[core.Object] {
	return func(yield func(core.Object) bool) {
		rest := slices.Collect(few)
		for obj := range many {
			for ; len(rest) > 0 && rest[0].Compare(obj) <= 0; rest = rest[1:] {
				if rest[0] != obj && !yield(rest[0]) {
					return
				}
			}
			if !yield(obj) {
				return
			}
		}
		slices.Values(rest)(yield)
	}
}

// firstOf returns the lesser of two objects, each of which may be missing.
func firstOf(a core.Object, hasA bool, b core.Object, hasB bool) (core.Object, bool) {
	if hasB && (!hasA || b.Compare(a) < 0) {
		return b, true
	}
	return a, hasA
}
