package machine_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/core/wire"
	"coordd.dev/table"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// sampleCommands returns every command and every op, with every field set.
func sampleCommands() []machine.Command {
	return slices.Concat(sessionCommands(), latchCommands(), channelCommands(), condCommands(), restoreSampleCommands(), versionCommands(), refuseCommands(),
		[]machine.Command{&machine.WallTime{Now: restoreTime}}, version6Commands(), keyCommands(), revokeCommands(), quotaCommands(),
		exactCleanupCommands(), batchAndNotifyCommands(), jobCommands())
}

func refuseCommands() []machine.Command {
	return []machine.Command{&machine.Frame{Session: 5, Epoch: 3, Ops: []machine.Op{{Seq: 6, Type: machine.OpRefuse, N: 250_000}}}}
}

func sessionCommands() []machine.Command {
	x, s := core.Object{Kind: core.Lock, Name: "x"}, core.Object{Kind: core.Semaphore, Name: "pool/ä"}
	e := core.Object{Kind: core.Election, Name: "cron"}
	secret := machine.Secret{1, 2, 3, 15: 255}
	return []machine.Command{
		&machine.Bootstrap{Cluster: "4f2c", Floor: 1 << 61},
		&machine.Renew{Sessions: []core.SessionID{1, 300, 1 << 63}},
		&machine.Renew{Sessions: []core.SessionID{}},
		&machine.Attach{Secret: secret, Instance: 7, Epoch: 1, TTL: 10_000 * ms, Metadata: "host-a pid 812"},
		&machine.Attach{
			Session: 5, Secret: secret, Instance: 1<<64 - 1, Epoch: 3,
			Wanted: []machine.Range{{First: 1, Last: 3}, {First: 5, Last: 1 << 40}},
		},
		&machine.Attach{
			Secret: secret, Instance: 7, Epoch: 4, TTL: -1, Replaces: 5, ReplacesSecret: machine.Secret{9},
		},
		&machine.Frame{Session: 5, Epoch: 3, Acked: []machine.Range{{First: 2, Last: 2}}, Ops: []machine.Op{
			{Seq: 6, Type: machine.OpWait, Wait: machine.Wait{Commit: core.CommitAny, Arms: []core.Arm{{On: x, N: 1}}}},
			{Seq: 7, Type: machine.OpWait, Wait: machine.Wait{
				Commit: core.CommitAll, Try: true, Priority: -1 << 31, LockDelay: 15_000 * ms, TimeLimit: 1000 * ms, Note: "backup",
				Arms: []core.Arm{{On: x, Shared: true, N: 1}, {On: s, N: 3, Limit: 1 << 40}},
			}},
			{Seq: 8, Type: machine.OpEnd, Target: 6},
			{Seq: 9, Type: machine.OpRelease, Target: 7, N: -2},
			{Seq: 10, Type: machine.OpResize, On: s, N: 9},
			{Seq: 11, Type: machine.OpDescribe, On: x},
			{Seq: 12, Type: machine.OpNoop},
			{Seq: 13, Type: machine.OpLeave},
		}},
		&machine.Frame{Session: 5, Epoch: 3, Ops: []machine.Op{}},
		&machine.Revoke{Session: 5, Now: true},
		&machine.Sessions{},
		&machine.Open{Secret: secret, TTL: 500 * ms, Metadata: "host-b pid 9"},
		&machine.Call{Session: 6, Secret: secret, Request: "r-1", Target: "r-0", Op: machine.Op{
			Type: machine.OpWait, Wait: machine.Wait{
				Commit: core.CommitAny, TimeLimit: 1000 * ms, Trace: "trace and span",
				Arms: []core.Arm{{On: e, N: 1, Value: "host-b:80"}},
			},
		}},
		&machine.Call{Session: 6, Secret: secret, Request: "r-1", Op: machine.Op{Type: machine.OpEnd}},
		&machine.Describe{On: x},
		&machine.List{Kind: core.Election, Prefix: "cro", After: e, Max: 100},
		&machine.Frame{Session: 5, Epoch: 3, Ops: []machine.Op{
			{Seq: 6, Type: machine.OpProclaim, Target: 3, Value: "host-a:81"},
			{Seq: 7, Type: machine.OpTransfer, Target: 3, NewLeader: 6},
		}},
		&machine.Frame{Session: 5, Epoch: 3, Ops: []machine.Op{
			{Seq: 6, Type: machine.OpWait, Wait: machine.Wait{
				Commit: core.CommitAny, Arms: []core.Arm{{On: x, N: 1}}, Trace: "trace",
				Lineage: &waitqueue.Lineage{Site: "main.go:20", Holds: []waitqueue.NamedHold{
					{ID: core.ID{Session: 5, Seq: 3}, Site: "main.go:10"}, {ID: core.ID{Session: 1 << 63, Seq: 1}},
				}},
			}},
			{Seq: 7, Type: machine.OpWait, Wait: machine.Wait{
				Commit: core.CommitAny, Arms: []core.Arm{{On: x, N: 1}}, Lineage: &waitqueue.Lineage{Site: "main.go:21"},
			}},
		}},
	}
}

