package machine_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/wire"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/model"
)

// These are the tests of encodings, snapshots, restores and limits for what version 6 adds.

// machineOf returns the machine after some entries, which are written as in traces.
func machineOf(t testing.TB, entries ...string) *machine.Machine {
	tr := newTrace(t)
	for _, entry := range entries {
		tr.run(entry)
	}
	return tr.machine
}

// opOf returns an op that is written as in traces.
func opOf(t testing.TB, text string) machine.Op {
	w := &parser{t, strings.Fields(text)}
	return newTrace(t).op(w, w.seq)
}

// baseSessions open session 1, on which version6Ops have an effect, and session 2 without a stream.
const baseSessions = "open a; caller u; open b; open dying ttl=500ms"

// baseHolds are the calls of session 1 that version6Ops are about.
const baseHolds = "a 1 acquire s 3/4, 2 send q/4 v codec=json, 3 recvack q, 4 do o, 5 lock x"

// version6Ops returns an op for each single thing that needs version 6.
func version6Ops() []machine.Op {
	l := core.Object{Kind: core.Limiter, Name: "l"}
	group, minHold, fast, rate := permitsOp("s", 1, 4), lockOp("y"), lockOp("y"), lockOp("y")
	group.Wait.Group, minHold.Wait.MinHold, fast.Wait.FailFast, rate.Wait.Arms[0].Rate = "tenant/ä", minute, true, core.InfiniteRate
	later, await := sendArm("q", "v", 4), awaitOp(5, "c", "x")
	later.After, await.Wait.MinHold = minute, -1
	return []machine.Op{
		group, minHold, fast, rate, await, chanOp(later),
		chanOp(permitsOp("new", 1, 1).Wait.Arms[0], core.Arm{On: l, N: 2, Limit: core.AnyCapacity}),
		{Type: machine.OpReleaseSlots, Target: 1, Slots: []int64{2, 0}},
		{Type: machine.OpSetPolicy, On: chanOf("q"), N: 4, Codec: "json", Policy: &core.RetryPolicy{
			MaxAttempts: 5, Backoff: ms, MaxBackoff: minute, DeadLetter: "q.dead",
		}},
		{Type: machine.OpNack, Target: 3, Value: "disk full", Permanent: true},
		{Type: machine.OpRedrive, On: chanOf("q"), Value: "q.dead", N: 4_096},
		{Type: machine.OpComplete, Target: 4, N: 1, Value: "result", Keep: minute},
		{Type: machine.OpEnd, Target: 5, Unused: true},
		{Type: machine.OpLimiter, On: l, LimiterOp: &machine.LimiterOp{Verb: machine.LimiterReserve, Rate: core.NewRate(0.3), Burst: 3, Tokens: 2}},
		{Type: machine.OpLimiter, On: l, LimiterOp: &machine.LimiterOp{Verb: machine.LimiterCancel, Reservation: model.ReservationName(7)}},
		{Type: machine.OpLimiter, On: l, LimiterOp: &machine.LimiterOp{Verb: machine.LimiterAdjust, Burst: core.AnyCapacity, Tokens: -1}},
		{Type: machine.OpLimiter, On: l, LimiterOp: &machine.LimiterOp{Verb: machine.LimiterSet, NewRate: new(core.NewRate(1.5)), NewBurst: new(int64(0))}},
		{Type: machine.OpDescribe, On: l},
		deleteOp(l),
	}
}

// nextFrame returns the frame of session 1 that follows baseHolds.
func nextFrame(ops ...machine.Op) machine.Command {
	for i := range ops {
		ops[i].Seq = core.Seq(6 + i)
	}
	return &machine.Frame{Session: 1, Epoch: 1, Ops: ops}
}

func unaryCall(request string, op machine.Op) machine.Command {
	return &machine.Call{Session: 2, Secret: secretOf("u"), Request: request, Op: op}
}

func version6Commands() []machine.Command {
	return []machine.Command{
		&machine.Upgrade{Version: 6}, nextFrame(version6Ops()...), unaryCall("held", machine.Op{Type: machine.OpEnd, Unused: true}),
	}
}

// machineOfVersion6 returns a machine with every record and field that format 7 of snapshots adds.
func machineOfVersion6(t testing.TB) *machine.Machine {
	return machineOf(t, "new at version 6", baseSessions, baseHolds,
		"+1ms b 1 take l/0.3/3 3, 2 reserve l 1, 3 take l/0.3/3 2, 4 set kept/1/1 rate=Inf",
		"b 5 acquire t 3/3, 6 acquire t 1 group=g, 7 acquire t 1 group=g, 8 any lock x | acquire t 1, 9 releaseslots 5 1",
		"b 10 lock m min=1m, 11 end 10, 12 lock m min=1s, 13 do p, 14 complete 13 v keep=1h",
		"b 15 policy r/3 attempts=1 backoff=1s max=2s dead=d, 16 resizechan d/2, 17 send r v1, 18 send r v2, 19 send r v3",
		"dying 1 recvack r, 2 nack 1 bad, 3 recvack r, 4 nack 3 worse, 5 recvack r",
		"+500ms b acks=1-19 20 send r v after=1m, 21 send d v after=1s; call u held recvack d",
	)
}

