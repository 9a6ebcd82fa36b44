//go:build !race

package node

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// These tests change the addresses of members, which triggers a harmless data race in raft; see package hraft.

// A movingCluster is a cluster in a bubble whose nodes can restart on other hosts. Hosts are numbered as in memoryConfig.
type movingCluster struct {
	t       *testing.T
	network *hrafttest.Network
	dirs    []string
	id      string
}

// newMovingCluster forms a cluster on the given hosts, uses it, and stops it.
func newMovingCluster(t *testing.T, hosts ...int) *movingCluster {
	c := &movingCluster{t: t, network: hrafttest.NewNetwork()}
	for range hosts {
		c.dirs = append(c.dirs, filepath.Join(t.TempDir(), "data"))
	}
	nodes := c.startAll(hosts...)
	nodes[0].awaitReady(t)
	c.id = nodes[0].identity.ClusterID()
	c.wantSettled(nodes...)
	c.stop(nodes...)
	return c
}

func peerAddressOn(host int) string { return fmt.Sprintf("127.0.0.%d:2", host) }

// start starts node i on a host, with the given hosts in its --join.
func (c *movingCluster) start(i, host int, join ...int) *process {
	cfg := memoryConfig(c.t, host)
	cfg.Name, cfg.DataDir, cfg.BootstrapExpect = fmt.Sprintf("n%d", i+1), c.dirs[i], len(join)
	for _, other := range join {
		cfg.Join = append(cfg.Join, peerAddressOn(other))
	}
	return startInMemory(c.t, c.network, cfg)
}

func (c *movingCluster) startAll(hosts ...int) (nodes []*process) {
	for i, host := range hosts {
		nodes = append(nodes, c.start(i, host, hosts...))
	}
	return nodes
}

func (c *movingCluster) stop(nodes ...*process) {
	for _, n := range nodes {
		n.cancel()
	}
	for _, n := range nodes {
		n.stop(c.t)
	}
}

// clone returns a cluster on the same network whose data directories are copies. c must be stopped.
func (c *movingCluster) clone() *movingCluster {
	clone := &movingCluster{t: c.t, network: c.network, id: c.id}
	for _, dir := range c.dirs {
		copied := filepath.Join(c.t.TempDir(), "data")
		copyDataDir(c.t, Config{DataDir: dir}, Config{DataDir: copied})
		clone.dirs = append(clone.dirs, copied)
	}
	return clone
}

// wantSettled checks that the nodes serve the original cluster and list each other's current addresses. It then waits
// until they have stored the members and their last seen indexes.
func (c *movingCluster) wantSettled(nodes ...*process) {
	c.t.Helper()
	for _, n := range nodes {
		n.awaitReady(c.t)
	}
	for _, n := range nodes {
		testenv.Eventually(c.t, func() error {
			for _, other := range nodes {
				want := raftstore.Member{ID: other.identity.NodeID(), Address: other.peerAddress, Voter: true}
				if len(c.dirs) > 1 && !slices.Contains(n.members(), want) {
					return fmt.Errorf("%s lists %v, without %v", n.cfg.Name, n.members(), want)
				}
			}
			return nil
		})
		n.wantSession(c.t)
		if got := n.status(c.t).GetClusterId(); got != c.id {
			c.t.Errorf("%s serves cluster %s, want %s", n.cfg.Name, got, c.id)
		}
	}
	time.Sleep(readyInterval + time.Second)
}

// wantExit checks that a node exits with the given error.
func (p *process) wantExit(t *testing.T, want error) {
	t.Helper()
	select {
	case err := <-p.ended:
		p.ended <- nil // for stop
		if !errors.Is(err, want) {
			t.Errorf("%s exited with %v, want %v", p.cfg.Name, err, want)
		}
	case <-time.After(testenv.Patience):
		t.Errorf("%s did not exit with %v", p.cfg.Name, want)
	}
}

