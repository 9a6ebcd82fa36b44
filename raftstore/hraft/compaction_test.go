package hraft_test

import (
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// A sizedMachine has snapshots of a fixed size.
type sizedMachine struct {
	noopMachine
	size                   int
	applyTime, restoreTime time.Duration
	last                   atomic.Uint64 // index of the last applied entry
	snapshots, restores    atomic.Int64
}

func (m *sizedMachine) Apply(index uint64, e raftstore.Entry) ([]any, error) {
	time.Sleep(m.applyTime)
	m.last.Store(index)
	return m.noopMachine.Apply(index, e)
}

func (m *sizedMachine) Snapshot() raftstore.Snapshot { return m }

func (m *sizedMachine) Persist(w io.Writer) (err error) {
	defer m.snapshots.Add(1)
	block := make([]byte, 1<<10)
	for n := 0; n < m.size && err == nil; n += len(block) {
		_, err = w.Write(block)
	}
	return err
}

func (m *sizedMachine) Restore(r io.Reader) error {
	m.restores.Add(1)
	time.Sleep(m.restoreTime)
	_, err := io.Copy(io.Discard, r)
	return err
}

// appendBytes appends an entry with a command of the given size, and returns its index.
func appendBytes(t testing.TB, leader *hraft.Engine, size int) uint64 {
	t.Helper()
	entry := raftstore.Entry{Term: awaitState(leader, isLeader).Term, Commands: [][]byte{make([]byte, size)}}
	index, _, err := leader.Append(t.Context(), raftstore.AppendEntry(nil, entry))
	if err != nil {
		t.Fatal(err)
	}
	return index
}

func takeSnapshot(t testing.TB, e *hraft.Engine) {
	t.Helper()
	if err := e.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func ampleSpace() int64 { return 1 << 40 }
func noSpace() int64    { return 0 }

// runEngine is like runNode, but appends no entries of its own.
func runEngine(t *testing.T, cfg hraft.Config, do func(*hraft.Engine)) {
	t.Helper()
	e, err := hraft.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer closeAll(t, []*hraft.Engine{e})
	do(e)
}

// The limits for retained entries also apply to entries from before a restart.
func TestTrailingBytes(t *testing.T) {
	for _, test := range []struct {
		bytes         int64
		entries, want uint64
	}{{55_000, 0, 6}, {55_000, 3, 3}, {1, 0, 1}} { // one of the six is raft's empty first entry of a term
		synctest.Test(t, func(t *testing.T) {
			disk := new(hrafttest.Disk)
			runEngine(t, singleNode(t, disk), func(e *hraft.Engine) {
				for range 20 {
					appendBytes(t, e, 10_000)
				}
			})
			cfg := singleNode(t, disk)
			cfg.Machine, cfg.TrailingBytes, cfg.TrailingEntries = new(sizedMachine), test.bytes, test.entries
			runEngine(t, cfg, func(e *hraft.Engine) {
				appendBytes(t, e, 10_000)
				takeSnapshot(t, e)
				if s := e.Stats(); s.Last-s.First+1 != test.want {
					t.Errorf("%+v: the log has entries %d to %d", test, s.First, s.Last)
				}
			})
		})
	}
}

// If there is space, the log grows to the size of the snapshot, even across restarts.
func TestSnapshotIsPostponed(t *testing.T) {
	for name, test := range map[string]struct {
		free func() int64
		want int64
	}{"ample": {ampleSpace, 3}, "tight": {noSpace, 12}, "unknown": {nil, 12}} {
		synctest.Test(t, func(t *testing.T) {
			disk, m := new(hrafttest.Disk), &sizedMachine{size: 100 << 10}
			for range 3 {
				cfg := singleNode(t, disk)
				cfg.Machine, cfg.SnapshotBytes, cfg.Free = m, 20<<10, test.free
				runEngine(t, cfg, func(e *hraft.Engine) {
					for range 8 {
						appendBytes(t, e, 10<<10)
						time.Sleep(time.Millisecond)
					}
				})
			}
			if got := m.snapshots.Load(); got != test.want {
				t.Errorf("%s: %d snapshots, want %d", name, got, test.want)
			}
		})
	}
}

// The log follows MaxSnapshotBytes in both directions while the node runs.
func TestLogFollowsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limit atomic.Int64
		limit.Store(1 << 30)
		cfg := singleNode(t, new(hrafttest.Disk))
		cfg.Machine, cfg.TrailingEntries, cfg.MaxSnapshotBytes = new(sizedMachine), 0, limit.Load
		runEngine(t, cfg, func(e *hraft.Engine) {
			for _, step := range []struct {
				limit int64
				small bool
			}{{1 << 30, false}, {40 << 10, true}, {1 << 30, false}} {
				limit.Store(step.limit)
				for range 20 {
					appendBytes(t, e, 10<<10)
					time.Sleep(time.Millisecond)
				}
				if s := e.Stats(); (s.Last-s.First < 6) != step.small {
					t.Errorf("%+v: the log has entries %d to %d", step, s.First, s.Last)
				}
			}
		})
	})
}

