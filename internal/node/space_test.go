package node

import "testing"

// The largest state that the guard admits fits on the disk, together with the log.
func TestDiskLimitFits(t *testing.T) {
	for budget := int64(256 << 20); budget < 1<<40; budget += budget / 50 {
		l, snapshots := DiskLimit(budget), int64(3)
		if budget < 512<<20 {
			snapshots = 2
		}
		state := l.Bytes + 3*l.Reserve + 4<<20
		if peak := snapshots*state + SnapshotBytes(budget)*3/2 + 128<<20; peak > budget {
			t.Errorf("a budget of %d MiB admits %d MiB, which takes %d MiB", budget>>20, state>>20, peak>>20)
		}
	}
}

// A node's limit and log size depend on its current budget, not on the budget at startup.
func TestRaftSpaceFollowsTheBudget(t *testing.T) {
	s := newRaftSpace("", nil)
	if got := s.snapshotBytes(); got != 128<<20 {
		t.Errorf("with an unknown budget, a snapshot is due after %d bytes", got)
	}
	for _, step := range []struct{ budget, limit, log int64 }{ // MiB
		{4096, 928, 128},
		{352, 928, 128}, // one low reading is ignored
		{352, 45, 22},
		{4096, 928, 128},
	} {
		s.measure = func() (int64, bool) { return step.budget << 20, true }
		if limit, log := s.limits()[0].Bytes>>20, s.snapshotBytes()>>20; limit != step.limit || log != step.log {
			t.Errorf("%+v: the limit is %d MiB, and a snapshot is due after %d MiB", step, limit, log)
		}
	}
}
