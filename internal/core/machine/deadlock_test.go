package machine_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/testenv/model"
)

// withLineage returns a wait that names the holds of some calls of a session.
func withLineage(op machine.Op, s core.SessionID, holds ...core.Seq) machine.Op {
	l := &waitqueue.Lineage{Site: "main.go:20"}
	for _, seq := range holds {
		l.Holds = append(l.Holds, waitqueue.NamedHold{ID: core.ID{Session: s, Seq: seq}, Site: "main.go:10"})
	}
	op.Wait.Lineage = l
	return op
}

// A long cycle with long texts is found, and its description stays below the size of a message.
func TestLongCycle(t *testing.T) {
	const n = 200
	r := newHarness(t)
	_, events := r.apply(0, &machine.Attach{Instance: 1, Epoch: 1, TTL: minute, Metadata: strings.Repeat("w", core.MaxMetadata)})
	s := events[0].Session
	long := func(i int) string { return fmt.Sprintf("%0256d", i) }
	for i := range n {
		all := machine.Op{Type: machine.OpWait, Wait: machine.Wait{Commit: core.CommitAll}}
		for j := range 20 { // the lock that another wait wants comes last
			all.Wait.Arms = append(all.Wait.Arms, lockOp(long((20-j)*10*n + i)).Wait.Arms[0])
		}
		for j := range 10 {
			all.Wait.Arms[j], all.Wait.Arms[19-j] = all.Wait.Arms[19-j], all.Wait.Arms[j]
		}
		if r.code(s, all) != core.Granted {
			t.Fatal("the objects are not free")
		}
	}
	for i := range n {
		op := withLineage(lockOp(long(200*n+(i+1)%n)), s, core.Seq(i+1))
		op.Wait.Note = strings.Repeat("n", core.MaxNote)
		op.Wait.Lineage.Site = strings.Repeat("a", waitqueue.MaxSite)
		op.Wait.Lineage.Holds[0].Site = strings.Repeat("b", waitqueue.MaxSite)
		events = r.frame(s, op)
		if len(events) > 0 && i < n-1 {
			t.Fatalf("wait %d ends: %+v", i, events)
		}
	}
	cycle := events[0].Cycle
	if events[0].Code != core.Deadlock || len(cycle) != 32 || model.CycleLength(cycle) != n || cycle[30].Skipped != n-32 {
		t.Fatalf("code %d, a cycle of %d waits, %d of them described", events[0].Code, model.CycleLength(cycle), len(cycle))
	}
	if cycle[0].ID.Seq != 2*n || cycle[1].ID.Seq != n+1 || cycle[31].ID.Seq != 2*n-1 {
		t.Errorf("the cycle goes from %v to %v, and ends with %v", cycle[0].ID, cycle[1].ID, cycle[31].ID)
	}
	size := 0
	for i, c := range cycle {
		before := cycle[(i+31)%32]
		if len(c.Holds) != 8 || c.Holds[0].On != before.Wants.On && i != 31 || c.Holds[0].Site == "" {
			t.Errorf("wait %d of the cycle: %d objects are described, the first is %v", i, len(c.Holds), c.Holds[0])
		}
		size += len(c.Metadata) + len(c.Note) + len(c.Wants.On.Name) + len(c.Wants.Site)
		for _, h := range c.Holds {
			size += len(h.On.Name) + len(h.Site)
		}
	}
	if size > 1<<19 {
		t.Errorf("the description has %d bytes", size)
	}
	r.check()
}

// A wait at the end of a long queue is searched, and the shortest cycle is reported.
func TestLongQueue(t *testing.T) {
	r := newHarness(t)
	s := r.open(2, minute)
	r.frame(s, lockOp("x"), lockOp("y"))
	for range 1_000 {
		r.frame(s+1, lockOp("x"))
	}
	r.frame(s, withLineage(lockOp("z"), s, 1, 2))      // granted
	r.frame(s+1, withLineage(lockOp("y"), s+1, 1_500)) // this hold does not exist
	events := r.frame(s, withLineage(lockOp("x"), s, 2))
	if len(events) != 0 {
		t.Fatalf("a wait that blocks no other ends: %+v", events)
	}
	if events = r.frame(s, withLineage(lockOp("x"), s, 1)); len(events) != 1 || len(events[0].Cycle) != 1 {
		t.Fatalf("a wait behind a thousand others for its own lock: %+v", events)
	}
	if n := r.machine.Unsearched(); n != 0 {
		t.Errorf("%d waits were not searched", n)
	}
}

// If a search is too large in both directions, the call waits and is counted. Snapshots do not
// contain the count.
func TestUnsearched(t *testing.T) {
	r := newHarness(t)
	s := r.open(3, minute)
	read := lockOp("x")
	read.Wait.Arms[0].Shared = true
	for range 4_200 {
		r.frame(s, read)
	}
	r.frame(s+1, lockOp("y"), permitsOp("s", 1, 2))
	for range 4_200 {
		r.frame(s+2, lockOp("y"))
	}
	for seq := range core.Seq(4_200) { // otherwise the search would see at once that the readers can go on
		r.frame(s, withLineage(recvAny("jobs"), s, seq+1))
	}
	if events := r.frame(s+1, withLineage(lockOp("x"), s+1, 1, 2)); len(events) != 0 {
		t.Fatalf("the wait ends: %+v", events)
	}
	if n := r.machine.Unsearched(); n != 1 {
		t.Errorf("%d waits were not searched, should be 1", n)
	}
	for range 2_200 {
		r.frame(s+2, permitsOp("s", 1, 2))
	}
	r.frame(s+1, machine.Op{Type: machine.OpResize, On: core.Object{Kind: core.Semaphore, Name: "s"}, N: 1})
	if n := r.machine.Unsearched(); n != 2 {
		t.Errorf("%d waits were not searched, should be 2", n)
	}
	r.check()
	if again := restoreCopy(t, r.machine); again.Unsearched() != 0 {
		t.Error("the count is part of the snapshot")
	}
}

