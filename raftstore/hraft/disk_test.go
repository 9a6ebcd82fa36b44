package hraft_test

import (
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/ports"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/enginetest"
	"coordd.dev/raftstore/hraft"
)

func TestConformanceOnDisk(t *testing.T) {
	testenv.System(t)
	enginetest.Suite{New: newDiskCluster, Uncut: true}.Run(t)
}

// LastIndex returns the end of the log, or of the newest snapshot if that is later.
func TestDiskLastIndex(t *testing.T) {
	d, err := hraft.OpenDisk(filepath.Join(t.TempDir(), "raft"), nil)
	if err != nil {
		t.Fatal(err)
	}
	ends := func(want uint64) {
		t.Helper()
		if got, err := d.LastIndex(); err != nil || got != want {
			t.Errorf("LastIndex returned %d, %v, want %d", got, err, want)
		}
	}
	snapshot := func(at uint64) {
		t.Helper()
		_, transport := raft.NewInmemTransport("")
		sink, err := d.SnapshotStore.Create(raft.SnapshotVersionMax, at, 1, raft.Configuration{}, 1, transport)
		if err == nil {
			err = sink.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	ends(0)
	if err := d.LogStore.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}, {Index: 3, Term: 1}}); err != nil {
		t.Fatal(err)
	}
	ends(3)
	snapshot(2)
	ends(3)
	snapshot(9)
	ends(9)
	if err := d.Close(); err != nil {
		t.Error(err)
	}
}

// A diskCluster is a cluster on loopback connections and real files. It cannot be partitioned.
type diskCluster struct {
	t         testing.TB
	dir       string
	timeout   time.Duration       // of heartbeats and elections; 0 for the default
	tune      func(*hraft.Config) // may be nil
	addresses []string
	engines   []*hraft.Engine
	disks     []*hraft.Disk
}

func newDiskCluster(t *testing.T, n int) enginetest.Cluster { return newDisks(t, n) }

func newDisks(t testing.TB, n int) *diskCluster {
	block, err := ports.Reserve(n)
	if err != nil {
		t.Fatal(err)
	}
	c := &diskCluster{
		t:         t,
		dir:       t.TempDir(),
		addresses: block.Addresses(),
		engines:   make([]*hraft.Engine, n),
		disks:     make([]*hraft.Disk, n),
	}
	t.Cleanup(func() {
		if err := block.Close(); err != nil {
			t.Error(err)
		}
		for _, d := range c.disks {
			if d != nil {
				if err := d.Close(); err != nil {
					t.Errorf("close disk: %v", err)
				}
			}
		}
	})
	return c
}

// A tcpLayer is a stream layer on plain TCP.
type tcpLayer struct{ net.Listener }

func (tcpLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", string(to), timeout)
}

func (c *diskCluster) Start(i int, m raftstore.Machine) (raftstore.Engine, error) {
	var err error
	if c.disks[i] != nil { // only the engine was closed, with Close instead of Kill
		if err := c.disks[i].Close(); err != nil {
			return nil, err
		}
	}
	if c.disks[i], err = hraft.OpenDisk(filepath.Join(c.dir, host(i)), testLogger(i)); err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", c.addresses[i])
	if err != nil {
		return nil, err
	}
	cfg := hraft.Config{
		LocalID:          host(i),
		Machine:          m,
		Stream:           tcpLayer{l},
		LogStore:         c.disks[i].LogStore,
		StableStore:      c.disks[i].StableStore,
		SnapshotStore:    c.disks[i].SnapshotStore,
		Bootstrap:        members(len(c.disks), func(i int) string { return c.addresses[i] }),
		Logger:           testLogger(i),
		TrailingEntries:  8,
		HeartbeatTimeout: c.timeout,
		ElectionTimeout:  c.timeout,
		LeaseTimeout:     c.timeout,
		StallLimit:       time.Minute, // other tests use the same disk
	}
	if c.tune != nil {
		c.tune(&cfg)
	}
	c.engines[i], err = hraft.Open(cfg)
	return c.engines[i], err
}

func (c *diskCluster) Kill(i int) {
	if err := c.engines[i].Close(); err != nil {
		c.t.Errorf("close engine: %v", err)
	}
	if err := c.disks[i].Close(); err != nil {
		c.t.Errorf("close disk: %v", err)
	}
	c.disks[i] = nil
}

func (c *diskCluster) Partition(...[]int) { c.t.Fatal("loopback connections cannot be partitioned") }

func (c *diskCluster) Heal() {}