func TestNodesReturnAtNewAddresses(t *testing.T) {
	for name, tt := range map[string]struct{ from, to []int }{
		"all":           {[]int{1, 2, 3}, []int{4, 5, 6}},
		"majority":      {[]int{1, 2, 3, 4, 5}, []int{1, 6, 7, 8, 9}},
		"swap":          {[]int{1, 2, 3}, []int{2, 1, 3}},
		"rotation":      {[]int{1, 2, 3}, []int{2, 3, 1}},
		"a single node": {[]int{1}, []int{2}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newMovingCluster(t, tt.from...)
				c.wantSettled(c.startAll(tt.to...)...)
			})
		})
	}
}

func TestMovedMajorityDoesNotWaitForTheRest(t *testing.T) {
	for name, host := range map[string]int{"late node has moved": 6, "late node has stayed": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newMovingCluster(t, 1, 2, 3)
				a, b := c.start(0, 4, 4, 5, 6), c.start(1, 5, 4, 5, 6)
				c.wantSettled(a, b)
				c.wantSettled(a, b, c.start(2, host, 4, 5, host))
			})
		})
	}
}

func TestLostNodesSayWhatToDo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMovingCluster(t, 1, 2, 3)
		unmoved := c.start(0, 1, 1, 2, 3)
		time.Sleep(time.Minute)
		if got := unmoved.status(t).GetNotReadyReason(); got != "no leader is known" {
			t.Errorf("a node that has not moved reports %q", got)
		}
		c.stop(unmoved)

		a, b := c.start(0, 4, 4), c.start(1, 5, 5)
		time.Sleep(time.Minute)
		for source, text := range map[string]string{"status": a.status(t).GetNotReadyReason(), "log": a.log.String()} {
			for _, want := range []string{"has moved from 127.0.0.1:2", "n2 (last at 127.0.0.2:2)", "peer addresses in --join"} {
				if !strings.Contains(text, want) {
					t.Errorf("the %s does not contain %q: %s", source, want, text)
				}
			}
		}
		c.stop(a)
		c.wantSettled(c.start(0, 4, 4, 5), b)
	})
}

func TestOldCopyIsDetectedAfterAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMovingCluster(t, 1, 2, 3)
		old := c.clone()
		nodes := c.startAll(1, 2, 3)
		c.wantSettled(nodes...)
		c.stop(nodes...)
		witness := c.start(1, 5, 4, 5, 6)
		time.Sleep(time.Minute)
		stale := old.start(0, 4, 4, 5, 6)
		stale.wantExit(t, peer.ErrOldCopy)
		if stale.engine.Load() != nil {
			t.Error("the old copy started raft")
		}
		c.wantSettled(witness, c.start(2, 6, 4, 5, 6))
	})
}

func TestCloneOfARunningClusterExits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMovingCluster(t, 1, 2, 3)
		clone := c.clone()
		originals := c.startAll(1, 2, 3)
		c.wantSettled(originals...)
		for _, n := range clone.startAll(4, 5, 6) {
			n.wantExit(t, peer.ErrCopy)
		}
		c.wantSettled(originals...)
	})
}

// While the original is down, a clone looks like a move. It must not reach for the original's nodes afterwards, even
// for one of which no copy is running: its longer log would make that node exit as an old copy, or overwrite its data.
func TestCloneLeavesTheOriginalAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMovingCluster(t, 1, 2, 3)
		clone := c.clone()
		for range 2 { // the second time after a restart
			a, b := clone.start(0, 4, 4, 5, 6), clone.start(1, 5, 4, 5, 6)
			clone.wantSettled(a, b)
			third := c.start(2, 3, 1, 2, 3)
			time.Sleep(time.Minute)
			if got := third.status(t).GetLeaderId(); got != "" {
				t.Fatalf("the original node follows %s of the clone", got)
			}
			originals := []*process{c.start(0, 1, 1, 2, 3), c.start(1, 2, 1, 2, 3), third}
			c.wantSettled(originals...)
			clone.wantSettled(a, b)
			c.stop(append(originals, a, b)...)
		}
	})
}