// All versions must read the encodings in the golden file, because logs contain them. Lines may be
// added to the file and never changed.
func TestGoldenCommands(t *testing.T) {
	const path = "testdata/golden/commands-1"
	if *update {
		var b strings.Builder
		for _, c := range sampleCommands() {
			fmt.Fprintf(&b, "%T %x\n", c, machine.AppendCommand(nil, c))
		}
		if err := os.WriteFile(path, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(data)), "\n")
	if len(lines) != len(sampleCommands()) {
		t.Fatalf("there are %d golden encodings for %d commands", len(lines), len(sampleCommands()))
	}
	for i, want := range sampleCommands() {
		_, digits, _ := strings.Cut(lines[i], " ")
		golden, err := hex.DecodeString(digits)
		if err != nil {
			t.Fatal(err)
		}
		got, err := machine.DecodeCommand(golden)
		if err != nil {
			t.Errorf("%T: %v", want, err)
			continue
		}
		if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%T is decoded differently:\n%s", want, diff)
		}
		if now := machine.AppendCommand(nil, want); !bytes.Equal(now, golden) {
			t.Errorf("%T is encoded differently:\n%x\n%x", want, golden, now)
		}
	}
}

// A damaged command is an error or another valid command. Decoding it never panics.
func TestDamagedCommands(t *testing.T) {
	for _, c := range sampleCommands() {
		b := machine.AppendCommand(nil, c)
		for n := range len(b) {
			if _, err := machine.DecodeCommand(b[:n]); !errors.Is(err, wire.ErrCorrupt) {
				t.Errorf("%T cut to %d bytes: error is %v", c, n, err)
			}
		}
		if _, err := machine.DecodeCommand(append(b, 0)); !errors.Is(err, wire.ErrCorrupt) {
			t.Errorf("%T with one more byte: error is %v", c, err)
		}
	}
	for _, tag := range []byte{0, 16, 255} {
		if _, err := machine.DecodeCommand([]byte{tag}); !errors.Is(err, wire.ErrCorrupt) {
			t.Errorf("command of type %d: error is %v", tag, err)
		}
	}
}

