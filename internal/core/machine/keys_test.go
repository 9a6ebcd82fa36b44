package machine_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/testenv"
	"coordd.dev/lock"
)

// These are the tests of encodings, snapshots, restores and limits for what version 7 adds.

// keyCommands returns each verb and command, with every field set. They have an effect on machineWithKeys.
func keyCommands() []machine.Command {
	var ops []machine.Op
	for _, op := range []keyop.Op{
		{
			Verb: keyop.Take, Names: []string{"new", "job/ä"}, Match: keyop.MatchPrefix, Compare: "v\x00", Value: "v\x00\xff", TTL: keyop.MaxTTL,
			Reveal: true, Owner: "ann", Client: "10.0.0.1", Metadata: "10.0.0.1:50312 redis-py",
		},
		{Verb: keyop.Take, Names: []string{"x"}, Match: keyop.MatchNothing, Value: "late", Queue: true},
		{Verb: keyop.ExtendTo, Names: []string{"p", "q"}, Match: keyop.MatchOwner, TTL: keyop.MinTTL, If: keyop.IfTTL | keyop.IfShorter, All: true, Owner: "ann"},
		{Verb: keyop.ExtendBy, Names: []string{"forever"}, Match: keyop.MatchValue, Compare: "1", Value: "2", SetValue: true, If: keyop.IfNoTTL},
		{Verb: keyop.Read, Names: []string{"p", "x"}, Match: keyop.MatchAnyOwner, Reveal: true},
		{Verb: keyop.Free, Names: []string{"forever"}, Match: keyop.MatchAnyOwner, TTL: -1, If: keyop.IfLonger},
		{Verb: keyop.Undo, Sessions: []core.SessionID{5, 6, 1 << 63}},
	} {
		ops = append(ops, machine.Op{Type: machine.OpKey, KeyOp: &op})
	}
	return []machine.Command{
		&machine.Upgrade{Version: 7}, nextFrame(ops...), unaryCall("key", machine.Op{Type: machine.OpKey, KeyOp: ops[0].KeyOp}),
		&machine.EndPlaces{Sessions: []core.SessionID{8, 9, 1 << 63}}, &machine.EndPlaces{},
	}
}

// machineWithKeys returns a machine with every field that format 8 of snapshots adds: keys that are new,
// confirmed, revoked and without TTL, a place that waits, and one whose turn it is.
func machineWithKeys(t testing.TB) *machine.Machine {
	return machineOf(t, "new at version 7", baseSessions, baseHolds,
		"+1ms b 1 key take p q value=v ttl=1m owner=ann client=c1 who=first, 2 key take forever value=1, 3 lock y",
		"b 4 key take x value=w queue owner=ann client=c1, 5 key take y value=w queue, 6 key extendto q match=value:v ttl=1h owner=ann",
		"+1ms b 7 end 3; revoke k2",
	)
}

// A snapshot of format 8 can be read, and damage to it is found.
func TestGoldenEighthSnapshot(t *testing.T) {
	old, text := checkGoldenFile(t, "snapshot-8", machineWithKeys(t))
	if !bytes.HasPrefix(text, []byte("coordd snapshot 8\n")) {
		t.Errorf("the snapshot begins with %q", text[:18])
	}
	if c := old.Counts(); c.Sessions != 4 || c.Keys != 5 || c.Places != 2 {
		t.Errorf("the restored machine has %+v", c)
	}
	checkSomeDamageIsFound(t, text)
}

// A snapshot does not change while keys and places do.
func TestSnapshotOfKeys(t *testing.T) {
	m := machineWithKeys(t)
	before, s := writeSnapshot(t, m), m.Snapshot()
	m.Apply(m.Index()+1, 0, keyCommands())
	m.Apply(m.Index()+1, year, nil)
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil || !bytes.Equal(b.Bytes(), before) {
		t.Errorf("the snapshot has changed; error %v", err)
	}
}

