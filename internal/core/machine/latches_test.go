package machine_test

import (
	"fmt"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
	"coordd.dev/latch"
)

// These tests are about wait groups and onces.

func groupOf(name string) core.Object {
	return core.Object{Kind: core.WaitGroup, Name: name}
}

func onceOf(name string) core.Object {
	return core.Object{Kind: core.Once, Name: name}
}

func addOp(name string, n int64) machine.Op {
	return machine.Op{Type: machine.OpAdd, On: groupOf(name), N: n}
}

func completeOp(to core.Seq, result string, how int64) machine.Op {
	return machine.Op{Type: machine.OpComplete, Target: to, Value: result, N: how}
}

func deleteOp(on core.Object) machine.Op { return machine.Op{Type: machine.OpDelete, On: on} }

// latchOp waits for the first of some wait groups and onces.
func latchOp(side core.Side, objects ...core.Object) machine.Op {
	op := machine.Op{Type: machine.OpWait, Wait: machine.Wait{Commit: core.CommitFirst}}
	for _, on := range objects {
		op.Wait.Arms = append(op.Wait.Arms, core.Arm{On: on, Side: side, N: 1})
	}
	return op
}

// latchCommands returns all ops on wait groups and onces, with every field set.
func latchCommands() []machine.Command {
	ops := []machine.Op{
		addOp("job/ä", 3), addOp("job/ä", -1<<63), completeOp(300, "forty-two", latch.Panicked),
		deleteOp(onceOf("init")), latchOp(core.SideRecv, onceOf("init")),
		latchOp(core.SideNone, onceOf("init"), groupOf("job/ä")),
	}
	for i := range ops {
		ops[i].Seq = core.Seq(6 + i)
	}
	return []machine.Command{
		&machine.Frame{Session: 5, Epoch: 3, Ops: ops},
		&machine.Call{Session: 6, Secret: machine.Secret{1, 2, 3, 15: 255}, Request: "c", Target: "r-0", Op: completeOp(0, "", 1)},
	}
}

// machineWithLatches returns a machine with wait groups that count or were cut short, with onces in
// every state, and with the results of calls on them.
func machineWithLatches() *machine.Machine {
	m := machine.New()
	entry := func(commands ...machine.Command) { m.Apply(m.Index()+1, ms, commands) }
	attach := &machine.Attach{Secret: machine.Secret{1}, Instance: 7, Epoch: 3, TTL: 10_000 * ms, Metadata: "somebody"}
	entry(&machine.Bootstrap{Cluster: "4f2c", Floor: 1000}, attach, attach, attach,
		&machine.Open{Secret: machine.Secret{2}, TTL: 10_000 * ms, Metadata: "caller"})
	frame := func(s core.SessionID, ops ...machine.Op) machine.Command {
		for i := range ops {
			ops[i].Seq = core.Seq(i + 1)
		}
		return &machine.Frame{Session: s, Epoch: 3, Ops: ops}
	}
	call := func(id string, op machine.Op) machine.Command {
		return &machine.Call{Session: 4, Secret: machine.Secret{2}, Request: id, Op: op}
	}
	delayed := latchOp(core.SideNone, onceOf("delayed"))
	delayed.Wait.LockDelay, delayed.Wait.Trace = 30_000*ms, "trace"
	entry(
		frame(1, addOp("counts", 2), addOp("both", 1), addOp("zero", 300), latchOp(core.SideNone, onceOf("run")), delayed),
		frame(2, addOp("counts", 1), addOp("both", 70_000), latchOp(core.SideNone, groupOf("counts"), groupOf("x")),
			latchOp(core.SideNone, onceOf("run")), latchOp(core.SideRecv, onceOf("run"), onceOf("done")),
			latchOp(core.SideNone, onceOf("done")), completeOp(6, "result", latch.Returned)),
		frame(3, addOp("zero", 1), addOp("both", 1), delayed, latchOp(core.SideNone, onceOf("panicked")),
			completeOp(4, "boom", latch.Panicked), latchOp(core.SideNone, onceOf("run"))),
		call("waits", latchOp(core.SideNone, groupOf("counts"), onceOf("run"))),
		call("runs", latchOp(core.SideNone, onceOf("unary"))),
		call("reads", latchOp(core.SideRecv, onceOf("none"), onceOf("panicked"))),
		call("adds", addOp("counts", 1)),
	)
	entry(&machine.Attach{
		Instance: 7, Epoch: 4, TTL: 10_000 * ms, Replaces: 3, ReplacesSecret: machine.Secret{1}, Wanted: []machine.Range{{First: 1, Last: 6}},
	}, frame(2), frame(1, addOp("counts", 2), addOp("both", 1), addOp("zero", 300)))
	entry(&machine.Frame{Session: 1, Epoch: 3, Ops: []machine.Op{{Seq: 6, Type: machine.OpAdd, On: groupOf("zero"), N: -301}}})
	return m
}

