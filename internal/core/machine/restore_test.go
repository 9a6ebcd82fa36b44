package machine_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
	"coordd.dev/table"
	"github.com/cespare/xxhash/v2"
	"github.com/google/go-cmp/cmp"
)

const (
	backupTime  = int64(1_790_000_000_000) // unix milliseconds
	restoreTime = backupTime + 60_000
)

// restoreCommands returns the commands that restore a snapshot, in pieces of n bytes.
func restoreCommands(snapshot []byte, n int) []machine.Command {
	commands := []machine.Command{&machine.RestoreBegin{ID: "r"}}
	for i, p := range slices.Collect(slices.Chunk(snapshot, n)) {
		commands = append(commands, &machine.RestorePiece{ID: "r", N: uint64(i), Data: string(p)})
	}
	return append(commands, finishCommand(snapshot))
}

func finishCommand(snapshot []byte) *machine.RestoreFinish {
	return &machine.RestoreFinish{
		ID: "r", Size: int64(len(snapshot)), Sum: xxhash.Sum64(snapshot), Now: restoreTime, TakenAt: backupTime,
	}
}

func restoreResult(t testing.TB, r any) machine.RestoreResult {
	t.Helper()
	out, ok := r.(machine.RestoreResult)
	if !ok {
		t.Fatalf("the result has the type %T", r)
	}
	return out
}

// runRestore applies the commands of a restore, each in its own entry, and checks the machine and a
// restored copy after each. It returns the last result.
func runRestore(t testing.TB, r *harness, commands []machine.Command) machine.RestoreResult {
	t.Helper()
	var last machine.RestoreResult
	for _, c := range commands {
		decoded, err := machine.DecodeCommand(machine.AppendCommand(nil, c))
		if err != nil {
			t.Fatal(err)
		}
		results, _ := r.apply(ms, decoded)
		last = restoreResult(t, results[0])
		r.check()
		restoreCopy(t, r.machine)
		if last.Code != machine.RestoreDone {
			break
		}
	}
	return last
}

// sampleMachines returns machines that together have everything that a machine can have.
func sampleMachines(t testing.TB) map[string]*machine.Machine {
	all := map[string]*machine.Machine{
		"requests": machineWithRequests(2), "lineages": machineWithLineages(), "latches": machineWithLatches(), "channels": machineWithChannels(), "conds": machineWithConds(),
	}
	for seed := range uint64(testenv.Size(3, 20)) {
		h := newHistory(t, rand.New(rand.NewPCG(seed, 7)).IntN, map[string]int{})
		h.onlyOldKinds = false
		h.run(120)
		all[fmt.Sprint("history ", seed)] = h.machine
	}
	return all
}

// describeAll formats all stored objects without indexes and revisions.
func describeAll(m *machine.Machine) string {
	var b strings.Builder
	var after core.Object
	for {
		results, _ := m.Apply(m.Index()+1, 0, []machine.Command{&machine.List{After: after, Max: 1000}})
		l := results[0].(machine.ObjectList)
		for _, s := range l.Objects {
			d := *m.Describe(s.On)
			d.Index, d.Revision = 0, 0
			fmt.Fprintf(&b, "%+v\n", d)
			if s.On.Kind == core.Map {
				read := m.Read(&machine.Read{On: s.On, Op: table.Op{Verb: table.Range}})
				fmt.Fprintf(&b, "\t%+v\n", read.Result)
			}
			after = s.On
		}
		if !l.More {
			return b.String()
		}
	}
}

