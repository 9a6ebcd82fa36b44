package hraft_test

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// A smallDisk has a fixed amount of room for each write.
type smallDisk struct {
	*hrafttest.Stores
	room   atomic.Int64
	checks atomic.Int64 // calls of MakeRoom
	sent   atomic.Int64 // snapshots that this node has opened
}

func (d *smallDisk) MakeRoom(size int64) int64 {
	d.checks.Add(1)
	return max(0, size+1-d.room.Load())
}

func (d *smallDisk) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	d.sent.Add(1)
	return d.Stores.Open(id)
}

// startOnSmallDisks starts a cluster whose disks have ample room, and returns the index of its leader.
func startOnSmallDisks(t *testing.T, nodes int) (c *memCluster, disks []*smallDisk, machines []*sizedMachine, leader int) {
	t.Helper()
	c = newMemCluster(t, nodes).(*memCluster)
	c.tune = func(_ int, cfg *hraft.Config) {
		d := &smallDisk{Stores: cfg.LogStore.(*hrafttest.Stores)}
		d.room.Store(1 << 30)
		cfg.LogStore, cfg.SnapshotStore, cfg.TrailingEntries, disks = d, d, 1, append(disks, d)
	}
	for i := range nodes {
		machines = append(machines, &sizedMachine{size: 1 << 20})
		_, err := c.Start(i, machines[i])
		testenv.Must(t, err)
	}
	t.Cleanup(func() { closeAll(t, c.engines) })
	leader = awaitLeader(c.engines)
	time.Sleep(time.Second)
	return c, disks, machines, leader
}

func wantFull(t *testing.T, e *hraft.Engine, text string) {
	t.Helper()
	state, _ := e.State()
	if err := e.Trouble(); !errors.Is(err, hraft.ErrDiskFull) || !strings.Contains(err.Error(), text) || state.CaughtUp || e.Err() != nil {
		t.Errorf("the node reports %v, has state %+v, and has failed with %v", err, state, e.Err())
	}
}

func wantRecovered(t *testing.T, e *hraft.Engine, m *sizedMachine, last uint64) {
	t.Helper()
	if state, _ := e.State(); e.Trouble() != nil || !state.CaughtUp || m.last.Load() != last {
		t.Errorf("the node reports %v, has state %+v, and has applied entry %d of %d", e.Trouble(), state, m.last.Load(), last)
	}
}

func TestFullFollowerWaitsForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks, machines, n := startOnSmallDisks(t, 3)
		leader, full := c.engines[n], (n+1)%3
		term := awaitState(leader, isLeader).Term
		disks[full].room.Store(4 << 10)
		last := appendBytes(t, leader, 1<<10)
		time.Sleep(time.Second)
		wantRecovered(t, c.engines[full], machines[full], last) // what fits is stored

		disks[full].checks.Store(0)
		last = appendBytes(t, leader, 8<<10)
		time.Sleep(5 * time.Minute)
		wantFull(t, c.engines[full], "cannot store new log entries: free up at least 1 MiB")
		if attempts := disks[full].checks.Load(); attempts > 50 {
			t.Errorf("the leader has sent the entry %d times", attempts)
		}

		disks[full].room.Store(1 << 30)
		time.Sleep(15 * time.Second)
		wantRecovered(t, c.engines[full], machines[full], last)
		if state, _ := leader.State(); state.Term != term {
			t.Errorf("the term has changed from %d to %d", term, state.Term)
		}
	})
}

func TestSnapshotThatDoesNotFit(t *testing.T) {
	for name, relieve := range map[string]func(*smallDisk, *sizedMachine) time.Duration{
		"space is freed":    func(d *smallDisk, _ *sizedMachine) time.Duration { d.room.Store(1 << 30); return 15 * time.Second },
		"the state shrinks": func(_ *smallDisk, m *sizedMachine) time.Duration { m.size = 1 << 10; return 90 * time.Second },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, disks, machines, n := startOnSmallDisks(t, 3)
				leader, full := c.engines[n], (n+1)%3
				disks[full].room.Store(4 << 10)
				for range 3 {
					appendBytes(t, leader, 8<<10)
				}
				takeSnapshot(t, leader)
				time.Sleep(5 * time.Minute)
				wantFull(t, c.engines[full], "cannot store the leader's snapshot")
				if sent := disks[n].sent.Load(); sent > 5 {
					t.Errorf("the leader has sent %d snapshots in five minutes", sent)
				}

				delay := relieve(disks[full], machines[n])
				appendBytes(t, leader, 1)
				takeSnapshot(t, leader)
				last := appendBytes(t, leader, 1)
				time.Sleep(delay)
				wantRecovered(t, c.engines[full], machines[full], last)
			})
		})
	}
}

func TestFullLeaderHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks, _, full := startOnSmallDisks(t, 3)
		appendBytes(t, c.engines[full], 100<<10)
		time.Sleep(time.Second)
		if awaitLeader(c.engines) != full {
			t.Fatal("a leader with room has handed over")
		}
		disks[full].room.Store(0)
		appendBytes(t, c.engines[full], 100<<10)
		time.Sleep(time.Second)
		next := awaitLeader(c.engines)
		if next == full {
			t.Fatal("the leader has not handed over")
		}
		appendBytes(t, c.engines[next], 100<<10)
		wantFull(t, c.engines[full], "new log entries")

		// The full node cannot win an election, but its vote elects the remaining node.
		c.Kill(next)
		time.Sleep(time.Minute)
		if state, _ := c.engines[full].State(); state.LeaderID != host(3-full-next) {
			t.Errorf("the leader is %q", state.LeaderID)
		}
	})
}

func TestOnlyNodeUsesAllOfItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks, machines, _ := startOnSmallDisks(t, 1)
		disks[0].room.Store(0)
		for range 3 {
			last := appendBytes(t, c.engines[0], 100<<10)
			time.Sleep(10 * time.Second)
			wantRecovered(t, c.engines[0], machines[0], last)
		}
	})
}
