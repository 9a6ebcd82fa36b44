package machine_test

import (
	"fmt"
	"strings"
	"testing"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
)

func chanOf(name string) core.Object {
	return core.Object{Kind: core.Channel, Name: name}
}

func ackOp(to core.Seq) machine.Op { return machine.Op{Type: machine.OpAck, Target: to} }

func closeOp(name string, capacity int64, codec string) machine.Op {
	return machine.Op{Type: machine.OpClose, On: chanOf(name), N: capacity, Codec: codec}
}

// channelCommands returns all ops on channels, with every field set.
func channelCommands() []machine.Command {
	send, recv := sendArm("jobs/ä", "an element", 65_536), ackArm("jobs/ä", core.AnyCapacity)
	send.Codec, recv.Codec = "json", "json"
	both := chanOp(send, recv, recvArm("other", 0), lockOp("x").Wait.Arms[0])
	both.Wait.Priority, both.Wait.TimeLimit, both.Wait.LockDelay = 3, 1000*ms, 500*ms
	ops := []machine.Op{chanOp(send), chanOp(recv), both, ackOp(300), closeOp("jobs/ä", core.AnyCapacity, "json"), deleteOp(chanOf("jobs/ä"))}
	for i := range ops {
		ops[i].Seq = core.Seq(6 + i)
	}
	return []machine.Command{
		&machine.Frame{Session: 5, Epoch: 3, Ops: ops},
		&machine.Call{Session: 6, Secret: machine.Secret{1, 2, 3, 15: 255}, Request: "c", Target: "r-0", Op: ackOp(0)},
	}
}

// machineWithChannels returns a machine with channels in all states: with elements, with holds of
// elements, with waiters on both sides, closed, and without a capacity. It also has results of
// calls on them.
func machineWithChannels() *machine.Machine {
	m := machine.New()
	entry := func(increment int64, commands ...machine.Command) { m.Apply(m.Index()+1, increment, commands) }
	attach := &machine.Attach{Secret: machine.Secret{1}, Instance: 7, Epoch: 3, TTL: 10_000 * ms, Metadata: "somebody"}
	dying := &machine.Attach{Secret: machine.Secret{1}, Instance: 7, Epoch: 3, TTL: 500 * ms, Metadata: "nobody"}
	entry(0, &machine.Bootstrap{Cluster: "4f2c", Floor: 1000}, attach, attach, dying,
		&machine.Open{Secret: machine.Secret{2}, TTL: 10_000 * ms, Metadata: "caller"})
	frame := func(s core.SessionID, ops ...machine.Op) machine.Command {
		for i := range ops {
			ops[i].Seq = core.Seq(i + 1)
		}
		return &machine.Frame{Session: s, Epoch: 3, Ops: ops}
	}
	call := func(id, target string, op machine.Op) machine.Command {
		return &machine.Call{Session: 4, Secret: machine.Secret{2}, Request: id, Target: target, Op: op}
	}
	coded := sendArm("full", "first", 3)
	coded.Codec = "json"
	high := chanOp(sendArm("full", "high", 3))
	high.Wait.Priority = 1
	delayed := chanOp(ackArm("full", 3))
	delayed.Wait.LockDelay, delayed.Wait.Trace = 30_000*ms, "trace"
	unmade := recvArm("unmade", core.AnyCapacity)
	unmade.Codec = "gob"
	entry(ms,
		frame(3, chanOp(coded), delayed),
		frame(1, chanOp(sendArm("full", "second", 3)), high, chanOp(sendArm("full", "waits", 3)), chanOp(ackArm("full", 3)),
			chanOp(sendArm("full", "waits too", core.AnyCapacity), recvArm("empty", 1), unmade), chanOp(recvArm("meet", 0)),
			chanOp(sendArm("closed", "left", 2)), closeOp("closed", 2, ""), chanOp(recvArm("empty", 1))),
		frame(2, chanOp(sendArm("meet", "met", 0)), chanOp(sendArm("meet", "alone", 0), recvArm("meet", 0)),
			closeOp("closed empty", 7, "gob"), chanOp(sendArm("closed empty", "", 7))),
		call("delivered", "", chanOp(ackArm("full", 3))), call("given back", "", chanOp(ackArm("full", 3))),
		call("given back", "", endOp(0)), call("received", "", chanOp(recvArm("unary", 1))),
	)
	entry(600*ms, call("sent", "", chanOp(sendArm("unary", "unary", 1))), call("twice", "", chanOp(sendArm("unary", "unary", 1))),
		call("acked", "delivered", ackOp(0)))
	return m
}

