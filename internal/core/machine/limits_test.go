package machine_test

import (
	"fmt"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
)

// A harness applies commands to a machine without a model. Tests and benchmarks use it.
type harness struct {
	tb      testing.TB
	machine *machine.Machine
	index   uint64
	last    map[core.SessionID]core.Seq
}

func newHarness(tb testing.TB) *harness { return newHarnessAt(tb, machine.Version) }

// newHarnessAt is for tests of legacy behaviour.
func newHarnessAt(tb testing.TB, version uint64) *harness {
	r := &harness{tb: tb, machine: machine.New(), last: map[core.SessionID]core.Seq{}}
	r.apply(0, &machine.Bootstrap{Cluster: "c"}, &machine.Upgrade{Version: version})
	return r
}

func (r *harness) apply(increment int64, commands ...machine.Command) ([]any, []machine.Event) {
	r.index++
	return r.machine.Apply(r.index, increment, commands)
}

// open opens n sessions with consecutive ids, and returns the first id.
func (r *harness) open(n int, ttl int64) core.SessionID {
	r.tb.Helper()
	commands := make([]machine.Command, n)
	for i := range commands {
		commands[i] = &machine.Attach{Instance: 1, Epoch: 1, TTL: ttl, Metadata: "host-a pid 812 (billing)"}
	}
	_, events := r.apply(0, commands...)
	if events[0].Type != machine.EventAttached {
		r.tb.Fatalf("open: %+v", events[0])
	}
	return events[0].Session
}

// frame applies ops of one session, numbers those without a seq, and returns the answers.
func (r *harness) frame(s core.SessionID, ops ...machine.Op) []machine.Event {
	for i := range ops {
		if ops[i].Seq == 0 {
			r.last[s]++
			ops[i].Seq = r.last[s]
		}
	}
	_, events := r.apply(0, &machine.Frame{Session: s, Epoch: 1, Ops: ops})
	return events
}

// code applies an op and returns the code of the last answer.
func (r *harness) code(s core.SessionID, op machine.Op) core.Code {
	events := r.frame(s, op)
	return events[len(events)-1].Code
}

func (r *harness) check() {
	r.tb.Helper()
	if err := r.machine.Check(); err != nil {
		r.tb.Fatal(err)
	}
}

func lockOp(name string) machine.Op {
	return machine.Op{Type: machine.OpWait, Wait: machine.Wait{
		Commit: core.CommitAny, Arms: []core.Arm{{On: core.Object{Kind: core.Lock, Name: name}, N: 1}},
	}}
}

func permitsOp(name string, n, limit int64) machine.Op {
	return machine.Op{Type: machine.OpWait, Wait: machine.Wait{
		Commit: core.CommitAny,
		Arms:   []core.Arm{{On: core.Object{Kind: core.Semaphore, Name: name}, N: n, Limit: limit}},
	}}
}

func releaseOp(to core.Seq, n int64) machine.Op {
	return machine.Op{Type: machine.OpRelease, Target: to, N: n}
}

func endOp(to core.Seq) machine.Op { return machine.Op{Type: machine.OpEnd, Target: to} }

const (
	minute = 60_000 * ms
	year   = 366 * 24 * 60 * minute
)

// When there are MaxSessions sessions, no other can open, but one can be replaced.
func TestMaxSessions(t *testing.T) {
	r := newHarness(t)
	first := r.open(machine.MaxSessions, minute)
	_, events := r.apply(0,
		&machine.Attach{Instance: 1, Epoch: 1, TTL: minute},
		&machine.Attach{Instance: 1, Epoch: 2, TTL: minute, Replaces: first},
		&machine.Attach{Instance: 1, Epoch: 3, TTL: minute, Replaces: first},
	)
	var got []machine.EventType
	for _, e := range events {
		got = append(got, e.Type)
	}
	want := []machine.EventType{
		machine.EventRefused, machine.EventEnded, machine.EventAttached, machine.EventRefused,
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("events are %v, should be %v", got, want)
	}
	if events[0].Refusal != machine.RefusedLimit || events[3].Refusal != machine.RefusedLimit {
		t.Errorf("the refusals are %d and %d", events[0].Refusal, events[3].Refusal)
	}
	if n := r.machine.Counts().Sessions; n != machine.MaxSessions {
		t.Errorf("%d sessions", n)
	}
}