// An old snapshot with wait groups and onces can be read, and has the same hash.
// A group from an older backup follows the rules of the cluster that it is restored into.
func TestRestoredGroupStaysCutShort(t *testing.T) {
	old := newHarnessAt(t, core.VersionOfLastingCuts-1)
	old.frame(old.open(1, machine.MinTTL), addOp("g", 1))
	r := &harness{tb: t, machine: restoredCluster("new", machine.Version, writeSnapshot(t, old.machine)), index: 2}
	r.apply(0, &machine.SkipRestoreWait{})
	s := r.openUnary()
	r.outcome(s, "add", addOp("g", 1))
	if got := r.machine.Traits(groupOf("g")).State; got != core.WaitGroupCutShort {
		t.Errorf("the group has state %d after an Add", got)
	}
}

func TestGoldenLatches(t *testing.T) {
	old, _ := checkGoldenFile(t, "snapshot-3-latches", machineWithLatches())
	for on, want := range map[core.Object]core.Properties{
		groupOf("counts"):  {Held: 4},
		groupOf("both"):    {Held: 70_001, State: core.WaitGroupCutShort},
		groupOf("zero"):    {State: core.WaitGroupCutShort},
		onceOf("run"):      {},
		onceOf("done"):     {Bytes: 6, State: core.OnceDone},
		onceOf("panicked"): {Bytes: 4, State: core.OncePanicked},
	} {
		if d := old.Describe(on); !d.Stored || d.Properties != want {
			t.Errorf("%v is %+v, should be %+v", on, d.Properties, want)
		}
	}
}

// Damage to a snapshot with wait groups and onces is found.
func TestDamagedLatches(t *testing.T) { checkDamageIsFound(t, writeSnapshot(t, machineWithLatches())) }

// A session with MaxOpenCalls calls cannot add to a wait group, read a once or delete anything. It
// can settle and complete (rule H1), until it has twice as many.
func TestMaxOpenOfLatches(t *testing.T) {
	r := newHarnessAt(t, core.VersionOfQuotas-1) // TestOpenCallsLeaveRoomForWork covers the current rules
	s := r.open(2, minute)
	r.frame(s, latchOp(core.SideNone, onceOf("o")))
	r.frame(s+1, addOp("g", 4*session.MaxOpenCalls))
	ops := make([]machine.Op, 0, session.MaxOpenCalls)
	for range session.MaxOpenCalls - 1 {
		ops = append(ops, addOp("g", -1))
	}
	r.frame(s, ops...)
	for name, c := range map[string]struct {
		op   machine.Op
		want core.Code
	}{
		"add":    {addOp("g", 1), core.Full},
		"delete": {deleteOp(onceOf("other")), core.Full},
		"read":   {latchOp(core.SideRecv, onceOf("other")), core.Full},
		"settle": {addOp("g", -1), core.Done},
	} {
		if got := r.code(s, c.op); got != c.want {
			t.Errorf("%s with MaxOpenCalls calls: code %d, should be %d", name, got, c.want)
		}
	}
	if c := r.code(s, completeOp(1, "result", latch.Returned)); c != core.Done {
		t.Errorf("complete with MaxOpenCalls calls: code %d", c)
	}
	r.check()
	for n := range ops {
		ops[n].Seq = 0
	}
	r.frame(s, ops[1:]...)
	if c := r.code(s, addOp("g", -1)); c != core.Done {
		t.Errorf("the last call that fits: code %d", c)
	}
	if c := r.code(s, addOp("g", -1)); c != core.Full {
		t.Errorf("settle with twice MaxOpenCalls calls: code %d", c)
	}
	if c := r.code(s, completeOp(1, "result", latch.Returned)); c != core.Full {
		t.Errorf("complete with twice MaxOpenCalls calls: code %d", c)
	}
	r.check()
}