// A restore leaves the same state as a clock that ran until all leases and lock-delays were over.
// Two machines agree on it.
func TestRestoreEndsSessionsAsExpiryDoes(t *testing.T) {
	for name, m := range sampleMachines(t) {
		t.Run(name, func(t *testing.T) {
			backup := writeSnapshot(t, m)
			first, second := newHarnessAt(t, m.Version()), newHarnessAt(t, m.Version())
			was := m.Counts()
			out := runRestore(t, first, restoreCommands(backup, 100))
			runRestore(t, second, restoreCommands(backup, 100))
			if out.Code != machine.RestoreDone || out.Sessions != was.Sessions || out.From != m.Cluster() {
				t.Fatalf("restored: %+v, the backup had %+v", out, was)
			}
			if first.machine.Hash() != second.machine.Hash() {
				t.Error("the two machines have different states")
			}
			if got := first.machine.Counts(); got != (machine.Counts{}) {
				t.Errorf("after the restore there are %+v", got)
			}
			for range 4 { // first sessions end, then their lock-delays, then the waits behind them
				m.Apply(m.Index()+1, 49*3600_000*ms, nil)
			}
			if got := m.Counts(); got != (machine.Counts{}) {
				t.Fatalf("after all leases have run out there are still %+v", got)
			}
			if diff := cmp.Diff(describeAll(m), describeAll(first.machine)); diff != "" {
				t.Errorf("expiry leaves (-), restore leaves (+):\n%s", diff)
			}
		})
	}
}

// Sessions can open only when the longest lease of the backup, and the lock-delay after it, must
// have run out. Later tokens are greater than all earlier ones.
func TestRestoreWaitsForOldLeases(t *testing.T) {
	old := newHarness(t)
	old.open(1, 500*ms)
	s := old.open(1, 8_000*ms)
	delayed := lockOp("x")
	delayed.Wait.LockDelay = 3_000 * ms
	held := old.frame(s, delayed)[0]
	r := newHarness(t)
	out := runRestore(t, r, restoreCommands(writeSnapshot(t, old.machine), 100))
	if out.Code != machine.RestoreDone || out.OpensIn != 11_000*ms || out.Token != core.Token(restoreTime)<<20 || out.Token <= held.Token {
		t.Fatalf("restored: %+v", out)
	}
	attach := &machine.Attach{Instance: 2, Epoch: 1, TTL: 500 * ms}
	open := &machine.Open{TTL: 500 * ms}
	again := &machine.Attach{Session: s, Instance: 1, Epoch: 2}
	results, events := r.apply(10_999*ms, attach, open, again)
	if e := events[0]; e.Refusal != machine.RefusedRestored || e.OpensIn != ms {
		t.Errorf("a session with a stream opens too early: %+v", e)
	}
	if got := results[1].(machine.OpenResult); got.Refusal != machine.RefusedRestored || got.OpensIn != ms {
		t.Errorf("a session without a session with a stream opens too early: %+v", got)
	}
	if e := events[1]; e.Refusal != machine.RefusedOver {
		t.Errorf("an old session can be used: %+v", e)
	}
	results, events = r.apply(ms, attach, open)
	if events[0].Type != machine.EventAttached || results[1].(machine.OpenResult).Refusal != 0 {
		t.Fatalf("sessions do not open after the wait: %+v, %+v", events[0], results[1])
	}
	if opened := events[0].Session; opened < s+1<<32 {
		t.Errorf("session id %v may have been used after the backup", opened)
	}
	if got := r.frame(events[0].Session, lockOp("x"))[0]; got.Code != core.Granted || got.Token != core.Token(restoreTime)<<20+1 {
		t.Errorf("the lock request is answered with %+v", got)
	}
	r.check()
	if r.machine.HasRestoreState() {
		t.Error("the state still contains the restore")
	}
}

// If a backup was taken during a lock-delay or during the wait after a restore, only the rest of
// that time has to pass.
func TestRestoreOfWaits(t *testing.T) {
	old := newHarness(t)
	s := old.open(1, 1_000*ms)
	delayed := lockOp("x")
	delayed.Wait.LockDelay = 60_000 * ms
	old.frame(s, delayed)
	old.apply(1_000 * ms) // its lock-delay begins
	old.apply(20_000 * ms)
	r := newHarness(t)
	if out := runRestore(t, r, restoreCommands(writeSnapshot(t, old.machine), 100)); out.OpensIn != 40_000*ms || out.Sessions != 0 {
		t.Fatalf("restored in a lock-delay: %+v", out)
	}
	r.apply(15_000 * ms)
	again := newHarness(t)
	if out := runRestore(t, again, restoreCommands(writeSnapshot(t, r.machine), 100)); out.OpensIn != 25_000*ms {
		t.Fatalf("restored in a wait: %+v", out)
	}
	empty := newHarness(t)
	if out := runRestore(t, empty, restoreCommands(writeSnapshot(t, newHarness(t).machine), 100)); out.Code != machine.RestoreDone || out.OpensIn != 0 {
		t.Fatalf("restored an empty backup: %+v", out)
	}
	empty.open(1, 500*ms)
}