// When all waits name MaxNamedHolds holds, no further wait with a lineage is accepted. Other waits are.
func TestMaxNamed(t *testing.T) {
	if testing.Short() {
		t.Skip("adds MaxNamedHolds named holds")
	}
	r := newHarness(t)
	s := r.open(2, minute)
	op := withLineage(lockOp("x"), s)
	op.Wait.Lineage.Site = ""
	for n := range core.MaxLineage {
		r.frame(s, lockOp(fmt.Sprint("own ", n)))
		op.Wait.Lineage.Holds = append(op.Wait.Lineage.Holds, waitqueue.NamedHold{ID: core.ID{Session: s, Seq: core.Seq(n + 1)}})
	}
	r.frame(s+1, lockOp("x"))
	for range quota.CountShare / core.MaxLineage {
		if events := r.frame(s, op); len(events) != 0 {
			t.Fatalf("a wait is refused: %+v", events)
		}
	}
	if events := r.frame(s, op); len(events) != 1 || events[0].Code != core.Limit || events[0].Value != quota.CountShare {
		t.Fatalf("the call beyond the limit: %+v", events)
	}
	op.Wait.Try = true
	if code := r.code(s, op); code != core.Busy {
		t.Errorf("a try: code %d", code)
	}
	if events := r.frame(s, lockOp("x")); len(events) != 0 {
		t.Errorf("a wait without a lineage: %+v", events)
	}
	r.frame(s, endOp(core.MaxLineage+1))
	if events := r.frame(s, withLineage(lockOp("x"), s, 1)); len(events) != 0 {
		t.Errorf("after another wait has ended: %+v", events)
	}
}

// Holds do not keep the lineage of their waits.
func TestHoldsKeepNoLineage(t *testing.T) {
	size := func(named bool) int {
		r := newHarness(t)
		s := r.open(2, minute)
		r.frame(s, lockOp("x"), lockOp("y"))
		for _, name := range []string{"x", "z"} { // the first one has to wait, the second one does not
			op := lockOp(name)
			if named {
				op = withLineage(op, s, 2)
			}
			r.frame(s+1, op)
		}
		r.frame(s, endOp(1))
		return len(writeSnapshot(t, r.machine))
	}
	if with, without := size(true), size(false); with != without {
		t.Errorf("the snapshot has %d bytes, but %d without lineages", with, without)
	}
}

// machineWithLineages returns a machine with waits that name holds.
func machineWithLineages() *machine.Machine {
	m := machineWithLocks()
	both := withLineage(lockOp("x"), 5, 1, 4)
	both.Wait.Arms[0].On.Name = "delayed"
	both.Seq, both.Wait.Trace = 6, "trace"
	site := withLineage(lockOp("delayed"), 5)
	site.Seq, site.Wait.Note = 7, "note"
	m.Apply(m.Index()+1, ms, []machine.Command{&machine.Frame{Session: 5, Epoch: 3, Ops: []machine.Op{both, site}}})
	return m
}

// An old snapshot with lineages can be read, and damage to it is found.
func TestGoldenLineages(t *testing.T) {
	m := machineWithLineages()
	if m.Counts().Waiters != machineWithLocks().Counts().Waiters+2 {
		t.Fatal("the calls with a lineage do not wait")
	}
	_, text := checkGoldenFile(t, "snapshot-3-lineages", m)
	body := text[:len(text)-8]
	for i := 0; i < len(body); i += damageStep() {
		for bit := range 8 {
			bad := bytes.Clone(body)
			bad[i] ^= 1 << bit
			if _, err := machine.Restore(bytes.NewReader(withChecksum(bad))); err == nil {
				t.Errorf("a snapshot with bit %d of byte %d flipped was restored", bit, i)
			}
		}
	}
}

// This measures a wait with a lineage that begins and is cancelled, behind many others: if no call
// waits for what it keeps, if some do, so that it is searched, and if it is refused.
func BenchmarkLineage(b *testing.B) {
	for name, c := range map[string]struct {
		ahead   int
		blocked bool
		self    bool
		named   bool
	}{
		"none":            {ahead: 100},
		"nobody waits":    {ahead: 100, named: true},
		"searched":        {ahead: 100, named: true, blocked: true},
		"refused":         {ahead: 100, named: true, self: true},
		"searched, 10000": {ahead: 10_000, named: true, blocked: true},
	} {
		b.Run(name, func(b *testing.B) {
			r := newHarness(b)
			s := r.open(2, minute)
			r.frame(s, lockOp("outer"), lockOp("inner"))
			if c.blocked {
				r.frame(s+1, lockOp("outer"))
			}
			for range c.ahead {
				r.frame(s+1, lockOp("inner"))
			}
			op := lockOp("inner")
			switch {
			case c.self:
				op = withLineage(op, s, 2)
			case c.named:
				op = withLineage(op, s, 1)
			}
			for b.Loop() {
				r.frame(s, op)
				r.frame(s, endOp(r.last[s]))
			}
			if r.machine.Unsearched() != 0 {
				b.Errorf("%d waits were not searched", r.machine.Unsearched())
			}
		})
	}
}