// A restore brings back exactly the keys, with their tokens and their whole TTL, in sessions that no
// client of the old cluster can name (rule R17).
func TestRestoreKeepsKeys(t *testing.T) {
	keysOf := func(m *machine.Machine) (keys []string, sessions []core.SessionID) {
		for _, s := range m.ListObjects(&machine.List{Max: 1000}).Objects {
			if p := s.Holder; p != nil && p.Key && !p.Place {
				keys = append(keys, fmt.Sprint(s.On.Name, p.Token, p.TTL, p.Metadata))
				sessions = append(sessions, p.Session)
			}
		}
		return keys, sessions
	}
	backups := []*machine.Machine{machineWithKeys(t)}
	for seed := range uint64(testenv.Size(3, 10)) {
		h := newHistory(t, rand.New(rand.NewPCG(seed, 7)).IntN, map[string]int{})
		h.focus = onKeys
		h.run(40)
		backups = append(backups, h.machine)
	}
	for i, old := range backups {
		r := newHarness(t)
		r.apply(minute)
		out := runRestore(t, r, restoreCommands(writeSnapshot(t, old), machine.MaxPieceBytes))
		want, oldSessions := keysOf(old)
		got, sessions := keysOf(r.machine)
		n := int64(len(want))
		if !slices.Equal(got, want) || r.machine.Counts() != (machine.Counts{Holds: n, Keys: n}) || out.Sessions != old.Counts().Sessions {
			t.Errorf("backup %d: %+v restores %+v with the keys %q, want %q", i, out, r.machine.Counts(), got, want)
		}
		if n > 0 && slices.Min(sessions) <= slices.Max(oldSessions) {
			t.Errorf("backup %d: the keys had the sessions %v, and have %v", i, oldSessions, sessions)
		}
	}
}

// newKeyHarness returns a machine with one session.
func newKeyHarness(tb testing.TB) (*harness, core.SessionID) {
	r := newHarness(tb)
	return r, r.open(1, machine.MaxTTL)
}

// key applies a key op, acknowledges the earlier results of its session, and returns the result.
func (r *harness) key(s core.SessionID, op *keyop.Op) keyop.Result {
	r.last[s]++
	_, events := r.apply(0, &machine.Frame{
		Session: s, Epoch: 1, Acked: []machine.Range{{First: 1, Last: r.last[s]}},
		Ops: []machine.Op{{Seq: r.last[s], Type: machine.OpKey, KeyOp: op}},
	})
	return decodeKeyResult(r.tb, events[len(events)-1].Data)
}

// A keyStep is an op as in traces, with the status that it must get and the places that exist after it.
type keyStep struct {
	op      string
	status  keyop.Status
	applied int
	places  int64
}

// checkSteps also checks that the leader finds out each status other than OK without the log.
func (r *harness) checkSteps(s core.SessionID, steps ...keyStep) {
	r.tb.Helper()
	for _, step := range steps {
		op := opOf(r.tb, "key "+step.op).KeyOp
		check, before := r.machine.CheckKeyOp(op, 0), r.machine.Counts().Places
		got, places := r.key(s, op), r.machine.Counts().Places
		if got.Status != step.status || got.NumApplied() != step.applied || places != step.places {
			r.tb.Errorf("%s: %+v with %d places, want %+v", step.op, got, places, step)
		}
		if check.Refused != (step.applied == 0) || check.Refused && check.Result.Status != step.status || check.MayQueue != (places > before) {
			r.tb.Errorf("%s: the leader expects %+v", step.op, check)
		}
	}
}

// takeMany takes n keys, as many in each op as possible.
func (r *harness) takeMany(s core.SessionID, n int, client string) {
	for first := 0; first < n; first += keyop.MaxKeys {
		op := &keyop.Op{Verb: keyop.Take, Match: keyop.MatchNothing, Client: client}
		for i := first; i < min(first+keyop.MaxKeys, n); i++ {
			op.Names = append(op.Names, fmt.Sprintf("many-%07d", i))
		}
		if got := r.key(s, op); got.NumApplied() != len(op.Names) {
			r.tb.Fatalf("after %d keys: %+v", first, got)
		}
	}
}