// A list that claims to have as many elements as the message has bytes does not make the decoder
// allocate more memory than the message has.
func TestHugeLists(t *testing.T) {
	const size = 1 << 20
	frame := wire.AppendUint(wire.AppendUint([]byte{4}, uint8(5)), uint8(1)) // session 5, epoch 1
	arms := wire.AppendUint(wire.AppendUint(wire.AppendUint(wire.AppendUint(frame, uint8(0)), uint8(1)), uint8(1)), uint8(1))
	for name, head := range map[string][]byte{
		"ranges": frame,
		"ops":    wire.AppendUint(frame, uint8(0)),
		"arms":   arms,
		"slots":  slices.Concat(frame, []byte{0, 1, 1, byte(machine.OpReleaseSlots), 1}),
		"keys":   slices.Concat(frame, []byte{0, 1, 1, byte(machine.OpKey), 1}),
	} {
		b := wire.AppendUint(head[:len(head):len(head)], uint32(size))
		b = append(b, bytes.Repeat([]byte{0xff}, size)...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := machine.DecodeCommand(b)
		runtime.ReadMemStats(&after)
		if !errors.Is(err, wire.ErrCorrupt) {
			t.Errorf("%s: error is %v", name, err)
		}
		if n := after.TotalAlloc - before.TotalAlloc; n > size {
			t.Errorf("%s: %d bytes allocated", name, n)
		}
	}
}

// Whatever can be decoded has exactly one encoding, and leaves a machine in a valid state.
func FuzzDecodeCommand(f *testing.F) {
	for _, c := range sampleCommands() {
		f.Add(machine.AppendCommand(nil, c), int64(0))
	}
	snapshots := [][]byte{writeSnapshot(f, machineOfVersion6(f)), writeSnapshot(f, machineWithKeys(f))}
	f.Fuzz(func(t *testing.T, b []byte, increment int64) {
		c, err := machine.DecodeCommand(b)
		if err != nil {
			if !errors.Is(err, wire.ErrCorrupt) {
				t.Fatalf("error %v is not ErrCorrupt", err)
			}
			return
		}
		if again := machine.AppendCommand(nil, c); !bytes.Equal(again, b) {
			t.Fatalf("%x can be decoded, but is encoded as %x", b, again)
		}
		machines := []*machine.Machine{machineWithRequests(2)}
		for _, snapshot := range snapshots {
			m, err := machine.Restore(bytes.NewReader(snapshot))
			if err != nil {
				t.Fatal(err)
			}
			machines = append(machines, m)
		}
		for _, m := range machines {
			m.Apply(m.Index()+1, increment, []machine.Command{c})
			if err := m.Check(); err != nil {
				t.Fatalf("after %+v: %v", c, err)
			}
			restoreCopy(t, m)
		}
	})
}

// machineWithRequests returns machineWithLocks with elections, and with sessions without a stream
// whose requests wait, hold, or have ended. ended is how many more have ended.
func machineWithRequests(ended int) *machine.Machine {
	m := machineWithLocks()
	entry := func(commands ...machine.Command) { m.Apply(m.Index()+1, ms, commands) }
	secret := machine.Secret{1, 2, 3, 15: 255}
	open := &machine.Open{Secret: secret, TTL: 10_000 * ms, Metadata: "caller"}
	entry(open, open)
	lead := lockOp("cron")
	lead.Wait.Arms[0] = core.Arm{On: core.Object{Kind: core.Election, Name: "cron"}, N: 1, Value: "host-a:80"}
	lead.Wait.Trace, lead.Wait.Note = "trace", "note"
	limited := lead
	limited.Wait.TimeLimit, limited.Wait.Priority = 5_000*ms, 3
	call := func(s core.SessionID, id, target string, op machine.Op) machine.Command {
		return &machine.Call{Session: s, Secret: secret, Request: id, Target: target, Op: op}
	}
	entry(
		call(6, "r-0", "", lead),
		call(7, "r-0", "", lead), call(7, "r-1", "", limited), call(7, "r-2", "", lockOp("z")),
		call(6, "r-3", "r-0", machine.Op{Type: machine.OpProclaim, Value: "host-a:81"}),
		call(6, "early", "", endOp(0)), call(6, "r-4", "", permitsOp("none", 1, 0)),
		&machine.Frame{Session: 5, Epoch: 3, Ops: []machine.Op{{Seq: 6, Type: machine.OpWait, Wait: lead.Wait}}},
	)
	for n := range ended {
		entry(call(7, fmt.Sprint("n-", n), "", machine.Op{Type: machine.OpNoop}))
	}
	return m
}

// machineWithLocks returns a small machine on which sampleCommands have an effect: session 5 with
// epoch 3 has made five calls.
func machineWithLocks() *machine.Machine {
	m := machine.New()
	entry := func(increment int64, commands ...machine.Command) { m.Apply(m.Index()+1, increment, commands) }
	secret := machine.Secret{1, 2, 3, 15: 255}
	attach := &machine.Attach{Secret: secret, Instance: 7, Epoch: 3, TTL: 10_000 * ms, Metadata: "somebody"}
	dying := &machine.Attach{Secret: secret, Instance: 7, Epoch: 3, TTL: 500 * ms}
	entry(0, &machine.Bootstrap{Cluster: "4f2c", Floor: 1000}, attach, attach, attach, dying, attach)
	both := lockOp("x")
	both.Wait.Arms = append(both.Wait.Arms, lockOp("y").Wait.Arms...)
	delayed := lockOp("delayed")
	delayed.Wait.LockDelay = 30_000 * ms
	limited := permitsOp("pool/ä", 2, 0)
	limited.Wait.TimeLimit = 5_000 * ms
	all := both
	all.Wait.Commit = core.CommitAll
	call := func(s core.SessionID, ops ...machine.Op) machine.Command {
		for i := range ops {
			ops[i].Seq = core.Seq(i + 1)
		}
		return &machine.Frame{Session: s, Epoch: 3, Ops: ops}
	}
	entry(ms,
		call(5, lockOp("x"), permitsOp("pool/ä", 3, 4), releaseOp(2, 1), lockOp("y"), lockOp("x")),
		call(4, delayed, permitsOp("pool/ä", 1, 0), releaseOp(2, 1)),
		call(1, both, limited, all),
		call(2, lockOp("x"), limited),
	)
	entry(600*ms, &machine.Revoke{Session: 2})
	return m
}

// condCommands returns all commands and ops on conds and maps, with every field set.
func condCommands() []machine.Command {
	c, m := core.Object{Kind: core.Cond, Name: "ready"}, core.Object{Kind: core.Map, Name: "jobs/ä"}
	full := table.Op{Verb: table.CompareAndSwap, Key: "k\x00", Value: "new\xff", Old: "old", Codec: "json"}
	return []machine.Command{
		&machine.Frame{Session: 5, Epoch: 3, Ops: []machine.Op{
			{Seq: 7, Type: machine.OpCondWait, Target: 4, Wait: machine.Wait{
				Commit: core.CommitAny, Priority: 2, LockDelay: 15_000 * ms, TimeLimit: 1000 * ms, Note: "cond", Trace: "trace",
				Arms: []core.Arm{{On: c, N: 1, Value: "y"}},
			}},
			{Seq: 8, Type: machine.OpSignal, On: c, N: 1},
			{Seq: 9, Type: machine.OpSignal, On: c, N: 1 << 40},
			{Seq: 10, Type: machine.OpMap, On: m, MapOp: &full},
			{Seq: 11, Type: machine.OpMap, On: m, MapOp: &table.Op{Verb: table.Range}},
			{Seq: 12, Type: machine.OpDelete, On: m},
		}},
		&machine.Call{Session: 6, Secret: machine.Secret{1, 2, 3, 15: 255}, Request: "r-5", Target: "r-0", Op: machine.Op{
			Type: machine.OpMap, On: m, MapOp: &table.Op{Verb: table.Store, Key: "k", Value: "v"},
		}},
		&machine.Read{On: m, Op: full},
		&machine.Read{On: m, Op: table.Op{Verb: table.Range}},
	}
}

// machineWithConds returns machineWithRequests with maps, with waits for a cond, one of them
// signalled and one woken by a broadcast, and with stored values.
func machineWithConds() *machine.Machine {
	m := machineWithRequests(2)
	entry := func(commands ...machine.Command) { m.Apply(m.Index()+1, ms, commands) }
	secret := machine.Secret{1, 2, 3, 15: 255}
	on := core.Object{Kind: core.Cond, Name: "ready"}
	store := func(name, key, value, codec string) machine.Op {
		return machine.Op{Type: machine.OpMap, On: core.Object{Kind: core.Map, Name: name}, MapOp: &table.Op{
			Verb: table.Swap, Key: key, Value: value, Codec: codec,
		}}
	}
	wait := func(to core.Seq, limit int64) machine.Op {
		return machine.Op{Type: machine.OpCondWait, Target: to, Wait: machine.Wait{
			Commit: core.CommitAny, TimeLimit: limit, Note: "cond", Trace: "trace", Priority: -1, Arms: []core.Arm{{On: on, N: 1, Value: "c"}},
		}}
	}
	ops := []machine.Op{
		lockOp("c"), wait(7, 0), lockOp("c"), wait(9, 4_000*ms), lockOp("c"), wait(11, 0),
		lockOp("c"), {Type: machine.OpSignal, On: on, N: 1},
		store("jobs", "k", "v", "json"), store("jobs", "k", "w", ""), store("jobs", "", "w", ""), store("other", "k\x00", "\xff", ""),
		{Type: machine.OpMap, On: core.Object{Kind: core.Map, Name: "other"}, MapOp: &table.Op{Verb: table.Clear}},
	}
	for i := range ops {
		ops[i].Seq = core.Seq(7 + i)
	}
	entry(
		&machine.Frame{Session: 5, Epoch: 3, Ops: ops},
		&machine.Call{Session: 6, Secret: secret, Request: "swap", Op: store("jobs", "l", "v", "")},
		&machine.Call{Session: 6, Secret: secret, Request: "swap again", Op: store("jobs", "l", "w", "")},
	)
	return m
}

// An old snapshot with conds and maps can be read, and has the same hash.
func TestGoldenConds(t *testing.T) {
	old, _ := checkGoldenFile(t, "snapshot-3-conds", machineWithConds())
	cond, jobs := old.Describe(core.Object{Kind: core.Cond, Name: "ready"}), old.Describe(core.Object{Kind: core.Map, Name: "jobs"})
	lock := old.Describe(core.Object{Kind: core.Lock, Name: "c"})
	if cond.Waiting != 2 || lock.Waiting != 1 || len(lock.Holders) != 1 || jobs.Held != 2 || jobs.Codec != "json" {
		t.Errorf("the restored cond, map or lock is wrong: %+v, %+v, %+v", cond, lock, jobs)
	}
}

// A snapshot with conds and maps does not change while the machine continues.
func TestSnapshotOfConds(t *testing.T) {
	m := machineWithConds()
	before, hash := writeSnapshot(t, m), m.Hash()
	s := m.Snapshot()
	m.Apply(m.Index()+1, 20_000*ms, nil) // all sessions end, and their waits with them
	for _, c := range condCommands() {
		m.Apply(m.Index()+1, 0, []machine.Command{c})
	}
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	if s.Hash() != hash || !bytes.Equal(b.Bytes(), before) {
		t.Error("the snapshot has changed")
	}
}

// The state hash covers every bit of maps and waiters: a damaged snapshot is refused even if its
// checksum is correct.
func TestDamagedConds(t *testing.T) {
	checkSomeDamageIsFound(t, writeSnapshot(t, machineWithConds()))
}

// checkSomeDamageIsFound is a shorter checkDamageIsFound, for large snapshots.
func checkSomeDamageIsFound(t *testing.T, good []byte) {
	body := good[:len(good)-8]
	for i := 0; i < len(body); i += damageStep() {
		bad := bytes.Clone(body)
		bad[i] ^= 1 << (i % 8)
		if _, err := machine.Restore(bytes.NewReader(withChecksum(bad))); !errors.Is(err, machine.ErrSnapshot) {
			t.Errorf("a flipped bit at %d: error is %v", i, err)
		}
		if i%16 == 0 {
			if _, err := machine.Restore(bytes.NewReader(withChecksum(body[:i]))); !errors.Is(err, machine.ErrSnapshot) {
				t.Errorf("cut at %d: error is %v", i, err)
			}
		}
	}
}

// An op with an unknown verb can be decoded and is refused. An op that is cut off cannot be
// decoded.
func TestUnknownVerb(t *testing.T) {
	on := core.Object{Kind: core.Map, Name: "m"}
	for _, verb := range []table.Verb{0, table.Range + 1, 255} {
		c, err := machine.DecodeCommand(machine.AppendCommand(nil, &machine.Read{On: on, Op: table.Op{Verb: verb, Key: "k"}}))
		if err != nil {
			t.Fatal(err)
		}
		results, _ := machine.New().Apply(1, 0, []machine.Command{c})
		if r := results[0].(machine.ReadResult); r.Code != core.Invalid {
			t.Errorf("verb %d: %+v", verb, r)
		}
	}
	b := machine.AppendCommand(nil, &machine.Read{On: on, Op: table.Op{Verb: table.Load, Key: "key"}})
	if _, err := machine.DecodeCommand(b[:len(b)-1]); !errors.Is(err, wire.ErrCorrupt) {
		t.Errorf("error is %v", err)
	}
}