// A session with MaxOpenCalls calls can acquire nothing more, but can always release something
// (rule H1). Refused calls use up their seqs.
func TestMaxOpen(t *testing.T) {
	r := newHarnessAt(t, core.VersionOfExactLimits-1) // TestOpenCallsLeaveRoomForWork covers the current rules
	s := r.open(1, minute)
	for n := range session.MaxOpenCalls - 1 {
		r.frame(s, lockOp(fmt.Sprint(n)))
	}
	if c := r.code(s, permitsOp("s", 3, 3)); c != core.Granted {
		t.Fatalf("call %d: code %d", session.MaxOpenCalls, c)
	}
	permits := r.last[s]
	for name, op := range map[string]machine.Op{
		"lock":   lockOp("more"),
		"resize": {Type: machine.OpResize, On: core.Object{Kind: core.Semaphore, Name: "s"}, N: 4},
	} {
		if c := r.code(s, op); c != core.Full {
			t.Errorf("%s at MaxOpenCalls: code %d, should be full", name, c)
		}
	}
	if c := r.code(s, releaseOp(permits, 1)); c != core.Done {
		t.Errorf("release at MaxOpenCalls: code %d", c)
	}
	if c := r.code(s, machine.Op{Type: machine.OpNoop}); c != core.Done {
		t.Errorf("noop at MaxOpenCalls: code %d", c)
	}
	r.check()
	for _, to := range []core.Seq{1, 2} {
		if c := r.code(s, endOp(to)); c != core.Done {
			t.Errorf("end at MaxOpenCalls: code %d", c)
		}
	}
	if c := r.code(s, lockOp("more")); c != core.Granted {
		t.Errorf("lock below MaxOpenCalls: code %d", c)
	}
	r.check()
}

// Up to twice MaxOpenCalls results of releases are stored if the client acknowledges none.
func TestMaxKept(t *testing.T) {
	r := newHarness(t)
	s := r.open(1, minute)
	r.frame(s, permitsOp("s", 1<<30, 1<<30))
	for n := range 2*session.MaxOpenCalls - 1 {
		if c := r.code(s, releaseOp(1, 1)); c != core.Done {
			t.Fatalf("release %d: code %d", n, c)
		}
	}
	if c := r.code(s, releaseOp(1, 1)); c != core.Full {
		t.Errorf("release beyond: code %d, should be full", c)
	}
	if c := r.code(s, endOp(1)); c != core.Done {
		t.Errorf("end: code %d", c)
	}
	r.check()
	r.apply(0, &machine.Frame{Session: s, Epoch: 1, Acked: []machine.Range{{First: 1, Last: 1 << 62}}})
	if c := r.code(s, permitsOp("s", 1, 0)); c != core.Granted {
		t.Errorf("acquire after all is acknowledged: code %d", c)
	}
	r.check()
}

// When MaxWaiters calls wait for an object, the next one is refused, unless it is not willing to
// wait.
func TestMaxWaiters(t *testing.T) {
	r := newHarness(t)
	s := r.open(2, minute)
	r.frame(s, lockOp("x"))
	for n := range machine.MaxWaiters {
		r.frame(s+core.SessionID(n%2), lockOp("x"))
	}
	if c := r.code(s, lockOp("x")); c != core.Limit {
		t.Errorf("code %d, should be limit", c)
	}
	try := lockOp("x")
	try.Wait.Try = true
	if c := r.code(s, try); c != core.Busy {
		t.Errorf("try: code %d, should be busy", c)
	}
	if c := r.code(s, lockOp("y")); c != core.Granted {
		t.Errorf("another: code %d", c)
	}
	r.check()
}

// When MaxWaitingArms arms wait, no other call can wait, not even for an object without holders.
func TestMaxParked(t *testing.T) {
	if testing.Short() {
		t.Skip("parks a million arms")
	}
	r := newHarness(t)
	s := r.open(1, minute)
	r.frame(s, lockOp("x0000"))
	all := lockOp("x0000")
	for i := 1; i < core.MaxArms; i++ {
		all.Wait.Arms = append(all.Wait.Arms, lockOp(fmt.Sprintf("x%04d", i)).Wait.Arms...)
	}
	all.Wait.Commit = core.CommitAll
	for range quota.CountShare/core.MaxArms + 1 {
		r.frame(s, all)
	}
	if c := r.code(s, lockOp("x0000")); c != core.Limit {
		t.Errorf("code %d, should be limit", c)
	}
	if c := r.code(s, endOp(2)); c != core.Done {
		t.Errorf("end: code %d", c)
	}
	if n := len(r.frame(s, lockOp("x0000"))); n != 0 {
		t.Errorf("%d answers, but the call should wait", n)
	}
}