// A snapshot of format 7 can be read, and damage to it is found.
func TestGoldenSeventhSnapshot(t *testing.T) {
	old, text := checkGoldenFile(t, "snapshot-7", machineOfVersion6(t))
	if !bytes.HasPrefix(text, []byte("coordd snapshot 7\n")) {
		t.Errorf("the snapshot begins with %q", text[:18])
	}
	r, d := old.Describe(chanOf("r")), old.Describe(chanOf("d"))
	if r.Aside != 1 || r.DueIn != minute || len(d.DeadLetters) != 1 || d.Unacked != 1 || d.Waiting != 1 {
		t.Errorf("the restored channels are %+v and %+v", r, d)
	}
	checkSomeDamageIsFound(t, text)
}

// A snapshot does not change while the machine continues and its timers fire.
func TestSnapshotOfVersion6(t *testing.T) {
	m := machineOfVersion6(t)
	before, s := writeSnapshot(t, m), m.Snapshot()
	m.Apply(m.Index()+1, 0, version6Commands())
	m.Apply(m.Index()+1, year, nil)
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil || !bytes.Equal(b.Bytes(), before) {
		t.Errorf("the snapshot has changed; error %v", err)
	}
}

// Before version 6, each op that needs it is refused, and leaves the same snapshot as any invalid op.
func TestOpsNeedVersion6(t *testing.T) {
	for version := 1; version < core.VersionOfLimiters; version++ {
		start := machineOf(t, fmt.Sprint("new at version ", version), baseSessions, baseHolds)
		apply := func(c machine.Command) string {
			m := restoreCopy(t, start)
			_, events := m.Apply(m.Index()+1, 0, []machine.Command{c})
			return fmt.Sprintf("%+v %x", events, writeSnapshot(t, m))
		}
		refused := signalOp("", 0)
		for _, op := range version6Ops() {
			if apply(nextFrame(op)) != apply(nextFrame(refused)) {
				t.Errorf("version %d accepts %+v on a stream", version, op)
			}
			if op.Type != machine.OpEnd && apply(unaryCall("r", op)) != apply(unaryCall("r", refused)) {
				t.Errorf("version %d accepts %+v without a stream", version, op)
			}
		}
	}
}

// Without a retry policy, each delivery counts as an attempt before version 9.
func TestUnusedNeedsAPolicyOrVersion9(t *testing.T) {
	for setup, counts := range map[string]bool{"upgrade 5": false, "upgrade 8": false, "upgrade 9": true, "upgrade 6; call u p policy q/1 backoff=1s": true} {
		after := func(end string) uint64 {
			return machineOf(t, "new at version 5", "caller u", setup, "call u s send q/1 v; call u r recvack q", end).Hash()
		}
		if got := after("call u r end") != after("call u r end unused"); got != counts {
			t.Errorf("after %s Unused has an effect: %v", setup, got)
		}
	}
}

// Version 5 writes no slots, rounds or other new fields. The golden file comes from a build that does not
// know version 6.
func TestGoldenFifthVersion(t *testing.T) {
	m := machineOf(t, "new at version 5", baseSessions, baseHolds,
		"b 1 acquire s 2, 2 acquire s 1, 3 all lock x | acquire s 1, 4 acquire s 1 prio=-1, 5 dlock y",
		"a 6 release 1 1, 7 complete 4 v, 8 end 3; b 6 end 2; dying 1 recvack q, 2 lock z delay=1m",
		"+500ms call u r recvack q; call u o do o",
	)
	if _, text := checkGoldenState(t, "snapshot-6-version-5", m); !bytes.Equal(text, writeSnapshot(t, m)) {
		t.Error("the snapshot differs from the golden file")
	}
}

// A flag that announces a field is refused if the field is empty, so that each op has one encoding.
func TestEmptyOptions(t *testing.T) {
	marker := wire.AppendInt(nil, minute)
	for _, text := range []string{"lock x min=1m", "send q v after=1m", "complete 1 v keep=1m"} {
		b := bytes.Replace(machine.AppendCommand(nil, nextFrame(opOf(t, text))), marker, []byte{0}, 1)
		if _, err := machine.DecodeCommand(b); !errors.Is(err, wire.ErrCorrupt) {
			t.Errorf("%s without its time: error is %v", text, err)
		}
	}
}

// What a restore leaves does not depend on the clock of the new cluster, at once or later.
func TestRestoreAtAnyClock(t *testing.T) {
	backups := [][]byte{writeSnapshot(t, machineOfVersion6(t))}
	for seed := range testenv.Size(5, 20) {
		h := newHistory(t, rand.New(rand.NewPCG(uint64(seed), 9)).IntN, map[string]int{})
		h.focus = 1 + focus(seed)%onScheduling
		h.run(60)
		backups = append(backups, writeSnapshot(t, h.machine))
	}
	for i, backup := range backups {
		future := func(clock int64) (states []string) {
			r := newHarness(t)
			r.apply(clock)
			if out := runRestore(t, r, restoreCommands(backup, machine.MaxPieceBytes)); !out.Replaced {
				t.Fatalf("backup %d: %+v", i, out)
			}
			for _, increment := range []int64{0, 100 * ms, 1000 * ms, 2 * minute} {
				r.apply(increment)
				r.check()
				states = append(states, describeAll(r.machine))
			}
			return states
		}
		if diff := difference(future(0), future(year)); diff != "" {
			t.Errorf("backup %d in a new cluster (-) and an old one (+):\n%s", i, diff)
		}
	}
}

