package waitqueue

import (
	"cmp"
	"iter"
	"math"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
)

// Queues stores all the waiters in a cluster and their queues. Use New to create one.
type Queues struct {
	waiters    cow.Table[core.ID, Waiter]
	lastTicket uint64
	served     cow.Table[level, Round] // highest round served at each level; kept while the level has waiters

	// These indexes are derived from waiters. Snapshots omit them, and Restore rebuilds them.
	positions cow.Index[position, core.ID]
	armsOn    cow.Index[core.Object, int64] // number of arms that wait for each object, never 0
	demand    cow.Index[core.Object, int64] // tokens requested by each limiter's waiters, never 0
	members   cow.Index[member, core.ID]
	named     cow.Index[naming, struct{}]
	classes   cow.Index[classKey, core.ID]
	backlog   backlogSize
	ledger    *quota.Ledger
}

// A position locates one arm in its queue. Positions sort by queue and then in service order, so each
// queue is a contiguous range in the tree.
type position struct {
	object   core.Object
	side     core.Side
	priority int32
	round    Round
	ticket   uint64
	arm      int // index in Waiter.Arms; distinguishes a waiter's arms in the same queue
}

// Compare runs many times per tree lookup, so it avoids cmp.Or, which does not short-circuit.
func (a position) Compare(b position) int {
	if c := a.object.Compare(b.object); c != 0 {
		return c
	}
	if c := cmp.Compare(a.side, b.side); c != 0 {
		return c
	}
	if c := cmp.Compare(b.priority, a.priority); c != 0 { // the higher priority first
		return c
	}
	if c := cmp.Compare(a.round, b.round); c != 0 {
		return c
	}
	if c := cmp.Compare(a.ticket, b.ticket); c != 0 {
		return c
	}
	return cmp.Compare(a.arm, b.arm)
}

// A naming is an index entry that links a hold to a waiting call. It records that the caller has
// promised to keep the hold while it waits (rule G1). Deadlock detection uses the index to find all
// such calls for a given hold.
type naming struct{ hold, wait core.ID }

func (a naming) Compare(b naming) int {
	return cmp.Or(a.hold.Compare(b.hold), a.wait.Compare(b.wait))
}

// New returns empty queues.
func New() Queues {
	return Queues{
		waiters:   cow.NewTable[core.ID, Waiter](),
		positions: cow.NewIndex[position, core.ID](),
		armsOn:    cow.NewIndex[core.Object, int64](),
		served:    cow.NewTable[level, Round](),
		demand:    cow.NewIndex[core.Object, int64](),
		members:   cow.NewIndex[member, core.ID](),
		named:     cow.NewIndex[naming, struct{}](),
		classes:   cow.NewIndex[classKey, core.ID](),
		ledger:    quota.NewLedger(),
	}
}

// SetLedger sets the ledger that tracks and enforces quotas for waiting calls. A copy made by Copy
// shares the ledger until SetLedger is called on the copy.
func (q *Queues) SetLedger(l *quota.Ledger) { q.ledger = l }

// NextTicket returns a new ticket that is higher than all previous ones.
func (q *Queues) NextTicket() uint64 {
	q.lastTicket++
	return q.lastTicket
}

// LastTicket returns the most recently issued ticket.
func (q *Queues) LastTicket() uint64 { return q.lastTicket }

// Add inserts a waiter into the queue for each of its arms. It panics if the call is already waiting.
func (q *Queues) Add(id core.ID, w Waiter) {
	if _, waits := q.waiters.Put(id, w); waits {
		panic("waitqueue: the call waits already")
	}
	q.enqueue(id, w)
}

// enqueue adds a waiter to the derived indexes.
func (q *Queues) enqueue(id core.ID, w Waiter) {
	for i, a := range w.Arms {
		if _, taken := q.positions.Put(w.position(i), id); taken {
			panic("waitqueue: two waiters have the same ticket")
		}
		q.countArm(&a, 1)
	}
	for _, g := range w.Groups() {
		q.members.Put(member{g, w.Ticket}, id)
	}
	for key := range w.classKeys(id) {
		q.classes.Put(key, id)
	}
	for _, n := range w.NamedHolds() {
		q.named.Put(naming{n.ID, id}, struct{}{})
	}
	q.charge(id, &w, 1)
}

// charge updates the size and a client's quota usage when a waiter is added (n is 1) or removed (n is -1).
func (q *Queues) charge(id core.ID, w *Waiter, n int64) {
	q.backlog.add(w, n)
	client := q.ledger.ClientOf(id.Session)
	q.ledger.Add(client, quota.Waits, n*int64(len(w.Arms)))
	q.ledger.Add(client, quota.WaitingBytes, n*core.ValueBytes(w.Arms))
	q.ledger.Add(client, quota.NamedHolds, n*int64(len(w.NamedHolds())))
}