// Waits with invalid arms or too long strings are refused.
func TestWaitLimits(t *testing.T) {
	r := newHarness(t)
	s := r.open(1, minute)
	many := func(n int) machine.Op {
		op := lockOp("x0000")
		for i := 1; i < n; i++ {
			op.Wait.Arms = append(op.Wait.Arms, lockOp(fmt.Sprintf("x%04d", i)).Wait.Arms[0])
		}
		op.Wait.Commit = core.CommitAll
		return op
	}
	note := lockOp("n")
	note.Wait.Note = string(make([]byte, core.MaxNote+1))
	none := lockOp("n")
	none.Wait.Commit = 0
	armless := lockOp("n")
	armless.Wait.Arms = nil
	permits := lockOp("n")
	permits.Wait.Arms[0].N = 2
	shared := permitsOp("s", 1, 1)
	shared.Wait.Arms[0].Shared = true
	kind := lockOp("n")
	kind.Wait.Arms[0].On.Kind = 99
	for name, c := range map[string]struct {
		op   machine.Op
		want core.Code
	}{
		"as many arms as can be": {many(core.MaxArms), core.Granted},
		"too many arms":          {many(core.MaxArms + 1), core.Invalid},
		"no arms":                {armless, core.Invalid},
		"no commit":              {none, core.Invalid},
		"long note":              {note, core.Invalid},
		"two permits of a lock":  {permits, core.Invalid},
		"shared permits":         {shared, core.Invalid},
		"unknown kind":           {kind, core.Invalid},
		"unknown op":             {machine.Op{Type: 99}, core.Invalid},
		"no name":                {lockOp(""), core.Invalid},
	} {
		if got := r.code(s, c.op); got != c.want {
			t.Errorf("%s: code %d, should be %d", name, got, c.want)
		}
	}
	r.check()
}

// Extreme numbers in an entry do not make the clock or a counter overflow. At its maximum, the
// clock stops.
func TestHostileNumbers(t *testing.T) {
	const most = 1<<63 - 1
	r := newHarness(t)
	s := r.open(2, machine.MaxTTL)
	w := lockOp("x")
	w.Wait.LockDelay, w.Wait.TimeLimit, w.Wait.Priority = machine.MaxLockDelay, machine.MaxTimeLimit, -1<<31
	r.frame(s, w, permitsOp("s", most, 0), permitsOp("s", -most-1, -most-1), releaseOp(1, most), releaseOp(most, 1))
	r.frame(s+1, w, permitsOp("s", 1<<40, 1<<40), permitsOp("s", 1<<40, 1<<40))
	r.apply(0, &machine.Frame{Session: s, Epoch: 1, Acked: []machine.Range{{First: 5, Last: 1}, {First: 0, Last: most}}})
	r.apply(0, &machine.Attach{Session: s, Instance: 1, Epoch: most, Wanted: []machine.Range{{First: 1, Last: most}}})
	r.apply(0, &machine.Attach{Session: s, Instance: 1, Epoch: 1<<64 - 1})
	r.apply(-most-1, &machine.Renew{Sessions: []core.SessionID{0, s, s, 1<<64 - 1}})
	r.check()
	for range 4 {
		r.apply(most, &machine.Renew{Sessions: []core.SessionID{s}})
		r.check()
	}
	if n := r.machine.Counts(); n.Sessions != 1 || n.Holds != 1 || n.Waiters != 0 {
		t.Errorf("only the renewed session and a hold in its lock-delay should be left: %+v", n)
	}
	if restoreCopy(t, r.machine).Clock() != r.machine.Clock() {
		t.Error("the restored machine has another clock")
	}
}

// If three arms are free, each is chosen about equally often (rule D3).
func TestSelectIsFair(t *testing.T) {
	const rounds = 3000
	r := newHarness(t)
	s := r.open(1, minute)
	op := lockOp("a")
	op.Wait.Arms = append(op.Wait.Arms, lockOp("b").Wait.Arms[0], lockOp("c").Wait.Arms[0])
	var taken [3]int
	for range rounds {
		taken[r.frame(s, op)[0].Arm]++
		r.frame(s, endOp(r.last[s]))
	}
	for arm, n := range taken {
		if n < rounds/3-150 || n > rounds/3+150 { // six standard deviations
			t.Errorf("arm %d was taken %d times of %d: %v", arm, n, rounds, taken)
		}
	}
}
