package etcdlog_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/enginetest"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

// All tests of the suite run at once on one etcd, each cluster with a prefix of its own.
func TestConformance(t *testing.T) {
	server := startEtcd(t)
	enginetest.Suite{
		New:      func(t *testing.T, n int) enginetest.Cluster { return newCluster(t, server, n) },
		Parallel: true,
	}.Run(t)
}

// A cluster is a number of nodes. Each reaches etcd over a link of its own, on which some requests and
// responses are lost, and some requests arrive twice.
type cluster struct {
	t       *testing.T
	server  *etcdtest.Server
	prefix  string
	links   []*etcdtest.Link
	clients []*clientv3.Client
	engines []*etcdlog.Engine
	late    []func() // they wait for transactions that arrive late
	heals   int
}

func newCluster(t *testing.T, server *etcdtest.Server, n int) *cluster {
	c := &cluster{
		t: t, server: server, prefix: "/" + t.Name() + "/",
		clients: make([]*clientv3.Client, n), engines: make([]*etcdlog.Engine, n),
	}
	t.Cleanup(func() { // runs after the cleanup of the suite, which closes the engines
		for _, wait := range c.late {
			wait()
		}
	})
	for range n {
		c.links = append(c.links, etcdtest.NewLink())
	}
	if _, err := etcdlog.Found(t.Context(), server.Client(etcdtest.NewLink()), c.prefix, t.Name()); err != nil {
		t.Fatal(err)
	}
	return c
}

// leaseOf returns the TTL for a test of the suite. Most tests kill the leader or cut it off, and wait for the end
// of its lease. The others need one leader for a long time, so a stall must not end its lease.
func leaseOf(t *testing.T) time.Duration {
	switch path.Base(t.Name()) {
	case "TotalOrder", "SubmitOrder", "Members", "Changes", "OtherTerm", "Transfer", "Confirm", "ConfirmAlone":
		return longTTL
	}
	return 2 * time.Second
}

func (c *cluster) Start(i int, m raftstore.Machine) (raftstore.Engine, error) {
	c.clients[i] = c.server.Client(c.links[i])
	c.late = append(c.late, etcdtest.Lossy(c.clients[i]))
	var err error
	c.engines[i], err = etcdlog.Open(etcdlog.Config{
		Client:          c.clients[i],
		Prefix:          c.prefix,
		Self:            raftstore.Member{ID: fmt.Sprintf("n%d", i), Address: fmt.Sprintf("n%d:7601", i), Voter: true},
		Machine:         m,
		Logger:          testLogger(c.t, i),
		TTL:             leaseOf(c.t),
		TrailingEntries: 8,
	})
	if err == nil {
		c.awaitLog(i)
	}
	return c.engines[i], err
}

// awaitLog waits until a node has read the log, unless it is cut off. The suite expects that a
// restarted node has its old state, which other engines load from disk.
func (c *cluster) awaitLog(i int) {
	select {
	case <-c.links[i].Whole():
	default:
		return
	}
	late := time.After(testenv.Patience)
	for {
		state, changed := c.engines[i].State()
		if state.CaughtUp {
			return
		}
		select {
		case <-changed:
		case <-late:
			c.t.Errorf("node %d has not read the log in time", i)
			return
		}
	}
}

// Kill closes the client first, because a killed process cannot say goodbye to etcd.
func (c *cluster) Kill(i int) {
	_ = c.clients[i].Close() // it returns an error if the node is cut off
	if err := c.engines[i].Close(); err != nil {
		c.t.Errorf("close engine: %v", err)
	}
}

// Partition lets only the side with a majority of the nodes reach etcd, as if each node had a member of
// etcd beside it.
func (c *cluster) Partition(sides ...[]int) {
	for _, l := range c.links {
		l.Cut()
	}
	for _, side := range sides {
		for _, i := range side {
			if 2*len(side) > len(c.links) {
				c.links[i].Mend()
			}
		}
	}
}

// Heal compacts etcd's history, so that a node that was cut off cannot simply continue its watch. Data
// that are still on their way arrive late, or are lost every other time.
func (c *cluster) Heal() {
	c.heals++
	client := c.server.Client(etcdtest.NewLink())
	res, err := client.Get(context.Background(), "now")
	if err == nil {
		_, err = client.Compact(context.Background(), res.Header.Revision)
	}
	if err != nil {
		c.t.Logf("compact: %v", err) // another test has compacted a later revision
	}
	for _, l := range c.links {
		if c.heals%2 == 1 {
			l.Reset()
		}
		l.Mend()
	}
}

// testLogger returns a logger to stderr if ETCDLOG_LOG is set.
func testLogger(t *testing.T, i int) *slog.Logger {
	if os.Getenv("ETCDLOG_LOG") == "" {
		return nil
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("test", t.Name(), "node", i)
}
