package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/table"
)

// A generator makes random requests.
type generator struct {
	w   *world
	r   *rand.Rand
	ttl time.Duration
}

// request returns a random call.
func (g generator) request() *request {
	o := g.object()
	if chance(g.r, 24) {
		return &request{opType: machine.OpDescribe, on: o.on}
	}
	if chance(g.r, deleteInterval(o.on.Kind)) {
		return &request{opType: machine.OpDelete, on: o.on}
	}
	switch o.on.Kind {
	case core.Semaphore:
		if chance(g.r, 8) {
			n := 1 + g.r.Int64N(4)
			o.highestLimit = max(o.highestLimit, n)
			return &request{opType: machine.OpResize, on: o.on, n: n}
		}
	case core.WaitGroup:
		if !chance(g.r, 3) {
			n := 1 + g.r.Int64N(3)
			if chance(g.r, 6) {
				n = -n // even if the session has added nothing
			}
			return &request{opType: machine.OpAdd, on: o.on, n: n}
		}
	case core.Channel:
		if chance(g.r, 24) {
			return &request{opType: machine.OpClose, on: o.on, n: o.limit}
		}
		if g.w.Batches && g.w.hasStarted() && chance(g.r, 5) {
			return g.sendAll(o)
		}
		if r := g.retryOp(o); r != nil {
			return r
		}
	case core.Limiter:
		if chance(g.r, 3) {
			return g.limiterOp(o)
		}
	case core.Cond:
		n := int64(1)
		if chance(g.r, 4) {
			n = math.MaxInt64
		}
		return &request{opType: machine.OpSignal, on: o.on, n: n}
	case core.Map:
		return g.mapOp(o)
	default:
	}
	return g.wait(o)
}

// sendAll returns a bulk send (rule E14).
func (g generator) sendAll(o *object) *request {
	b := &machine.Batch{Channel: o.on.Name, Capacity: o.limit, Priority: g.r.Int32N(2)}
	for range 1 + g.r.IntN(4) {
		g.w.sentElements++
		b.Elements = append(b.Elements, fmt.Sprint("e", g.w.sentElements))
	}
	return &request{opType: machine.OpSendAll, on: o.on, batch: b}
}

// deleteInterval returns how many calls there are for each deletion of an object, on average. Onces, wait
// groups and channels are deleted more often, because little can happen once they are done or closed.
func deleteInterval(k core.Kind) int {
	switch k {
	case core.Once:
		return 5
	case core.Channel, core.WaitGroup:
		return 20
	default:
		return 50
	}
}

// wait returns a wait for an object, sometimes together with others.
func (g generator) wait(o *object) *request {
	w := machine.Wait{Commit: core.CommitAny, Arms: []core.Arm{g.arm(o)}}
	switch g.r.IntN(8) {
	case 0:
		if all := g.lockAllArms(); len(all) > 0 {
			w.Commit, w.Arms = core.CommitAll, all
		}
	case 1:
		w.Arms = g.selectArms(w.Arms)
	case 2:
		w.Commit, w.Arms = core.CommitFirst, g.selectArms(w.Arms)
	}
	w.Try = chance(g.r, 8)
	if chance(g.r, 6) {
		w.LockDelay = int64(upTo(g.r, g.ttl))
	}
	if chance(g.r, 8) || !machine.AllowedInLockAll(o.on.Kind) && chance(g.r, 2) { // waits for the latter kinds may be long
		w.TimeLimit = int64(upTo(g.r, g.ttl)) + 1
	}
	if chance(g.r, 6) {
		w.Priority = int32(g.r.IntN(3)) - 1
	}
	if g.w.usesScheduling() {
		g.addWaitOptions(&w)
	}
	return &request{opType: machine.OpWait, wait: w}
}

func (g generator) object() *object { return g.w.objects[g.r.IntN(len(g.w.objects))] }

func (g generator) arm(o *object) core.Arm {
	a := core.Arm{On: o.on, N: 1}
	switch o.on.Kind {
	case core.Election:
		a.Value = g.value()
	case core.Lock:
		a.Shared = chance(g.r, 3)
	case core.Semaphore:
		a.N, a.Limit = 1+g.r.Int64N(o.limit), o.limit
	case core.Once:
		if chance(g.r, 4) {
			a.Side = core.SideRecv
		}
	case core.Channel:
		if a.Limit = o.limit; chance(g.r, 6) && o.on.Name != deadLetterName {
			a.Limit = core.AnyCapacity
		}
		if a.Side = core.SideRecv; g.sends(o) {
			g.w.sentElements++
			a.Side, a.Value = core.SideSend, fmt.Sprint("e", g.w.sentElements)
		} else {
			a.Ack = o.limit > 0 && chance(g.r, 2)
		}
		if g.w.usesScheduling() {
			g.adaptChannelArm(o, &a)
		}
	case core.Limiter:
		return g.limiterArm(o)
	default:
	}
	return a
}

