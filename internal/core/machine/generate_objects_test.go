package machine_test

import (
	"fmt"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/testenv/model"
	"coordd.dev/table"
)

// These are the random ops on wait groups, onces, conds and maps.

// drawLatchArm returns a wait for a wait group or a once. Few are invalid.
func (h *history) drawLatchArm() core.Arm {
	a := core.Arm{On: h.drawObject(core.WaitGroup), N: 1}
	if h.intn(2) == 0 {
		a.On.Kind = core.Once
		if h.intn(3) == 0 {
			a.Side = core.SideRecv
		}
	}
	switch h.intn(150) {
	case 0:
		a.N = int64(h.intn(2) * 2)
	case 1:
		a.Side = core.Side(1 + h.intn(2))
	case 2:
		a.Shared = true
	case 3:
		a.Ack = true
	case 4:
		a.Value = "v"
	case 5:
		a.Limit = 1
	case 6:
		a.On.Name = ""
	}
	return a
}

// drawLatchOp returns an Add, a completion or a deletion. If the session runs a once, the op is
// mostly about it.
func (h *history) drawLatchOp(s core.SessionID, seq, target core.Seq) machine.Op {
	op := machine.Op{Seq: seq}
	switch n := h.intn(20); {
	case n < 11:
		op.Type, op.On, op.N = machine.OpAdd, h.drawObject(core.WaitGroup), h.drawDelta()
		op.Unfinished = h.model.Version >= 12 && h.intn(8) == 0
		if h.intn(2) == 0 {
			op.On.Name = "a"
		}
		if n := h.model.Count(op.On); n > 0 && h.intn(5) < 2 {
			op.N = -1 - int64(h.intn(min(3, int(n))))
		}
		if h.intn(60) == 0 {
			op.On.Name = ""
		} else if h.intn(60) == 0 {
			op.On.Kind = core.Once
		}
	case n < 17:
		op.Type, op.Target, op.N, op.Value = machine.OpComplete, target, int64(1+h.intn(2)), fmt.Sprint("result ", h.intn(100))
		if h.intn(30) == 0 {
			op.N = int64(h.intn(2) * 3)
		}
		if h.intn(25) == 0 {
			op.Value = strings.Repeat("r", 65537)
		}
		runs := func(c *model.Call) bool {
			return c.Session.ID == s && c.State == model.Held && c.Arms[0].On.Kind == core.Once
		}
		if i := slices.IndexFunc(h.model.Calls, runs); i >= 0 && h.intn(6) > 0 {
			op.Target = h.model.Calls[i].Seq
		}
	default:
		op.Type, op.On = machine.OpDelete, h.drawObject(core.Kind(int(core.WaitGroup)+h.intn(2)))
		if h.intn(30) == 0 {
			op.On.Name = ""
		}
	}
	return op
}

// drawDelta returns the delta of an Add.
func (h *history) drawDelta() int64 {
	if h.intn(60) == 0 {
		return []int64{1 << 31, 1<<63 - 1, -1 << 63, -1 << 31}[h.intn(4)]
	}
	return int64(h.intn(7)) - 2
}

// mustReachLatches is mustReach for wait groups and onces.
var mustReachLatches = []string{
	"at zero", "at zero, waited", "at zero, in a select", "cut short", "cut short, waited", "cut short, in a select",
	"read", "read, waited", "read, in a select", "read instead of running",
	"ran", "ran, waited", "ran, in a select", "ran after a failed run", "a once in a lock-delay",
	"a latch in a LockAll refused", "a latch's arm refused",
	"below zero", "below zero of a cut group", "a new round of a cut group", "cut, and others are left", "unary cut",
	"settled its own count", "settled a count of another session", "unary added",
	"completed", "completed, run by a select", "unary completed", "completed by a call that does not run",
	"completed another kind", "a result too long",
	"deletion with waiters", "deletion of a wait group that counts", "deletion of a running once", "deleted kind 4", "deleted kind 5",
	"data again", "a later arm's result again", "a result of a wait for the successor",
	"change 9", "change 10", "ending 9", "code 15", "described kind 4", "described kind 5",
}

// drawKind returns a random kind of object.
func (h *history) drawKind() core.Kind {
	return core.Kind(1 + h.intn(int(core.Channel)))
}

// drawOtherOp returns an op on one of the kinds that histories with onlyOldKinds do not use.
func (h *history) drawOtherOp(s core.SessionID, seq, target core.Seq) machine.Op {
	switch n := h.intn(8); {
	case h.drawsChannel() && n < 6:
		return h.drawChannelOp(s, seq, target)
	case n < 4:
		return h.drawLatchOp(s, seq, target)
	}
	return h.drawCondOrMapOp(s, seq, target)
}

