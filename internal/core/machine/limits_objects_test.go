package machine_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"coordd.dev/election"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
	"coordd.dev/table"
)

// These are the limits of requests, elections, lists, conds and maps.

// call applies a call with a request id, and returns its result and the events.
func (r *harness) call(s core.SessionID, id string, op machine.Op) (machine.CallResult, []machine.Event) {
	results, events := r.apply(0, &machine.Call{Session: s, Request: id, Op: op})
	return results[0].(machine.CallResult), events
}

// openUnary opens a session without a stream.
func (r *harness) openUnary() core.SessionID {
	r.tb.Helper()
	results, _ := r.apply(0, &machine.Open{TTL: minute, Metadata: "somebody"})
	opened := results[0].(machine.OpenResult)
	if opened.Refusal != 0 {
		r.tb.Fatalf("open: %+v", opened)
	}
	return opened.Session
}

func leadOp(name, value string) machine.Op {
	return machine.Op{Type: machine.OpWait, Wait: machine.Wait{
		Commit: core.CommitAny, Arms: []core.Arm{{On: core.Object{Kind: core.Election, Name: name}, N: 1, Value: value}},
	}}
}

// Values and traces have a maximum length.
func TestLongestStrings(t *testing.T) {
	r := newHarness(t)
	s := r.open(1, minute)
	traced := lockOp("x")
	traced.Wait.Trace = strings.Repeat("t", machine.MaxTrace)
	longer := traced
	longer.Wait.Trace += "t"
	value := strings.Repeat("v", election.MaxValue)
	valued := lockOp("y")
	valued.Wait.Arms[0].Value = "v"
	r.frame(s, leadOp("mine", "v"))
	led := r.last[s]
	for _, c := range []struct {
		name string
		op   machine.Op
		want core.Code
	}{
		{"the longest trace", traced, core.Granted},
		{"a longer trace", longer, core.Invalid},
		{"the longest value", leadOp("e", value), core.Granted},
		{"a longer value", leadOp("f", value+"v"), core.Invalid},
		{"a value of a lock", valued, core.Invalid},
		{"proclaims the longest", machine.Op{Type: machine.OpProclaim, Target: led, Value: value}, core.Done},
		{"proclaims a longer", machine.Op{Type: machine.OpProclaim, Target: led, Value: value + "v"}, core.Invalid},
	} {
		if got := r.code(s, c.op); got != c.want {
			t.Errorf("%s: code %d, should be %d", c.name, got, c.want)
		}
	}
	r.check()
}

// Request ids have a maximum length, and only Leave needs none.
func TestRequestIDs(t *testing.T) {
	r := newHarness(t)
	s := r.openUnary()
	for _, c := range []struct {
		name, id string
		op       machine.Op
		want     machine.Refusal
	}{
		{"the longest", strings.Repeat("r", session.MaxRequestID), machine.Op{Type: machine.OpNoop}, 0},
		{"a longer one", strings.Repeat("r", session.MaxRequestID+1), machine.Op{Type: machine.OpNoop}, machine.RefusedInvalid},
		{"an End of a longer one", strings.Repeat("r", session.MaxRequestID+1), machine.Op{Type: machine.OpEnd}, machine.RefusedInvalid},
		{"none", "", machine.Op{Type: machine.OpNoop}, machine.RefusedInvalid},
		{"an End of none", "", machine.Op{Type: machine.OpEnd}, machine.RefusedInvalid},
		{"any bytes", "\x00\xff", machine.Op{Type: machine.OpNoop}, 0},
		{"an unknown op", "unknown", machine.Op{Type: 99}, 0},
		{"Leave needs none", "", machine.Op{Type: machine.OpLeave}, 0},
	} {
		if got, _ := r.call(s, c.id, c.op); got.Refusal != c.want {
			t.Errorf("%s: refused with %d, should be %d", c.name, got.Refusal, c.want)
		}
		r.check()
	}
}

// A session without a stream has the same limit of open calls. Ends are never refused, and retries
// of refused calls get the same answer.
func TestMaxOpenUnary(t *testing.T) {
	r := newHarnessAt(t, core.VersionOfExactLimits-1) // TestOpenCallsLeaveRoomForWork covers the current rules
	s := r.openUnary()
	for n := range session.MaxOpenCalls - 1 {
		r.call(s, fmt.Sprint("r", n), lockOp(fmt.Sprint(n)))
	}
	r.call(s, "led", leadOp("e", "v"))
	for _, c := range []struct {
		id   string
		op   machine.Op
		want core.Code
	}{
		{"more", lockOp("more"), core.Full},
		{"more", lockOp("more"), core.Full},
		{"resize", machine.Op{Type: machine.OpResize, On: core.Object{Kind: core.Semaphore, Name: "s"}, N: 4}, core.Full},
		{"noop", machine.Op{Type: machine.OpNoop}, core.Done},
	} {
		if _, events := r.call(s, c.id, c.op); len(events) != 1 || events[0].Code != c.want {
			t.Errorf("%s at MaxOpenCalls: %+v, should be code %d", c.id, events, c.want)
		}
	}
	for _, id := range []string{"r0", "r1", "never"} {
		if called, _ := r.call(s, id, endOp(0)); called.Code != core.Done {
			t.Errorf("end of %s at MaxOpenCalls: %+v", id, called)
		}
	}
	if _, events := r.call(s, "one more", lockOp("more")); len(events) != 1 || events[0].Code != core.Granted {
		t.Errorf("below MaxOpenCalls: %+v", events)
	}
	r.check()
	r.apply(2 * minute)
	r.check()
	if n := r.machine.Counts(); n.Sessions != 0 || n.Holds != 0 {
		t.Errorf("left: %+v", n)
	}
}