// An old snapshot with channels can be read, and has the same hash.
func TestGoldenChannels(t *testing.T) {
	old, _ := checkGoldenFile(t, "snapshot-3-channels", machineWithChannels())
	for name, want := range map[string]core.Properties{
		"full":         {Limit: 3, Held: 3, Unacked: 2, Bytes: 14, Codec: "json"},
		"closed":       {Limit: 2, Held: 1, Bytes: 4, State: core.ChannelClosed},
		"closed empty": {Limit: 7, Codec: "gob", State: core.ChannelClosed},
		"unary":        {Limit: 1, Held: 1, Bytes: 5},
		"meet":         {},
		"empty":        {Limit: 1},
	} {
		if d := old.Describe(chanOf(name)); d.Properties != want || !d.Stored {
			t.Errorf("%s is %+v, should be %+v", name, d.Properties, want)
		}
	}
}

// Damage to a snapshot with channels is found.
func TestDamagedChannels(t *testing.T) {
	checkDamageIsFound(t, writeSnapshot(t, machineWithChannels()))
}

func chanOp(arms ...core.Arm) machine.Op {
	return machine.Op{Type: machine.OpWait, Wait: machine.Wait{Commit: core.CommitAny, Arms: arms}}
}

func sendArm(name, value string, capacity int64) core.Arm {
	return core.Arm{On: core.Object{Kind: core.Channel, Name: name}, Side: core.SideSend, N: 1, Limit: capacity, Value: value}
}

func recvArm(name string, capacity int64) core.Arm {
	return core.Arm{On: core.Object{Kind: core.Channel, Name: name}, Side: core.SideRecv, N: 1, Limit: capacity}
}

func ackArm(name string, capacity int64) core.Arm {
	a := recvArm(name, capacity)
	a.Ack = true
	return a
}

// asTry returns the op with Try set.
func asTry(op machine.Op) machine.Op {
	op.Wait.Try = true
	return op
}

// When the waiters have values of MaxWaitingBytes, a call with a value cannot wait. Calls without a
// value can, and so can calls that proceed at once.
func TestMaxParkedBytes(t *testing.T) {
	r := newHarness(t)
	s := r.open(2, minute)
	element := strings.Repeat("v", channel.MaxElement)
	const arms = 64
	op := chanOp()
	for range arms {
		op.Wait.Arms = append(op.Wait.Arms, sendArm("x", element, 0))
	}
	for range quota.WaitingBytesShare / channel.MaxElement / arms {
		if n := len(r.frame(s, op)); n != 0 {
			t.Fatalf("%d answers, but the call should wait", n)
		}
	}
	send := chanOp(sendArm("x", "v", 0))
	await := machine.Op{Type: machine.OpCondWait, Wait: machine.Wait{Commit: core.CommitAny, Arms: []core.Arm{
		{On: core.Object{Kind: core.Cond, Name: "c"}, N: 1, Value: "l"},
	}}}
	locked := r.frame(s+1, lockOp("l"), leadOp("e", "v"))
	await.Target = locked[0].Seq
	for _, c := range []struct {
		name string
		op   machine.Op
		want core.Code
	}{
		{"a send that must wait", send, core.Limit},
		{"one that tries", asTry(send), core.Busy},
		{"a candidate that must wait", leadOp("e", "v"), core.Limit},
		{"a wait for a cond", await, core.Limit},
		{"a send that need not wait", chanOp(sendArm("y", "v", 1)), core.Done},
		{"a candidate that need not wait", leadOp("f", "v"), core.Granted},
	} {
		if got := r.code(s+1, c.op); got != c.want {
			t.Errorf("%s: code %d, should be %d", c.name, got, c.want)
		}
	}
	for name, op := range map[string]machine.Op{
		"a lock without a value": lockOp("l"), "an empty element": chanOp(sendArm("x", "", 0)),
	} {
		if n := len(r.frame(s+1, op)); n != 0 {
			t.Errorf("%s: %d answers, but the call should wait", name, n)
		}
	}
	if n := len(r.frame(s, endOp(1), chanOp(sendArm("x", "v", 0)))); n != 1 {
		t.Errorf("%d answers, but the call should wait, because there is room again", n)
	}
	r.check()
}