// drawCondOrMapOp returns an op on a cond or a map, or a deletion.
func (h *history) drawCondOrMapOp(s core.SessionID, seq, target core.Seq) machine.Op {
	switch n := h.intn(20); {
	case n < 7:
		return h.drawCondWait(s, seq, target)
	case n < 11:
		return h.drawSignal(seq)
	case n < 18:
		return machine.Op{Seq: seq, Type: machine.OpMap, On: h.drawMap(), MapOp: h.drawMapOp()}
	default:
		kinds := []core.Kind{core.Map, core.Semaphore, core.Map, core.Semaphore, core.Lock, core.Election, core.Cond}
		on := h.drawObject(kinds[h.intn(len(kinds))])
		if on.Kind == core.Cond {
			on = h.drawCond()
		}
		return machine.Op{Seq: seq, Type: machine.OpDelete, On: on}
	}
}

// drawCondWait returns a wait for a cond, mostly with a lock that the session holds.
func (h *history) drawCondWait(s core.SessionID, seq, target core.Seq) machine.Op {
	lock := h.drawObject(core.Lock).Name
	for _, c := range h.model.Calls {
		if c.Session.ID == s && c.State == model.Held && len(c.Arms) == 1 && c.Arms[0].On.Kind == core.Lock && h.intn(8) > 0 {
			target, lock = c.Seq, c.Arms[0].On.Name
		}
	}
	op := machine.Op{Seq: seq, Type: machine.OpCondWait, Target: target, Wait: machine.Wait{
		Commit: core.CommitAny, Priority: []int32{0, 0, 0, 0, 0, 2, -1}[h.intn(7)],
		Arms: []core.Arm{{On: h.drawObject(core.Cond), N: 1, Value: lock}},
	}}
	w := &op.Wait
	w.Lineage = h.drawLineage(s)
	if h.intn(2) == 0 {
		w.Trace, w.Note = fmt.Sprint("trace ", h.intn(1000)), "cond"
	}
	if h.intn(3) == 0 {
		w.TimeLimit = int64(h.intn(2000)) * ms
	}
	if h.intn(6) == 0 {
		w.LockDelay = int64(h.intn(5000)) * ms
	}
	switch h.intn(90) {
	case 0:
		w.Arms[0].N = 2
	case 1:
		w.Arms[0].Shared = true
	case 2:
		w.Arms[0].On.Name = ""
	case 3:
		w.Arms[0].Value = ""
	case 4:
		w.Arms = append(w.Arms, w.Arms[0])
	case 5:
		w.Arms = append(w.Arms, core.Arm{On: h.drawObject(core.Lock), N: 1})
	case 6:
		w.Commit = core.CommitAll
	case 7:
		w.Try = true
	case 8:
		w.Trace = strings.Repeat("t", 65)
	case 9:
		w.Arms[0].On.Kind = core.Lock
	case 10:
		w.Arms = nil
	}
	return op
}

// drawCond returns a cond, mostly one that has waiters.
func (h *history) drawCond() core.Object {
	on := h.drawObject(core.Cond)
	for range 4 {
		if len(h.model.Queue(on)) > 0 {
			break
		}
		on = h.drawObject(core.Cond)
	}
	return on
}

func (h *history) drawSignal(seq core.Seq) machine.Op {
	op := machine.Op{Seq: seq, Type: machine.OpSignal, On: h.drawCond(), N: []int64{1, 1, 1, 1, 1, 100, 100, 2}[h.intn(8)]}
	switch h.intn(40) {
	case 0:
		op.N = -int64(h.intn(2))
	case 1:
		op.On.Name = ""
	case 2:
		op.On.Kind = core.Lock
	}
	return op
}

// drawMap returns one of three maps, mostly the first one, and rarely something that is not a map.
func (h *history) drawMap() core.Object {
	on := h.drawObject(core.Map)
	if h.intn(2) == 0 {
		on.Name = "a"
	}
	switch h.intn(60) {
	case 0:
		on.Name = ""
	case 1:
		on.Kind = core.Lock
	}
	return on
}

func (h *history) drawMapOp() *table.Op {
	values := []string{"", "v", "w", "v\x00", "\xff"}
	keys := []string{"k", "k", "k", "k", "kk", "l", "", "\x00", "\xff"} // so that the key mostly exists
	op := &table.Op{Verb: table.Verb(1 + h.intn(10))}
	if h.intn(4) == 0 {
		op.Verb = table.Store
	}
	if op.Verb == table.Clear && h.intn(2) == 0 {
		op.Verb = table.Range
	}
	if op.Verb != table.Clear && op.Verb != table.Range {
		op.Key = keys[h.intn(len(keys))]
		op.Value, op.Old = values[h.intn(len(values))], values[h.intn(len(values))]
	}
	if h.intn(6) == 0 {
		op.Codec = []string{"json", "json", "gob"}[h.intn(3)]
	}
	switch h.intn(120) {
	case 0:
		op.Key = ""
	case 1:
		op.Key = strings.Repeat("k", 1025)
	case 2:
		op.Value = strings.Repeat("v", 65537)
	case 3:
		op.Verb = table.Verb(11 + h.intn(2)*244)
	case 4:
		op.Verb = 0
	case 5:
		op.Codec = strings.Repeat("c", 65)
	}
	return op
}