// Reservations and limiters that vanish count towards MaxTimersPerEntry, and none is forgotten.
func TestManyTimersOfLimiters(t *testing.T) {
	r := newHarness(t)
	s := r.open(1, machine.MaxTTL)
	const n = machine.MaxTimersPerEntry + 10
	reserve := opOf(t, "reserve busy/1000/1 1")
	ops := slices.Repeat([]machine.Op{reserve}, 2*n+1) // the first needs no timer
	for i := range n {
		ops[n+1+i].On.Name = fmt.Sprint("idle ", i)
	}
	r.frame(s, append(ops, opOf(t, "take busy 1"))...)
	for entry, want := range []struct{ reserved, served, limiters int }{{10, 0, 1_000}, {0, 1, 22}, {0, 0, 1}} {
		_, events := r.apply([]int64{2 * minute, 0, 0}[entry])
		reserved, listed := r.machine.Traits(reserve.On).Reserved, len(r.machine.ListObjects(&machine.List{Max: 1_000}).Objects)
		if int(reserved) != want.reserved || len(events) != want.served || listed != want.limiters {
			t.Errorf("entry %d: %d reserved, %d served, %d limiters listed; should be %+v", entry, reserved, len(events), listed, want)
		}
		if at, _ := r.machine.NextDue(); (at <= r.machine.Clock()) != (entry < 2) {
			t.Errorf("entry %d: the next one is due at %d", entry, at)
		}
		r.check()
	}
}

// A leader that proposes an entry whenever one is due serves a queue at the rate, also if the time of a
// token is not a whole number of nanoseconds. No entry comes too early.
func TestLimiterKeepsItsRate(t *testing.T) {
	for _, rate := range []float64{1.0 / 60, 0.7, 3, 100, 999_983} {
		r := newHarness(t)
		r.apply(100 * year)
		s, start := r.open(1, machine.MaxTTL), r.machine.Clock()
		r.frame(s, slices.Repeat([]machine.Op{opOf(t, fmt.Sprintf("take l/%v/2 1", rate))}, 502)...)
		for n := 1.0; n <= 500; n++ {
			at, _ := r.machine.NextDue()
			_, events := r.apply(int64(at - r.machine.Clock()))
			if late := float64(at-start) - n/rate*1e9; len(events) != 1 || late < -1 || late > 1 {
				t.Fatalf("rate %v: entry %v is %v ns late and has %d events", rate, n, late, len(events))
			}
		}
	}
}

// Extreme rates, bursts and debts leave a valid state, and no timer that is due at once again.
func TestExtremeLimiters(t *testing.T) {
	rates := []string{"0", "5e-324", "1e-9", "1e12", "1e308", "Inf"}
	for i, rate := range rates {
		for _, burst := range []int64{0, 1, 1 << 40, 1<<63 - 1} {
			tr := newTrace(t)
			for _, entry := range []string{
				"open a ttl=24h",
				fmt.Sprintf("a 1 adjust l/%s/%d 1099511627776, 2 take l 1099511627776, 3 reserve l 1, 4 take l 1", rate, burst),
				"+1ns a 5 reserve l 1, 6 adjust l -9223372036854775808, 7 take l 9223372036854775807",
				"+1h a 8 set l rate=" + rates[(i+3)%len(rates)],
				"+2000000h",
			} {
				tr.run(entry)
				if at, ok := tr.machine.NextDue(); ok && at <= tr.machine.Clock() {
					t.Errorf("rate %s, burst %d: after %q an entry is due at once", rate, burst, entry)
				}
			}
		}
	}
}

// A session with MaxCallsForResult calls can still release things, but cannot store other results.
func TestMaxOpenOfVersion6(t *testing.T) {
	r := newHarness(t)
	s := r.open(1, minute)
	r.frame(s, permitsOp("s", 2, 2), chanOp(sendArm("q", "v", 1)), chanOp(ackArm("q", 1)))
	r.frame(s, slices.Repeat([]machine.Op{opOf(t, "adjust l/1/1 0")}, session.MaxCallsForResult-3)...)
	for text, want := range map[string]core.Code{
		"take l 1": core.Full, "reserve l 1": core.Full, "policy q": core.Full, "redrive q d 1": core.Full,
		"releaseslots 1 0": core.Done, "nack 3": core.Done,
	} {
		if got := r.code(s, opOf(t, text)); got != want {
			t.Errorf("%s: code %d, should be %d", text, got, want)
		}
	}
	r.check()
}