// While a follower installs a snapshot, the leader writes three times SnapshotBytes. One install suffices.
// A follower that takes much longer does not keep the leader from compacting its log.
func TestInstallUnderContinuousWrites(t *testing.T) {
	for install, catchesUp := range map[time.Duration]bool{600 * time.Millisecond: true, 2500 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			c := newMemCluster(t, 3).(*memCluster)
			c.tune = func(_ int, cfg *hraft.Config) { cfg.SnapshotBytes, cfg.TrailingBytes, cfg.Free = 20<<10, 1, ampleSpace }
			n := startAll(t, c)
			defer closeAll(t, c.engines)
			leader, late, m := c.engines[n], (n+1)%3, &sizedMachine{restoreTime: install}
			write := func(entries int) (last uint64) {
				for range entries {
					last = appendBytes(t, leader, 2<<10)
					time.Sleep(20 * time.Millisecond)
				}
				return last
			}
			c.Kill(late)
			write(10)
			if _, err := c.Start(late, m); err != nil {
				t.Fatal(err)
			}
			last := write(70)
			if catchesUp && (m.restores.Load() != 1 || m.last.Load() < last-1) {
				t.Errorf("after %d installs, the follower has applied entry %d of %d", m.restores.Load(), m.last.Load(), last)
			}
			if first := leader.Stats().First; last-first > 41 {
				t.Errorf("the leader's log has entries %d to %d", first, last)
			}
		})
	}
}

// A meteredDisk records its largest write to the log.
type meteredDisk struct {
	*hrafttest.Stores
	largest atomic.Int64
}

func (d *meteredDisk) StoreLogs(logs []*raft.Log) error {
	var size int64
	for _, l := range logs {
		size += int64(len(l.Data))
	}
	d.largest.Store(max(d.largest.Load(), size))
	return d.Stores.StoreLogs(logs)
}

// A follower receives large entries about 1 MiB at a time, and applies them from its disk.
func TestCatchUpInSmallRequests(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, n int, _ raftstore.State) {
		const size = 50 << 10
		late, disk, m := (n+1)%3, new(meteredDisk), new(sizedMachine)
		c.Kill(late)
		var last uint64
		for range 70 {
			last = appendBytes(t, c.engines[n], size)
		}
		c.tune = func(_ int, cfg *hraft.Config) {
			disk.Stores = cfg.LogStore.(*hrafttest.Stores)
			cfg.LogStore, cfg.CacheBytes = disk, 1
		}
		if _, err := c.Start(late, m); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if m.last.Load() != last || disk.largest.Load() > 1<<20+size {
			t.Errorf("applied entry %d of %d; the largest request had %d bytes", m.last.Load(), last, disk.largest.Load())
		}
	})
}