// The longest possible wait fits into a snapshot.
func TestMaxValues(t *testing.T) {
	r := newHarness(t)
	s := r.open(1, minute)
	long := chanOp()
	for i := range core.MaxArms {
		name := fmt.Sprintf("%0*d", core.MaxName, i)
		a := sendArm(name, strings.Repeat("v", machine.MaxValueBytes/core.MaxArms), 0)
		a.Codec = strings.Repeat("c", channel.MaxCodec)
		long.Wait.Arms = append(long.Wait.Arms, a)
	}
	longer := chanOp(append([]core.Arm{}, long.Wait.Arms...)...)
	longer.Wait.Arms[7].Value += "v"
	if c := r.code(s, longer); c != core.Invalid {
		t.Errorf("a longer one: code %d", c)
	}
	if n := len(r.frame(s, long)); n != 0 {
		t.Errorf("%d answers, but the call should wait", n)
	}
	restoreCopy(t, r.machine)
}

// fillResults gives a session as many results as it can store, through a channel of its own.
func fillResults(r *harness, s core.SessionID) {
	r.tb.Helper()
	element := strings.Repeat("v", channel.MaxElement)
	for range session.MaxDataBytes/channel.MaxElement - 2 { // see maxReplacedBytes
		events := r.frame(s, chanOp(sendArm("glut", element, 1)), chanOp(recvArm("glut", 1)))
		if len(events) != 2 || events[1].Code != core.Done || len(events[1].Data) != channel.MaxElement {
			r.tb.Fatalf("receives: %d events, %+v", len(events), events[0].Code)
		}
	}
}

// codes formats the codes of events, each with its session and seq.
func codes(events []machine.Event) (out []string) {
	for _, e := range events {
		out = append(out, fmt.Sprintf("%d/%d:%d", e.Session, e.Seq, e.Code))
	}
	return out
}

// A session with results of MaxDataBytes receives no more elements (rule B3). They stay in the
// channel or go to the next receiver. The session can still send and lock, and can receive again
// once it acknowledges results.
func TestFullOfResults(t *testing.T) {
	r := newHarnessAt(t, core.VersionOfExactLimits-1) // TestResultsLimitOnlyResultsWithData covers the current rules
	s := r.open(2, minute)
	waits := chanOp(recvArm("meet", 0), lockOp("none").Wait.Arms[0])
	r.frame(s+1, lockOp("none"))
	r.frame(s, waits, chanOp(recvArm("q", 2)), chanOp(ackArm("q", 2), recvArm("r", 0))) // 1, 2, 3
	fillResults(r, s)
	for _, c := range []struct {
		name string
		op   machine.Op
		want core.Code
	}{
		{"receive", chanOp(recvArm("q", 2)), core.Full},
		{"receive to acknowledge", chanOp(ackArm("q", 2)), core.Full},
		{"a select that may receive", chanOp(lockOp("free").Wait.Arms[0], recvArm("q", 2)), core.Full},
		{"lock", lockOp("free"), core.Granted},
		{"send", chanOp(sendArm("q", "v1", 2)), core.Done}, // no waiter is left on q
	} {
		if got := codes(r.frame(s, c.op)); len(got) == 0 || !strings.HasSuffix(got[0], fmt.Sprint(":", c.want)) {
			t.Errorf("%s: %v, should be code %d", c.name, got, c.want)
		}
		r.check()
	}
	other := r.frame(s+1, chanOp(recvArm("q", 2)), chanOp(recvArm("meet", 0)))
	if got := fmt.Sprint(codes(other)); got != fmt.Sprintf("[%d/2:%d]", s+1, core.Done) || other[0].Data != "v1" {
		t.Errorf("the next receiver gets %v, %q", got, other[0].Data)
	}
	r.check()
	// A sender meets the first receiver that can get more data. The receivers before it are
	// refused.
	met := codes(r.frame(s+1, chanOp(sendArm("meet", "v2", 0))))
	want := []string{
		fmt.Sprintf("%d/1:%d", s, core.Full), fmt.Sprintf("%d/3:%d", s+1, core.Done), fmt.Sprintf("%d/4:%d", s+1, core.Done),
	}
	if fmt.Sprint(met) != fmt.Sprint(want) {
		t.Errorf("the sender causes %v, should be %v", met, want)
	}
	r.check()
	r.apply(0, &machine.Frame{Session: s, Epoch: 1, Acked: []machine.Range{{First: 1, Last: 1 << 40}}})
	if c := r.code(s, asTry(chanOp(recvArm("q", 2)))); c != core.Busy {
		t.Errorf("after an acknowledgement: code %d", c)
	}
	r.check()
}