// A completion with an invalid end, a too long result or a wrong call is refused.
func TestCompleteLimits(t *testing.T) {
	r := newHarness(t)
	s := r.open(1, minute)
	r.frame(s, latchOp(core.SideNone, onceOf("o")))
	for name, c := range map[string]struct {
		op   machine.Op
		want core.Code
	}{
		"no end":           {completeOp(1, "", 0), core.Invalid},
		"an unknown end":   {completeOp(1, "", latch.Panicked+1), core.Invalid},
		"a longer result":  {completeOp(1, string(make([]byte, latch.MaxResult+1)), 1), core.Invalid},
		"of no call":       {completeOp(0, "", 1), core.NotFound},
		"of a call to be":  {completeOp(1<<62, "", 1), core.NotFound},
		"of all the lasts": {completeOp(1<<64-1, "", 1), core.NotFound},
	} {
		if got := r.code(s, c.op); got != c.want {
			t.Errorf("%s: code %d, should be %d", name, got, c.want)
		}
	}
	if got := r.code(s, completeOp(1, string(make([]byte, latch.MaxResult)), 1)); got != core.Done {
		t.Errorf("the longest result: code %d", got)
	}
	r.check()
}

// Results that a session reads from onces are not stored, however large they are. A session that
// has reached MaxDataBytes can still read and run onces.
func TestManyReads(t *testing.T) {
	r := newHarness(t)
	s := r.open(1, minute)
	r.frame(s, latchOp(core.SideNone, onceOf("o")), completeOp(1, string(make([]byte, latch.MaxResult)), 1))
	kept := machine.Op{Type: machine.OpWait, Wait: machine.Wait{Commit: core.CommitAny, Arms: []core.Arm{
		{On: core.Object{Kind: core.Channel, Name: "c"}, N: 1, Side: core.SideRecv, Limit: 1},
	}}}
	send := kept
	send.Wait.Arms = []core.Arm{{On: kept.Wait.Arms[0].On, N: 1, Side: core.SideSend, Limit: 1, Value: string(make([]byte, 1<<16))}}
	for range session.MaxDataBytes >> 16 {
		r.frame(s, send, kept)
	}
	if c := r.code(s, kept); c != core.Full {
		t.Fatalf("a session with MaxDataBytes of results receives: code %d", c)
	}
	for range 100 {
		if c := r.code(s, latchOp(core.SideNone, onceOf("o"))); c != core.Done {
			t.Fatalf("read: code %d", c)
		}
	}
	if c := r.code(s, latchOp(core.SideNone, onceOf("other"))); c != core.Granted {
		t.Errorf("run: code %d", c)
	}
	r.check()
}

// A session can have counts in MaxShares wait groups. When it ends, all of them are cut short in
// one entry.
func TestMaxSharesOfSession(t *testing.T) {
	r := newHarness(t)
	s := r.open(2, minute)
	for n := range latch.MaxShares {
		r.frame(s, addOp(fmt.Sprint("g", n), 1))
	}
	if e := r.frame(s, addOp("another", 1))[0]; e.Code != core.Limit || e.Value != latch.MaxShares {
		t.Errorf("a count in another wait group: code %d (%d)", e.Code, e.Value)
	}
	if c := r.code(s+1, addOp("another", 1)); c != core.Done {
		t.Errorf("a count of another session: code %d", c)
	}
	r.check()
	r.frame(s+1, latchOp(core.SideNone, groupOf("g77")))
	_, events := r.apply(0, &machine.Revoke{Session: s, Now: true})
	if n := len(r.machine.Changes()); n != latch.MaxShares {
		t.Errorf("%d wait groups are cut short", n)
	}
	if e := events[len(events)-1]; e.Session != s+1 || e.Code != core.CutShort {
		t.Errorf("the waiting call got %+v", e)
	}
	r.check()
}

// One Add can settle a count of every possible session.
func TestSettleAll(t *testing.T) {
	if testing.Short() {
		t.Skip("opens MaxSessions sessions")
	}
	r := newHarness(t)
	s := r.open(machine.MaxSessions, minute)
	frames := make([]machine.Command, machine.MaxSessions)
	for n := range frames {
		frames[n] = &machine.Frame{Session: s + core.SessionID(n), Epoch: 1, Ops: []machine.Op{addOp("g", 1)}}
		frames[n].(*machine.Frame).Ops[0].Seq = 1
	}
	r.apply(0, frames...)
	r.last[s] = 1
	if e := r.frame(s, addOp("g", -machine.MaxSessions))[0]; e.Code != core.Done || e.Value != 0 {
		t.Errorf("code %d (%d)", e.Code, e.Value)
	}
	if !r.machine.Describe(groupOf("g")).Empty() {
		t.Error("the wait group still exists")
	}
	r.check()
}