// Tokens and revisions continue above those of the cluster and of the backup.
func TestRestoreNumbers(t *testing.T) {
	m := machineWithRequests(2)
	r := newHarness(t)
	r.apply(0, &machine.Bootstrap{Cluster: "c", Floor: machine.MaxTokenFloor})
	s := r.open(1, 500*ms)
	r.frame(s, machine.Op{Type: machine.OpLeave})
	out := runRestore(t, r, restoreCommands(writeSnapshot(t, m), 1<<16))
	if out.Code != machine.RestoreDone || out.Token != machine.MaxTokenFloor {
		t.Errorf("restored: %+v, the cluster's own floor should stay", out)
	}
	if out.Revision <= m.Revision()+1<<31 || r.machine.Revision() != out.Revision || r.machine.Cluster() != "c" {
		t.Errorf("the revision is %d, the result says %d, the cluster is %q", r.machine.Revision(), out.Revision, r.machine.Cluster())
	}
}

// Two clusters that were restored from one backup have no session id or revision in common.
// Otherwise a watch that moves from one to the other would confuse their changes.
func TestRestoreTwice(t *testing.T) {
	backup := writeSnapshot(t, machineWithRequests(2))
	var revisions []uint64
	var sessions []core.SessionID
	for later := range int64(2) {
		r := newHarness(t)
		commands := restoreCommands(backup, 1<<16)
		commands[len(commands)-1].(*machine.RestoreFinish).Now += later
		out := runRestore(t, r, commands)
		r.apply(out.OpensIn)
		revisions = append(revisions, out.Revision)
		sessions = append(sessions, r.open(1, 500*ms))
	}
	if revisions[1] < revisions[0]+1<<12 || sessions[1] < sessions[0]+1<<12 {
		t.Errorf("revisions continue at %d, session ids at %d", revisions, sessions)
	}
}

// A refused restore changes nothing, and is over.
func TestRestoreRefused(t *testing.T) {
	backup := writeSnapshot(t, machineWithRequests(2))
	all := restoreCommands(backup, 100)
	with := func(change func(*machine.RestoreFinish)) []machine.Command {
		f := finishCommand(backup)
		change(f)
		return append(slices.Clone(all[:len(all)-1]), f)
	}
	damaged := bytes.Clone(backup)
	damaged[len(damaged)/2] ^= 1
	for name, test := range map[string]struct {
		commands []machine.Command
		want     machine.RestoreCode
	}{
		"no name":         {[]machine.Command{&machine.RestoreBegin{}}, machine.RestoreInvalid},
		"long name":       {[]machine.Command{&machine.RestoreBegin{ID: strings.Repeat("r", 129)}}, machine.RestoreInvalid},
		"not begun":       {all[1:], machine.RestoreSuperseded},
		"finish alone":    {all[len(all)-1:], machine.RestoreSuperseded},
		"another":         {[]machine.Command{all[0], &machine.RestoreBegin{ID: "s"}, all[1]}, machine.RestoreSuperseded},
		"aborted":         {[]machine.Command{all[0], &machine.RestoreAbort{ID: "r"}, all[1]}, machine.RestoreSuperseded},
		"abort another":   {[]machine.Command{all[0], &machine.RestoreAbort{ID: "s"}}, machine.RestoreSuperseded},
		"a gap":           {append(slices.Clone(all[:2]), all[3:]...), machine.RestoreIncomplete},
		"no end":          {append(slices.Clone(all[:2]), all[len(all)-1]), machine.RestoreIncomplete},
		"empty piece":     {[]machine.Command{all[0], &machine.RestorePiece{ID: "r"}}, machine.RestoreInvalid},
		"long piece":      {[]machine.Command{all[0], &machine.RestorePiece{ID: "r", Data: strings.Repeat("x", machine.MaxPieceBytes+1)}}, machine.RestoreInvalid},
		"other sum":       {with(func(f *machine.RestoreFinish) { f.Sum++ }), machine.RestoreIncomplete},
		"no time":         {with(func(f *machine.RestoreFinish) { f.Now, f.TakenAt = 0, 0 }), machine.RestoreInvalid},
		"the year 3000":   {with(func(f *machine.RestoreFinish) { f.Now = 1 << 45 }), machine.RestoreInvalid},
		"clock behind":    {with(func(f *machine.RestoreFinish) { f.Now = backupTime - 1 }), machine.RestoreClockBehind},
		"damaged":         {restoreCommands(damaged, 100), machine.RestoreDamaged},
		"more behind it":  {restoreCommands(append(bytes.Clone(backup), 0), 100), machine.RestoreDamaged},
		"of no cluster":   {restoreCommands(writeSnapshot(t, machine.New()), 100), machine.RestoreDamaged},
		"no snapshot":     {restoreCommands([]byte("hello"), 100), machine.RestoreDamaged},
		"nothing at all":  {restoreCommands(nil, 100), machine.RestoreDamaged},
		"the same clock":  {with(func(f *machine.RestoreFinish) { f.Now = backupTime }), machine.RestoreDone},
		"a piece twice":   {slices.Insert(slices.Clone(all), 2, all[1]), machine.RestoreDone},
		"begun once more": {append([]machine.Command{all[0], all[1]}, all...), machine.RestoreDone},
	} {
		t.Run(name, func(t *testing.T) {
			r := newHarness(t)
			before := describeAll(r.machine)
			out := runRestore(t, r, test.commands)
			if out.Code != test.want {
				t.Fatalf("the last result is %+v, want %d", out, test.want)
			}
			if out.Code == machine.RestoreDone {
				return
			}
			if out.Replaced || describeAll(r.machine) != before {
				t.Errorf("a refused restore has changed the state: %+v", out)
			}
			if _, finish := test.commands[len(test.commands)-1].(*machine.RestoreFinish); finish && test.want != machine.RestoreSuperseded {
				if out := runRestore(t, r, all[1:2]); out.Code != machine.RestoreSuperseded && test.want != machine.RestoreIncomplete {
					t.Errorf("a failed restore continues: %+v", out)
				}
			}
			r.open(1, 500*ms)
		})
	}
}