func (g generator) value() string { return fmt.Sprint("v", g.r.IntN(1000)) }

// lockAllArms returns the arms of a LockAll. They are distinct and sorted, as the machine requires.
func (g generator) lockAllArms() []core.Arm {
	var arms []core.Arm
	for _, o := range g.w.objects {
		if machine.AllowedInLockAll(o.on.Kind) && chance(g.r, 2) {
			arms = append(arms, g.arm(o))
		}
	}
	slices.SortFunc(arms, func(a, b core.Arm) int { return a.On.Compare(b.On) })
	return arms
}

// selectArms returns the arms of a Select: the given ones and others, maybe with one object twice.
func (g generator) selectArms(arms []core.Arm) []core.Arm {
	for range g.r.IntN(3) {
		if o := g.object(); o.on.Kind != core.Cond && o.on.Kind != core.Map {
			arms = append(arms, g.arm(o))
		}
	}
	return arms
}

// mapOp returns a random map operation. Half of the conditional operations use the key's current value
// as the expected value.
func (g generator) mapOp(o *object) *request {
	op := &table.Op{Verb: table.Load + table.Verb(g.r.IntN(int(table.Range)))}
	if op.Verb < table.Clear {
		if op.Key = fmt.Sprint("k", g.r.IntN(3)); op.Key == "k0" {
			op.Key = ""
		}
	} else if !chance(g.r, 3) {
		op.Verb = table.Range
	}
	switch op.Verb {
	case table.Store, table.LoadOrStore, table.Swap, table.CompareAndSwap:
		op.Value = g.value()
	default:
	}
	if op.Verb == table.CompareAndSwap || op.Verb == table.CompareAndDelete {
		if op.Old = g.w.entries(o.on)[op.Key]; chance(g.r, 2) {
			op.Old = g.value()
		}
	}
	return &request{opType: machine.OpMap, on: o.on, mapOp: op}
}

// change returns a change of a hold of n permits of an arm, or nil if there is none.
func (g generator) change(a core.Arm, n int64, slots []slot) *request {
	if g.w.usesScheduling() && !chance(g.r, 3) {
		if r := g.schedulingChange(a, slots); r != nil {
			return r
		}
	}
	switch a.On.Kind {
	case core.Semaphore:
		if n > 1 {
			return &request{opType: machine.OpRelease, n: 1}
		}
	case core.Election:
		if chance(g.r, 2) {
			return &request{opType: machine.OpProclaim, value: g.value()}
		}
		return &request{opType: machine.OpTransfer, newLeader: g.newLeader(a.On)}
	case core.Lock:
		if !a.Shared {
			return g.condWait(a.On)
		}
	case core.Channel:
		return &request{opType: machine.OpAck}
	case core.Once:
		return &request{opType: machine.OpComplete, value: g.value(), n: 1 + g.r.Int64N(2)}
	default:
	}
	return nil
}

// condWait returns a wait for a condition that belongs to a lock, or nil if there is no condition.
func (g generator) condWait(lock core.Object) *request {
	var conds []*object
	for _, o := range g.w.objects {
		if o.on.Kind == core.Cond {
			conds = append(conds, o)
		}
	}
	if len(conds) == 0 {
		return nil
	}
	w := machine.Wait{
		Commit: core.CommitAny,
		Arms:   []core.Arm{{On: conds[g.r.IntN(len(conds))].on, N: 1, Value: lock.Name}},
	}
	if chance(g.r, 3) {
		w.TimeLimit = int64(upTo(g.r, g.ttl)) + 1
	}
	if chance(g.r, 6) {
		w.Priority = int32(g.r.IntN(3)) - 1
	}
	return &request{opType: machine.OpCondWait, wait: w}
}

// endsHold reports whether a change of a hold ends it.
func endsHold(do machine.OpType) bool {
	switch do {
	case machine.OpTransfer, machine.OpAck, machine.OpNack, machine.OpComplete, machine.OpCondWait:
		return true
	default:
		return false
	}
}

// newLeader returns the session to which a leadership is transferred. Mostly it is a candidate.
func (g generator) newLeader(on core.Object) core.SessionID {
	if q := g.w.model.Queue(on); len(q) > 0 && !chance(g.r, 4) {
		return q[g.r.IntN(len(q))].Session.ID
	}
	if n := g.r.IntN(len(g.w.clients) + len(g.w.callers)); n >= len(g.w.clients) {
		return g.w.callers[n-len(g.w.clients)].session
	}
	id, _ := g.w.randomClient().session.Current()
	return core.SessionID(id)
}

func readsOnly(op *table.Op) bool { return op.Verb == table.Load || op.Verb == table.Range }
