package hraft_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// A transfer to a node that is down is refused, and the leader commits entries meanwhile. When the leader has
// lost its term and leads again, nothing is left of the attempts.
func TestFailedTransfersLeaveNothing(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, n int, state raftstore.State) {
		leader, down := c.engines[n], (n+1)%3
		c.Kill(down)
		appendAs(t, leader, state.Term)
		for range 2 {
			refused := make(chan error, 1)
			go func() { refused <- leader.Transfer(t.Context(), host(down)) }()
			time.Sleep(100 * time.Millisecond)
			appendAs(t, leader, state.Term)
			if err := <-refused; !errors.Is(err, raftstore.ErrBehind) {
				t.Errorf("transfer to a node that is down: %v", err)
			}
		}
		c.network.Isolate(host(n))
		restart(t, c, down)
		time.Sleep(2 * time.Second)
		c.Heal()
		time.Sleep(2 * time.Second)
		if err := c.engines[awaitLeader(c.engines)].Transfer(t.Context(), host(n)); err != nil {
			t.Fatal(err)
		}
		appendAs(t, leader, awaitState(leader, isLeader).Term)
	})
}

// A transfer to any voter takes one that answers, although the other has as many entries.
func TestTransferChoosesANodeThatAnswers(t *testing.T) {
	for cut := 1; cut <= 2; cut++ {
		withCluster(t, 3, func(t *testing.T, c *memCluster, n int, _ raftstore.State) {
			c.network.Isolate(host((n + cut) % 3))
			if err := c.engines[n].Transfer(t.Context(), ""); err != nil {
				t.Fatal(err)
			}
			awaitState(c.engines[(n+3-cut)%3], isLeader)
		})
	}
}

func TestTransferAvoidsTheNodeThatRestartedLast(t *testing.T) {
	for _, isolated := range []bool{false, true} {
		for first := 1; first <= 2; first++ {
			withCluster(t, 3, func(t *testing.T, c *memCluster, n int, before raftstore.State) {
				want, last := (n+first)%3, (n+3-first)%3
				for _, i := range []int{want, last} {
					c.Kill(i)
					time.Sleep(200 * time.Millisecond)
					restart(t, c, i)
					time.Sleep(2 * time.Second)
				}
				if isolated {
					c.network.Isolate(host(want))
					want = last
				}
				if err := c.engines[n].Transfer(t.Context(), ""); err != nil {
					t.Fatal(err)
				}
				time.Sleep(100 * time.Millisecond)
				appendAs(t, c.engines[want], before.Term+1)
			})
		}
	}
}

// The leader proposes nothing while it hands over, so that the target has every entry and wins the next term.
func TestTransferUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := startSlow(t, 10*time.Millisecond, 0)
		defer closeAll(t, c.engines)
		state, _ := c.engines[n].State()
		var load sync.WaitGroup
		for range 3 {
			load.Go(func() {
				var err error
				for err == nil {
					_, _, err = c.engines[n].Append(t.Context(), raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term}))
				}
				if !errors.Is(err, raftstore.ErrNotLeader) {
					t.Errorf("append: %v", err)
				}
			})
			time.Sleep(33 * time.Millisecond)
		}
		target := (n + 1) % 3
		if err := c.engines[n].Transfer(t.Context(), host(target)); err != nil {
			t.Fatal(err)
		}
		load.Wait()
		time.Sleep(100 * time.Millisecond)
		appendAs(t, c.engines[target], state.Term+1)
	})
}

// A silentTransport never delivers the request to take over the leadership, and returns from it only when it
// is closed.
type silentTransport struct {
	*raft.NetworkTransport
	open  context.Context
	close func()
}

func (m *silentTransport) TimeoutNow(raft.ServerID, raft.ServerAddress, *raft.TimeoutNowRequest, *raft.TimeoutNowResponse) error {
	<-m.open.Done()
	return raft.ErrTransportShutdown
}

func (m *silentTransport) Close() error {
	m.close()
	return m.NetworkTransport.Close()
}

// Fault 8: a leader whose transfer does not end refuses all entries and keeps leading, so that no other node can
// lead. Engine.Transfer gives up, and the leader continues.
func TestFault8StuckTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		c.tune = func(_ int, cfg *hraft.Config) {
			open, cancel := context.WithCancel(context.Background())
			cfg.Transport, cfg.Stream = &silentTransport{hraft.NewTransport(cfg.Stream), open, cancel}, nil
		}
		leader := c.engines[startAll(t, c)]
		defer closeAll(t, c.engines)
		state, _ := leader.State()
		if err := leader.Transfer(t.Context(), ""); !errors.Is(err, raftstore.ErrUnknown) {
			t.Errorf("transfer: %v", err)
		}
		appendAs(t, leader, state.Term)

		if leader.Raft().LeadershipTransfer().Error() == nil {
			t.Error("the transfer of raft alone succeeded")
		}
		time.Sleep(10 * time.Second)
		if err := leader.Raft().Apply(nil, time.Second).Error(); !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			t.Errorf("raft alone returned %v", err)
		}
	})
}

// All other nodes were restarted since the target has last sent them anything. It wins the next term although the
// connections in its pool are dead.
func TestTransferAfterRestarts(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, first int, _ raftstore.State) {
		handOver := func(from, to int) {
			t.Helper()
			before, _ := c.engines[from].State()
			if err := c.engines[from].Transfer(t.Context(), host(to)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			appendAs(t, c.engines[to], before.Term+1)
		}
		second, third := (first+1)%3, (first+2)%3
		handOver(first, second)
		c.Kill(third)
		restart(t, c, third)
		handOver(second, third)
		c.Kill(second)
		restart(t, c, second)
		handOver(third, first)
	})
}