// A cluster that is in use refuses a restore.
func TestRestoreIntoUse(t *testing.T) {
	all := restoreCommands(writeSnapshot(t, machineWithRequests(2)), 100)
	unready := &harness{tb: t, machine: machine.New(), last: map[core.SessionID]core.Seq{}}
	if out := runRestore(t, unready, all); out.Code != machine.RestoreUnready {
		t.Errorf("before Bootstrap: %+v", out)
	}
	r := newHarness(t)
	s := r.open(1, 10_000*ms)
	if out := runRestore(t, r, all); out.Code != machine.RestoreInUse || out.Sessions != 1 || out.On.Kind != 0 {
		t.Errorf("with a session: %+v", out)
	}
	r.frame(s, permitsOp("pool", 1, 3))
	if out := runRestore(t, r, all); out.Code != machine.RestoreInUse || out.On.Name != "pool" {
		t.Errorf("with a semaphore that is held: %+v", out)
	}
	r.frame(s, machine.Op{Type: machine.OpLeave})
	if out := runRestore(t, r, all); out.Code != machine.RestoreInUse || out.On.Name != "pool" || out.Sessions != 0 {
		t.Errorf("with a semaphore: %+v", out)
	}
}

// When a session opens, a restore that is under way ends.
func TestRestoreUnderWay(t *testing.T) {
	all := restoreCommands(writeSnapshot(t, machineWithRequests(2)), 100)
	for name, open := range map[string]machine.Command{
		"stream": &machine.Attach{Instance: 2, Epoch: 1, TTL: 500 * ms}, "unary": &machine.Open{TTL: 500 * ms},
	} {
		r := newHarness(t)
		runRestore(t, r, all[:3])
		r.apply(0, open)
		r.check()
		if r.machine.HasRestoreState() {
			t.Errorf("%s: the pieces are still there", name)
		}
		if out := runRestore(t, r, all[3:]); out.Code != machine.RestoreSuperseded {
			t.Errorf("%s: the restore continues: %+v", name, out)
		}
	}
}