// Keys and places count towards the limit of their client, and not towards MaxSessions (rule R16).
func TestMaxKeysPerClient(t *testing.T) {
	if testing.Short() {
		t.Skip("takes 250,000 keys")
	}
	r, s := newKeyHarness(t)
	r.takeMany(s, keyop.MaxKeysPerClient-2, "c")
	r.checkSteps(s,
		keyStep{"take x y z client=c", keyop.OverQuota, 0, 0},
		keyStep{"take x value=1 client=c", keyop.OK, 1, 0},
		keyStep{"take x value=2 client=c queue", keyop.OK, 0, 1},
		keyStep{"take y client=c", keyop.OverQuota, 0, 1},
		keyStep{"take x value=3 client=c queue", keyop.OK, 0, 1},
		keyStep{"take x value=1 match=value:1 client=c", keyop.OK, 1, 1},
		keyStep{"take y client=other", keyop.OK, 1, 1},
		keyStep{"take z", keyop.OK, 1, 1},
		keyStep{"free x match=owner client=other", keyop.OK, 1, 1},
		keyStep{"take w client=c", keyop.OK, 1, 1},
		keyStep{"take x value=2 client=c", keyop.OK, 1, 0}, // the place counts already
		keyStep{"take v client=c", keyop.OverQuota, 0, 0},
	)
	r.open(1, minute)
	if c := r.machine.Counts(); c.Sessions != 2 || c.Keys != keyop.MaxKeysPerClient+2 {
		t.Errorf("there are %+v", c)
	}
}

// Keys count towards the limit of holds (rule R16). At the limit they can be extended and freed (rule H1).
func TestKeysAtMaxHeld(t *testing.T) {
	r, s := newKeyHarness(t)
	if !r.machine.FillLocks(lock.MaxHeld - 1) {
		t.Fatal("the locks were not filled")
	}
	r.checkSteps(s,
		keyStep{"take x value=1", keyop.OK, 1, 0},
		keyStep{"take y", keyop.ClusterIsFull, 0, 0},
		keyStep{"take x value=2 queue", keyop.OK, 0, 0},
		keyStep{"take x value=1 match=value:1", keyop.OK, 1, 0},
		keyStep{"extendto x match=owner ttl=1s", keyop.OK, 1, 0},
	)
	if c := r.code(s, lockOp("y")); c != core.Limit {
		t.Errorf("a native lock gets the code %d", c)
	}
	r.checkSteps(s, keyStep{"free x match=owner", keyop.OK, 1, 0}, keyStep{"take y", keyop.OK, 1, 0})
}

// A full queue has no room for a place, and the Take is refused as any other.
func TestNoPlaceInFullQueue(t *testing.T) {
	r, s := newKeyHarness(t)
	r.frame(s, lockOp("x"))
	waits := lockOp("x")
	waits.Wait.Arms = slices.Repeat(waits.Wait.Arms, 1000)
	for range machine.MaxWaiters / 1000 {
		r.frame(s, waits)
	}
	r.checkSteps(s, keyStep{"take x queue", keyop.OK, 0, 0})
	r.frame(s, endOp(2))
	r.checkSteps(s, keyStep{"take x queue", keyop.OK, 0, 1})
}