// countArm updates the per-object counts when an arm is queued (n is 1) or dequeued (n is -1).
func (q *Queues) countArm(a *core.Arm, n int64) {
	addCount(&q.armsOn, a.On, n)
	if a.On.Kind.HasTokens() {
		addCount(&q.demand, a.On, n*a.N)
	}
}

func addCount(counts *cow.Index[core.Object, int64], obj core.Object, n int64) {
	if old, _ := counts.Get(obj); old+n != 0 {
		counts.Put(obj, old+n)
	} else {
		counts.Delete(obj)
	}
}

// Remove removes a waiter from all of its queues, and reports whether the call was waiting. It calls
// headLeft for each queue in which the waiter was first, because the next waiter in that queue might
// now be able to proceed.
func (q *Queues) Remove(id core.ID, headLeft func(core.Object, core.Side)) (w Waiter, ok bool) {
	w, ok = q.waiters.Delete(id)
	if !ok {
		return w, false
	}
	heads := make([]int, 0, 8) // small enough for the stack: most waiters have few arms
	for i, a := range w.Arms {
		if head, _ := q.Head(a.On, a.Side); head == id {
			heads = append(heads, i)
		}
	}
	for i, a := range w.Arms {
		q.positions.Delete(w.position(i))
		q.countArm(&a, -1)
	}
	q.leaveGroups(&w)
	for key := range w.classKeys(id) {
		q.classes.Delete(key)
	}
	for _, n := range w.NamedHolds() {
		q.named.Delete(naming{n.ID, id})
	}
	q.charge(id, &w, -1)
	for _, i := range heads {
		headLeft(w.Arms[i].On, w.Arms[i].Side)
	}
	return w, true
}

// Get returns the waiter with the given ID.
func (q *Queues) Get(id core.ID) (Waiter, bool) { return q.waiters.Get(id) }

// Head returns the first waiter in a queue.
func (q *Queues) Head(obj core.Object, side core.Side) (core.ID, bool) {
	p, id, ok := q.positions.First(queueStart(obj, side))
	if !ok || p.object != obj || p.side != side {
		return core.ID{}, false
	}
	return id, true
}

// HeadExcept is like Head, but skips the given waiter.
func (q *Queues) HeadExcept(obj core.Object, side core.Side, except core.ID) (core.ID, bool) {
	for p, id := range q.waitersFrom(queueStart(obj, side)) {
		if p.object != obj || p.side != side {
			break
		}
		if id != except {
			return id, true
		}
	}
	return core.ID{}, false
}

// AnyAhead reports whether any waiter is ahead of the given place in a queue. The except argument
// identifies a waiter to ignore.
func (q *Queues) AnyAhead(obj core.Object, side core.Side, at Place, except core.ID) bool {
	here := at.position(obj, side, 0)
	for p, id := range q.waitersFrom(queueStart(obj, side)) {
		if p.Compare(here) >= 0 {
			return false
		}
		if id != except {
			return true
		}
	}
	return false
}

// NextAhead returns the waiter directly ahead of a place in a queue.
func (q *Queues) NextAhead(obj core.Object, side core.Side, at Place) (core.ID, bool) {
	before := at.position(obj, side, -1)
	p, id, ok := q.positions.Last(before)
	return id, ok && p.object == obj && p.side == side
}

// NextBehind returns the waiter directly behind a place in a queue.
func (q *Queues) NextBehind(obj core.Object, side core.Side, at Place) (core.ID, bool) {
	after := at.position(obj, side, math.MaxInt32)
	p, id, ok := q.positions.First(after)
	return id, ok && p.object == obj && p.side == side
}

// OfObject yields an object's waiters one queue at a time, in the order in which they will be served.
// If a waiter is in two of the queues, it is yielded twice.
func (q *Queues) OfObject(obj core.Object) iter.Seq2[core.ID, Waiter] {
	return func(yield func(core.ID, Waiter) bool) {
		for p, id := range q.waitersFrom(queueStart(obj, core.SideNone)) {
			if p.object != obj {
				return
			}
			if w, _ := q.waiters.Get(id); !yield(id, w) {
				return
			}
		}
	}
}

// waitersFrom yields queue positions in order, starting at the given position. If a waiter has several
// arms in one queue, waitersFrom yields the first arm's position and skips the rest with a single
// lookup.
func (q *Queues) waitersFrom(from position) iter.Seq2[position, core.ID] {
	return func(yield func(position, core.ID) bool) {
		for p, id, ok := q.positions.First(from); ok && yield(p, id); p, id, ok = q.positions.First(p) {
			p.arm = math.MaxInt32
		}
	}
}

// OfSession yields a session's waiters, ordered by sequence number. The queues must not be modified
// during iteration.
func (q *Queues) OfSession(s core.SessionID) iter.Seq2[core.ID, Waiter] {
	return func(yield func(core.ID, Waiter) bool) {
		for id, w := range q.Scan(s) {
			if id.Session != s || !yield(id, w) {
				return
			}
		}
	}
}