// machineInRestore returns a machine during a restore, while sessions cannot open yet because of an
// earlier one.
func machineInRestore() *machine.Machine {
	m := machine.New()
	entry := func(commands ...machine.Command) { m.Apply(m.Index()+1, ms, commands) }
	entry(&machine.Bootstrap{Cluster: "c"}, &machine.Attach{Instance: 1, Epoch: 1, TTL: 10_000 * ms})
	var b bytes.Buffer
	if _, err := m.Snapshot().WriteTo(&b); err != nil {
		panic(err)
	}
	m = machine.New()
	entry(&machine.Bootstrap{Cluster: "d"})
	entry(restoreCommands(b.Bytes(), 50)...)
	entry(&machine.RestoreBegin{ID: "s"}, &machine.RestorePiece{ID: "s", Data: "first"}, &machine.RestorePiece{ID: "s", N: 1, Data: "second"})
	return m
}

// A snapshot contains a restore that is under way, and damage to it is found.
func TestGoldenStaged(t *testing.T) {
	_, text := checkGoldenFile(t, "snapshot-4-staged", machineInRestore())
	checkDamageIsFound(t, text)
}

func restoreSampleCommands() []machine.Command {
	return []machine.Command{
		&machine.RestoreBegin{ID: "r-1"},
		&machine.RestorePiece{ID: "r-1", N: 300, Data: "some\x00bytes"},
		&machine.RestoreFinish{ID: "r-1", Size: 310, Sum: 1<<64 - 1, Now: restoreTime, TakenAt: backupTime},
		&machine.RestoreAbort{ID: "r-1"},
		&machine.SkipRestoreWait{},
	}
}

// An operator can end the wait after a restore. The second time there is nothing left to skip.
func TestSkipRestoreWait(t *testing.T) {
	old := newHarness(t)
	old.open(1, machine.MaxTTL)
	r := newHarness(t)
	if out := runRestore(t, r, restoreCommands(writeSnapshot(t, old.machine), 100)); out.OpensIn != machine.MaxTTL {
		t.Fatalf("restored: %+v", out)
	}
	if at := r.machine.OpensAt(); int64(at-r.machine.Clock()) != machine.MaxTTL {
		t.Errorf("sessions open at %d", at)
	}
	if out := runRestore(t, r, []machine.Command{&machine.SkipRestoreWait{}}); out.OpensIn != machine.MaxTTL-ms || out.Replaced {
		t.Errorf("skipped: %+v", out)
	}
	if out := runRestore(t, r, []machine.Command{&machine.SkipRestoreWait{}}); out.OpensIn != 0 {
		t.Errorf("skipped again: %+v", out)
	}
	if at := r.machine.OpensAt(); at != 0 {
		t.Errorf("sessions open at %d", at)
	}
	r.open(2, 500*ms)
}

// Skipping the wait needs a cluster, and does not disturb a restore that is under way.
func TestSkipRestoreWaitElsewhere(t *testing.T) {
	unready := &harness{tb: t, machine: machine.New()}
	if out := runRestore(t, unready, []machine.Command{&machine.SkipRestoreWait{}}); out.Code != machine.RestoreUnready {
		t.Errorf("before Bootstrap: %+v", out)
	}
	r := newHarness(t)
	all := restoreCommands(writeSnapshot(t, machineWithRequests(2)), 100)
	runRestore(t, r, all[:2])
	if out := runRestore(t, r, append([]machine.Command{&machine.SkipRestoreWait{}}, all[2:]...)); out.Code != machine.RestoreDone || !out.Replaced {
		t.Errorf("the restore continues with %+v", out)
	}
}

// A second restore does not shorten the wait for the leases of the first one.
func TestSecondRestoreKeepsWait(t *testing.T) {
	long, short := newHarness(t), newHarness(t)
	long.open(1, 60_000*ms)
	short.open(1, 1_000*ms)
	r := newHarness(t)
	runRestore(t, r, restoreCommands(writeSnapshot(t, long.machine), 100))
	before := r.machine.OpensAt()
	runRestore(t, r, restoreCommands(writeSnapshot(t, short.machine), 100))
	if after := r.machine.OpensAt(); after != before {
		t.Errorf("sessions open at %d, before the second restore it was %d", after, before)
	}
}
