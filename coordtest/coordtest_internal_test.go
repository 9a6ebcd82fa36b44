package coordtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// The client cannot connect to the leader, for example because the nodes use addresses that only
// they can reach. It works through another node, which forwards its calls.
func TestClientWithoutConnectionToLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := NewCluster(t, 3)
		unreachable := cluster.Leader().name + clientPort
		c := cluster.Dial(client.WithDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == unreachable {
				return nil, syscall.ECONNREFUSED
			}
			return cluster.clients.Dial(ctx, "client", addr)
		}))
		h, err := c.Mutex("m").LockContext(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		session := c.Session().ID
		time.Sleep(time.Minute) // the lease must be renewed many times
		if err := h.Err(); err != nil {
			t.Error(err)
		}
		cluster.KillLeader().Restart()
		time.Sleep(time.Minute)
		if err := h.Unlock(t.Context()); err != nil || c.Session().ID != session {
			t.Errorf("Unlock returned %v; the session is %v, was %v", err, c.Session().ID, session)
		}
	})
}

// A failingEngine is the default engine, with nodes that fail as damaged when the test closes their channel.
type failingEngine struct {
	Engine
	failed map[string]chan struct{}
}

func (e failingEngine) Open(node raftstore.Member, all []raftstore.Member, m raftstore.Machine, l *slog.Logger) (raftstore.Engine, error) {
	opened, err := e.Engine.Open(node, all, m, l)
	e.failed[node.ID] = make(chan struct{})
	return failingNode{opened, e.failed[node.ID]}, err
}

type failingNode struct {
	raftstore.Engine
	failed chan struct{}
}

func (n failingNode) Failed() <-chan struct{} { return n.failed }
func (failingNode) Err() error                { return hraft.ErrDamaged }

// An errorRecorder is a test that sends its errors to a channel instead of failing.
type errorRecorder struct {
	testing.TB
	errors chan string
}

func (r errorRecorder) Errorf(format string, args ...any) { r.errors <- fmt.Sprintf(format, args...) }

// A node whose data are damaged fails the test and serves nobody any more.
func TestDamagedNodeStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		test := errorRecorder{t, make(chan string, 1)}
		cluster := NewCluster(test, 3)
		engine := failingEngine{cluster.engine, make(map[string]chan struct{})}
		cluster.engine = engine
		node := cluster.KillLeader()
		node.Restart()
		close(engine.failed[node.name])
		synctest.Wait()
		if len(test.errors) == 0 {
			t.Error("the test has not failed")
		}
		if _, err := cluster.clients.Dial(t.Context(), "client", node.name+clientPort); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial the node: %v", err)
		}
	})
}