// drawRead returns a read of a map without a session.
func (h *history) drawRead() machine.Command {
	r := &machine.Read{On: h.drawMap(), Op: *h.drawMapOp()}
	if h.intn(8) > 0 {
		r.Op.Verb = []table.Verb{table.Load, table.Range}[h.intn(2)]
	}
	return r
}

// drawCondScenario returns a scenario: several sessions wait for one cond and are signalled while
// the lock is held. Then some of them end their waits, so that their signals must reach the others.
func (h *history) drawCondScenario() (out []machine.Command) {
	on := core.Object{Kind: core.Cond, Name: "d"}
	lock := machine.Wait{Commit: core.CommitAny, Arms: []core.Arm{{On: core.Object{Kind: core.Lock, Name: "d"}, N: 1}}}
	said := func(c *fakeClient, ops ...machine.Op) {
		for i := range ops {
			c.last++
			ops[i].Seq = c.last
		}
		out = append(out, &machine.Frame{Session: c.id, Epoch: c.epoch, Ops: ops})
	}
	var waiting []*fakeClient
	for range 2 + h.intn(4) {
		c := h.clients[h.intn(len(h.clients))]
		w := machine.Wait{Commit: core.CommitFirst, Arms: []core.Arm{{On: on, N: 1, Value: "d"}}}
		if w.Lineage = h.drawLineage(c.id); h.intn(3) == 0 {
			w.TimeLimit = int64(h.intn(300)) * ms
		}
		said(c, machine.Op{Type: machine.OpWait, Wait: lock}, machine.Op{Type: machine.OpCondWait, Target: c.last + 1, Wait: w})
		waiting = append(waiting, c)
	}
	holder := h.clients[h.intn(len(h.clients))]
	said(holder, machine.Op{Type: machine.OpWait, Wait: lock})
	if h.intn(2) == 0 { // the holder waits for what the others may hold
		w := h.drawWait()
		w.Lineage = &waitqueue.Lineage{Holds: []waitqueue.NamedHold{{ID: core.ID{Session: holder.id, Seq: holder.last}}}}
		said(holder, machine.Op{Type: machine.OpWait, Wait: w})
	}
	for range 1 + h.intn(2) {
		said(h.clients[h.intn(len(h.clients))], machine.Op{Type: machine.OpSignal, On: on, N: []int64{1, 1, 1, 3}[h.intn(4)]})
	}
	for _, c := range waiting {
		switch h.intn(6) {
		case 0, 1:
			said(c, machine.Op{Type: machine.OpEnd, Target: c.last - min(c.last, core.Seq(h.intn(3)))})
		case 2:
			if a := h.drawAttach(c); a != nil {
				out = append(out, a)
			}
		}
	}
	return out
}

// mustReachConds is mustReach for conds, maps and deletions.
var mustReachConds = []string{
	"a cond in a select refused", "await without a hold", "await refused", "await not admitted", "awaited",
	"await with a lock that had a lock-delay", "unary await",
	"signalled", "signalled without waiters", "unary signalled", "signal refused", "broadcast to several",
	"signalled some of the waiters", "woken with a priority", "granted after a signal", "granted after a broadcast",
	"a Signal passed on after a cancel", "a Signal passed on after a limit", "a Signal passed on after an attach",
	"a Signal passed on after its session's end", "a Signal passed on within its session",
	"a Signal passed on twice", "a Signal lost without waiters",
	"deadlock by a signal",
	"a broadcast lost by a cancel", "a broadcast lost by a limit", "a broadcast lost by its session's end",
	"not signalled, ended by a cancel", "not signalled, ended by a limit", "not signalled, ended by its session's end",
	"map refused", "ranged over several", "cleared several", "unary range",
	"map verb 1, there true", "map verb 1, there false", "map verb 2, there true", "map verb 2, there false",
	"map verb 3, there true", "map verb 3, there false", "map verb 4, there true", "map verb 4, there false",
	"map verb 5, there true", "map verb 5, there false", "map verb 6, there true", "map verb 6, there false",
	"map verb 7, there true", "map verb 7, there false", "map verb 8, there true", "map verb 8, there false",
	"read code 2", "read code 5", "read code 6", "a map's value again",
	"delete of kind 7 code 2", "delete of kind 7 code 9", "delete of kind 2 code 2", "delete of kind 2 code 3",
	"delete of kind 2 code 9", "delete of kind 2 waited for", "delete of kind 1 code 5", "delete of kind 3 code 5",
	"delete of kind 6 code 5", "delete of kind 6 waited for",
	"change 6", "change 7", "change 10", "described kind 6", "described kind 7",
}