// All yields all waiters in ID order.
func (q *Queues) All() iter.Seq2[core.ID, Waiter] { return q.waiters.All() }

// Arms yields the call ID and arm index of every waiting arm, starting at the given object. Arms are
// sorted by object, then by queue, then in service order. The queues must not be modified during
// iteration.
func (q *Queues) Arms(from core.Object) iter.Seq2[core.ID, int] {
	return func(yield func(core.ID, int) bool) {
		for p, id := range q.positions.Scan(queueStart(from, core.SideNone)) {
			if !yield(id, p.arm) {
				return
			}
		}
	}
}

// Objects yields each object that has waiters, in sorted order, along with its number of waiting arms.
func (q *Queues) Objects() iter.Seq2[core.Object, int64] { return q.armsOn.All() }

// NumObjects returns the number of objects that have waiters.
func (q *Queues) NumObjects() int { return q.armsOn.Len() }

// Scan yields waiters in ID order, starting at the given session. The queues must not be modified
// during iteration.
func (q *Queues) Scan(from core.SessionID) iter.Seq2[core.ID, Waiter] {
	return q.waiters.Scan(core.ID{Session: from})
}

// WaitsNaming yields the waiting calls that have promised to keep the given hold, in ID order.
func (q *Queues) WaitsNaming(hold core.ID) iter.Seq[core.ID] {
	return func(yield func(core.ID) bool) {
		for n := range q.named.From(naming{hold: hold}) {
			if n.hold != hold || !yield(n.wait) {
				return
			}
		}
	}
}

// IsNamed reports whether any waiting call has promised to keep the given hold.
func (q *Queues) IsNamed(hold core.ID) bool {
	next, ok := q.NextNamed(hold)
	return ok && next == hold
}

// NextNamed returns the next hold that a waiting call has promised to keep. The search starts at the
// given hold, inclusive.
func (q *Queues) NextNamed(from core.ID) (core.ID, bool) {
	n, _, ok := q.named.First(naming{hold: from})
	return n.hold, ok
}

// NumNamed returns the total number of holds that waiting calls have promised to keep. If several
// calls list the same hold, it is counted once per call.
func (q *Queues) NumNamed() int { return q.named.Len() }

// NextObject returns the next object that has waiters. The search starts at the given object,
// inclusive.
func (q *Queues) NextObject(from core.Object) (core.Object, bool) {
	obj, _, ok := q.armsOn.First(from)
	return obj, ok
}

// Len returns the number of waiters.
func (q *Queues) Len() int { return q.waiters.Len() }

// NumArms returns the total number of waiting arms.
func (q *Queues) NumArms() int { return q.positions.Len() }

// NumArmsOn returns the number of arms that wait for an object.
func (q *Queues) NumArmsOn(obj core.Object) int64 {
	n, _ := q.armsOn.Get(obj)
	return n
}

// Demand returns the total number of tokens requested by a limiter's waiters.
func (q *Queues) Demand(obj core.Object) int64 {
	n, _ := q.demand.Get(obj)
	return n
}

// Charges calls add to report the quota usage of each waiter.
func (q *Queues) Charges(add func(quota.Charge)) {
	for id, w := range q.waiters.All() {
		client := q.ledger.ClientOf(id.Session)
		for i, a := range w.Arms {
			add(quota.Charge{Client: client, On: a.On, Resource: quota.Waits, N: 1})
			add(quota.Charge{Client: client, On: a.On, Resource: quota.WaitingBytes, N: int64(len(a.Value))})
			if i == 0 {
				add(quota.Charge{Client: client, On: a.On, Resource: quota.NamedHolds, N: int64(len(w.NamedHolds()))})
			}
		}
	}
}

// Sum returns a hash of all waiters. Replicas compare hashes to detect divergence.
func (q *Queues) Sum() uint64 { return q.waiters.Sum() + 3*q.served.Sum() }

// Copy returns an independent copy in constant time, using copy-on-write.
func (q *Queues) Copy() Queues {
	return Queues{
		waiters: q.waiters.Copy(), lastTicket: q.lastTicket, served: q.served.Copy(), demand: q.demand.Copy(), members: q.members.Copy(),
		positions: q.positions.Copy(), armsOn: q.armsOn.Copy(), named: q.named.Copy(), classes: q.classes.Copy(), backlog: q.backlog, ledger: q.ledger,
	}
}

// queueStart returns a position that sorts before every waiter in a queue. This works because tickets
// start at 1.
func queueStart(obj core.Object, side core.Side) position {
	return position{object: obj, side: side, priority: math.MaxInt32}
}

func (w *Waiter) position(arm int) position {
	a := &w.Arms[arm]
	return w.Place(arm).position(a.On, a.Side, arm)
}

func (p Place) position(obj core.Object, side core.Side, arm int) position {
	return position{obj, side, p.Priority, p.Round, p.Ticket, arm}
}