// If a session reaches the limit while its calls wait, they are refused when they would receive
// something.
func TestFullWhileWaiting(t *testing.T) {
	r := newHarness(t)
	s := r.open(3, minute)
	for range 3 {
		r.frame(s, chanOp(recvArm("meet", 0)))
	}
	r.frame(s, chanOp(sendArm("closing", "", 1)), chanOp(ackArm("closing", 1)), chanOp(recvArm("closing", 1)))
	fillResults(r, s)
	if got := codes(r.frame(s+1, asTry(chanOp(sendArm("meet", "v", 0))))); len(got) != 4 {
		t.Errorf("a try to send to three receivers that can get no more data: %v", got)
	}
	if got := codes(r.frame(s+1, chanOp(sendArm("meet", "v", 0)))); len(got) != 0 {
		t.Errorf("a send without receivers: %v", got)
	}
	r.check()
	// The session holds an element. It returns to the channel, where a call of the same session
	// waits.
	if got := codes(r.frame(s, endOp(5))); len(got) != 2 || got[1] != fmt.Sprintf("%d/6:%d", s, core.Full) {
		t.Errorf("a returned element goes to a session that can get no more data: %v", got)
	}
	r.check()
	if got := r.frame(s+2, chanOp(recvArm("closing", 1)), chanOp(recvArm("meet", 0))); len(got) != 3 {
		t.Errorf("the next receive: %+v", got)
	}
	r.check()
}

// Elements that a session has not acknowledged count towards the limit as well, because an Attach
// has them sent again.
func TestFullOfDeliveries(t *testing.T) {
	r := newHarnessAt(t, core.VersionOfExactLimits-1) // TestHeldElementsAreBounded covers the current rules
	s := r.open(2, minute)
	element := strings.Repeat("v", channel.MaxElement)
	n := session.MaxDataBytes / channel.MaxElement
	for i := range n {
		if c := r.code(s+1, chanOp(sendArm("q", element, int64(n)))); c != core.Done {
			t.Fatalf("send: code %d", c)
		}
		want, op := core.Granted, chanOp(ackArm("q", int64(n)))
		if i == n-1 {
			want, op = core.Done, chanOp(recvArm("q", int64(n))) // one of them is a stored result
		}
		if c := r.code(s, op); c != want {
			t.Fatalf("receive: code %d, should be %d", c, want)
		}
	}
	r.check()
	r.machine = restoreCopy(t, r.machine)
	r.check()
	if c := r.code(s, chanOp(ackArm("q", int64(n)))); c != core.Full {
		t.Errorf("one more: code %d", c)
	}
	if got := codes(r.frame(s, ackOp(1), endOp(2))); len(got) != 2 {
		t.Fatalf("settling two: %v", got)
	}
	r.check()
	if e := r.frame(s, chanOp(ackArm("q", int64(n))))[0]; e.Code != core.Granted || len(e.Data) != channel.MaxElement {
		t.Errorf("a returned element: code %d", e.Code)
	}
	if e := r.frame(s, chanOp(ackArm("q", int64(n))), asTry(chanOp(ackArm("q", int64(n))))); e[0].Code != core.Busy {
		t.Errorf("a second element: code %d", e[0].Code)
	}
	r.check()
}