// A session with too many results takes no more keys, but can still extend and free keys (rule H1).
func TestKeysOfFullSession(t *testing.T) {
	for limit, keys := range map[string]int{"calls": 1, "bytes": keyop.MaxKeys} {
		r, s := newKeyHarness(t)
		fill := &keyop.Op{Verb: keyop.ExtendBy, Match: keyop.MatchOwner}
		for n := range keys {
			fill.Names = append(fill.Names, fmt.Sprint(n))
		}
		r.key(s, &keyop.Op{Verb: keyop.Take, Names: fill.Names, Match: keyop.MatchNothing})
		unconfirmed := r.key(s, opOf(t, "key take x y").KeyOp).Created()
		for calls, size := 1, 0; calls < session.MaxOpenCalls && size < session.MaxDataBytes; calls++ {
			size += len(r.frame(s, machine.Op{Type: machine.OpKey, KeyOp: fill})[0].Data)
		}
		if c := r.code(s, opOf(t, "key take z")); c != core.Full {
			t.Errorf("at the limit of %s a Take gets the code %d", limit, c)
		}
		for _, op := range []machine.Op{
			opOf(t, "key read x match=owner"), opOf(t, "key extendto x match=owner ttl=1s"), opOf(t, "key free x match=owner"),
			{Type: machine.OpKey, KeyOp: &keyop.Op{Verb: keyop.Undo, Sessions: unconfirmed}},
		} {
			if c := r.code(s, op); c != core.Done {
				t.Errorf("at the limit of %s the verb %d gets the code %d", limit, op.KeyOp.Verb, c)
			}
		}
		if n := r.machine.Counts().Keys; n != int64(len(fill.Names)) {
			t.Errorf("at the limit of %s there are %d keys left", limit, n)
		}
	}
}

// redisTake returns what SET NX PX of a typical client becomes.
func redisTake(name string) *keyop.Op {
	return &keyop.Op{
		Verb: keyop.Take, Names: []string{name}, Match: keyop.MatchNothing, Value: "0123456789abcdef0123456789abcdef", TTL: time.Minute,
		Owner: "billing", Client: "billing", Metadata: "10.0.12.34:50312 redis-py 8.0.0",
	}
}

// A pair is a Take and its Free, each of them one op in an entry of its own.
func BenchmarkTakeFree(b *testing.B) {
	for _, held := range []int{0, 1_000_000} {
		b.Run(fmt.Sprintf("held=%d", held), func(b *testing.B) {
			r, s := newKeyHarness(b)
			r.takeMany(s, held, "")
			c := &r.callers(1)[0]
			c.frame.Acked = []machine.Range{{First: 1, Last: 1 << 60}}
			var ops []machine.Op
			for range 10_000 {
				take := redisTake(fmt.Sprintf("many-%07d/other", rand.IntN(1_000_000)))
				free := &keyop.Op{Verb: keyop.Free, Names: take.Names, Match: keyop.MatchValue, Compare: take.Value, Owner: take.Owner}
				ops = append(ops, machine.Op{Type: machine.OpKey, KeyOp: take}, machine.Op{Type: machine.OpKey, KeyOp: free})
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i += 2 {
				r.apply(1, c.op(ops[i%len(ops)]))
				r.apply(1, c.op(ops[i%len(ops)+1]))
			}
			if n := r.machine.Counts().Keys; n != int64(held) || r.machine.Revision() != uint64(held+2*b.N) {
				b.Fatalf("%d keys are left at revision %d", n, r.machine.Revision())
			}
		})
	}
}

// The leader refuses the Take of a client that polls.
func BenchmarkRefuseTake(b *testing.B) {
	r, s := newKeyHarness(b)
	op := redisTake("x")
	r.key(s, op)
	b.ReportAllocs()
	for b.Loop() {
		if !r.machine.CheckKeyOp(op, 0).Refused {
			b.Fatal("the Take is not refused")
		}
	}
}

// The figure includes the strings of redisTake and a name of 22 bytes.
func BenchmarkKeyMemory(b *testing.B) {
	for b.Loop() {
	}
	r, s := newKeyHarness(b)
	before := heap()
	for i := range keyop.MaxKeysPerClient {
		// As from the log: nothing is shared with the op before.
		op := machine.Op{Type: machine.OpKey, KeyOp: redisTake(fmt.Sprintf("tenant-%03d/job-%07d", i%1000, i))}
		c, err := machine.DecodeCommand(machine.AppendCommand(nil, nextFrame(op)))
		if err != nil {
			b.Fatal(err)
		}
		r.key(s, c.(*machine.Frame).Ops[0].KeyOp)
	}
	b.ReportMetric(float64(heap()-before)/float64(r.machine.Counts().Keys), "B/key")
}