// A list has a maximum number of objects and a maximum size.
func TestListLimits(t *testing.T) {
	r := newHarness(t)
	s := r.open(1, minute)
	for n := range 1_100 {
		r.frame(s, lockOp(fmt.Sprintf("x%04d", n)))
	}
	list := func(l machine.List) machine.ObjectList {
		results, _ := r.apply(0, &l)
		return results[0].(machine.ObjectList)
	}
	if l := list(machine.List{Max: 1 << 40}); len(l.Objects) != 1_000 || !l.More {
		t.Errorf("%d objects, more %v", len(l.Objects), l.More)
	}
	if l := list(machine.List{Max: 100, After: core.Object{Kind: core.Lock, Name: "x0999"}}); len(l.Objects) != 100 || l.More {
		t.Errorf("the last page: %d objects, more %v", len(l.Objects), l.More)
	}
	for n := range 200 {
		op := leadOp(fmt.Sprintf("e%04d", n), strings.Repeat("v", election.MaxValue))
		op.Wait.Note = strings.Repeat("n", core.MaxNote)
		r.frame(s, op)
	}
	told, pages := 0, 0
	for after := (core.Object{}); ; pages++ {
		l := list(machine.List{Kind: core.Election, Max: 1_000, After: after})
		bytes := 0
		for _, o := range l.Objects {
			bytes += len(o.Holder.Note) + len(o.Holder.Value)
		}
		if bytes > 300<<10 {
			t.Errorf("a page of %d bytes", bytes)
		}
		if told += len(l.Objects); !l.More {
			break
		}
		after = l.Objects[len(l.Objects)-1].On
	}
	if told != 200 || pages < 4 {
		t.Errorf("%d objects on %d pages", told, pages+1)
	}
}

func tableOp(verb table.Verb, key, value string) machine.Op {
	return machine.Op{Type: machine.OpMap, On: core.Object{Kind: core.Map, Name: "m"}, MapOp: &table.Op{Verb: verb, Key: key, Value: value}}
}

func awaitOp(to core.Seq, cond, lock string) machine.Op {
	return machine.Op{Type: machine.OpCondWait, Target: to, Wait: machine.Wait{
		Commit: core.CommitAny, Arms: []core.Arm{{On: core.Object{Kind: core.Cond, Name: cond}, N: 1, Value: lock}},
	}}
}

func signalOp(cond string, n int64) machine.Op {
	return machine.Op{Type: machine.OpSignal, On: core.Object{Kind: core.Cond, Name: cond}, N: n}
}

// When a session has MaxDataBytes of results, it can read maps, but change them only after it
// acknowledges some. A session without a stream forgets old results instead.
func TestMapFull(t *testing.T) {
	r := newHarnessAt(t, core.VersionOfReplaced-1) // TestResultsLimitOnlyResultsWithData covers the current rules
	s := r.open(1, minute)
	big := string(bytes.Repeat([]byte{'v'}, table.MaxValue))
	r.frame(s, tableOp(table.Store, "k", big))
	for range session.MaxDataBytes / table.MaxValue {
		if c := r.code(s, tableOp(table.Swap, "k", big)); c != core.Done {
			t.Fatalf("code %d", c)
		}
	}
	revision := r.machine.Revision()
	for verb := table.Load; verb <= table.Range; verb++ {
		op := tableOp(verb, "k", "v")
		if verb == table.Clear || verb == table.Range {
			op.MapOp.Key = ""
		}
		want := core.Full
		if verb == table.Load || verb == table.Range {
			want = core.Done
		}
		if e := r.frame(s, op)[0]; e.Code != want || want == core.Full && e.Value != session.MaxDataBytes {
			t.Errorf("verb %d: code %d (%d), should be %d", verb, e.Code, e.Value, want)
		}
	}
	if r.machine.Revision() != revision {
		t.Error("a refused op has changed the map")
	}
	r.apply(0, &machine.Frame{Session: s, Epoch: 1, Acked: []machine.Range{{First: 2, Last: 2}}})
	if c := r.code(s, tableOp(table.Swap, "k", "v")); c != core.Done {
		t.Errorf("after an acknowledgement: code %d", c)
	}
	r.check()

	u := r.openUnary()
	r.call(u, "store", tableOp(table.Store, "k", big))
	for n := range 2 * session.MaxDataBytes / table.MaxValue {
		if _, e := r.call(u, string(rune('a'+n)), tableOp(table.Swap, "k", big)); e[0].Code != core.Done {
			t.Fatalf("code %d", e[0].Code)
		}
	}
	if _, e := r.call(u, string(rune('a'+2*session.MaxDataBytes/table.MaxValue-1)), tableOp(table.Swap, "k", "v")); e[0].Data != big {
		t.Error("the retry of the last request gets another answer")
	}
	r.check()
}

// A session with MaxOpenCalls calls cannot change maps, signal conds or delete objects. It can
// read, and can wait for a cond, because it gives up a hold for it.
func TestMaxOpenConds(t *testing.T) {
	r := newHarnessAt(t, core.VersionOfQuotas-1) // TestOpenCallsLeaveRoomForWork covers the current rules
	s := r.open(1, minute)
	for range session.MaxOpenCalls - 1 {
		r.frame(s, signalOp("c", 1))
	}
	r.frame(s, lockOp("x"))
	for _, c := range []struct {
		name string
		op   machine.Op
		want core.Code
	}{
		{"signal", signalOp("c", 1), core.Full},
		{"store", tableOp(table.Store, "k", "v"), core.Full},
		{"delete", deleteOp(core.Object{Kind: core.Semaphore, Name: "s"}), core.Full},
		{"load", tableOp(table.Load, "k", ""), core.Done},
	} {
		if got := r.code(s, c.op); got != c.want {
			t.Errorf("%s at MaxOpenCalls: code %d, should be %d", c.name, got, c.want)
		}
	}
	if events := r.frame(s, awaitOp(session.MaxOpenCalls, "c", "x")); len(events) != 0 {
		t.Errorf("await at MaxOpenCalls: %+v", events)
	}
	r.check()
	other := r.open(1, minute)
	r.frame(other, signalOp("c", 1))
	if d := r.machine.Describe(lockOp("x").Wait.Arms[0].On); len(d.Holders) != 1 {
		t.Errorf("after the signal the lock is %+v", d)
	}
	r.apply(0, &machine.Upgrade{Version: core.VersionOfQuotas})
	r.wantCode(s, deleteOp(onceOf("o")), core.NotFound)
	r.wantCode(s, signalOp("c", 1), core.Full)
	r.apply(0, &machine.Upgrade{Version: core.VersionOfExactLimits})
	r.wantCode(s, signalOp("c", 1), core.Done)
	r.check()
}

// MaxWaiters calls can wait for a cond. The next one is refused and keeps its lock. A Broadcast
// moves all of them to the queue of the lock.
func TestMaxWaitersOnCond(t *testing.T) {
	if testing.Short() {
		t.Skip("parks a hundred thousand waits")
	}
	r := newHarness(t)
	const sessions = 2
	s := r.open(sessions+1, minute)
	for n := range machine.MaxWaiters {
		id := s + core.SessionID(n%sessions)
		r.frame(id, lockOp("x"), awaitOp(r.last[id]+1, "c", "x"))
	}
	r.check()
	last := s + sessions
	events := r.frame(last, lockOp("x"), awaitOp(1, "c", "x"))
	if len(events) != 2 || events[1].Code != core.Limit || events[1].Value != machine.MaxWaiters {
		t.Errorf("the call beyond the limit: %+v", events)
	}
	if e := r.frame(last, signalOp("c", 1<<40))[0]; e.Code != core.Done || e.Value != machine.MaxWaiters {
		t.Errorf("broadcast: %+v", e)
	}
	if n := r.machine.NumWaiting(lockOp("x").Wait.Arms[0].On); n != machine.MaxWaiters {
		t.Errorf("%d wait for the lock", n)
	}
	if e := r.frame(last, endOp(1)); len(e) != 2 || e[0].Code != core.Done || e[1].Session != s || e[1].Code != core.Granted {
		t.Errorf("released: %+v", e)
	}
	r.check()
}

// A map has a maximum size.
func TestMapLimits(t *testing.T) {
	r := newHarness(t)
	s := r.open(1, minute)
	big := string(bytes.Repeat([]byte{'v'}, table.MaxValue))
	for n := range table.MaxBytes/table.MaxValue - 1 {
		r.frame(s, tableOp(table.Store, string(rune('a'+n)), big))
	}
	revision := r.machine.Revision()
	e := r.frame(s, tableOp(table.Store, "last", big))[0]
	if e.Code != core.Limit || e.Value != table.MaxBytes || r.machine.Revision() != revision {
		t.Errorf("a value that makes the map too large: %+v", e)
	}
	if e := r.frame(s, tableOp(table.Store, "small", "v"))[0]; e.Code != core.Done {
		t.Errorf("a value that fits: %+v", e)
	}
	r.check()
}
