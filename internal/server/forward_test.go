package server_test

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
)

func TestFollowerForwardsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		follower := c.sessions((leader + 1) % 3)
		direct := newStreamClient(t, c.sessions(leader), 1)
		a := newStreamClient(t, follower, 2)
		held := a.mustLock("x").GetSeq()
		blocked := direct.send(lockOp("x"))
		awaitWaiters(t, c.nodes[leader].replica, lockObject("x"), 1)
		a.send(endOp(held))
		direct.wantOutcome(blocked, coordv1.Code_CODE_GRANTED)

		if got := renew(t, follower, a.lease(), direct.lease()); got[1] != coordv1.Renewal_RENEWAL_RENEWED {
			t.Errorf("the renewals through the follower are %v", got)
		}
		list, err := follower.ListSessions(t.Context(), &coordv1.ListSessionsRequest{})
		if err != nil || len(list.GetSessions()) != 2 {
			t.Errorf("the follower lists the sessions %v, %v, want 2", list, err)
		}
		_, err = follower.RevokeSession(t.Context(), &coordv1.RevokeSessionRequest{SessionId: 77})
		wantReason(t, err, coordv1.Reason_REASON_NOT_FOUND)
		old := *a
		a.reattach()
		old.wantStreamEnd(coordv1.Reason_REASON_OLD_EPOCH)
	})
}

// A retry of a unary call can come through another node. Errors keep their details on the way.
func TestUnaryCallsThroughFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		one, two := c.conns[(leader+1)%3], c.conns[(leader+2)%3]
		a, b := newUnaryClient(t, one), newUnaryClient(t, two)
		token := a.mustLock("1", "x")
		if again := a.withConn(two).mustLock("1", "x"); again != token {
			t.Errorf("the retry through another node got token %d, want %d", again, token)
		}
		blocked := b.startLock("1", "x")
		awaitWaiters(t, c.nodes[leader].replica, lockObject("x"), 1)
		a.withConn(two).mustUnlock("1")
		if r := <-blocked; r.err != nil || r.token <= token {
			t.Errorf("the waiter got token %d, %v, want a token above %d", r.token, r.err, token)
		}
		_, err := a.tryLock("2", "x")
		if _, ok := errorDetail[*coordv1.Description](err); !ok {
			t.Errorf("the error does not describe the lock: %v", err)
		}
		b.mustUnlock("1")
		c.wantSameState()
	})
}

// A node that gets a forwarded call, but does not lead, refuses it instead of forwarding it again.
func TestCallIsForwardedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		forwardTo := func(node int) error {
			conn := c.dialAddress(c.nodes[node].id + ":7603")
			c.conns = append(c.conns, conn)
			_, err := coordv1.NewSessionServiceClient(conn).ListSessions(t.Context(), &coordv1.ListSessionsRequest{})
			return err
		}
		info := wantReason(t, forwardTo((leader+1)%3), coordv1.Reason_REASON_NO_LEADER)
		if got, want := info.GetMetadata()["leader"], c.nodes[leader].id+":7600"; got != want {
			t.Errorf("the error names the leader %q, want %q", got, want)
		}
		if err := forwardTo(leader); err != nil {
			t.Error(err)
		}
	})
}

// After a transfer, the old leader can learn of its successor before the successor's server does.
func TestCallFromThePreviousLeaderWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		next := c.nodes[(leader+1)%3].id
		conn := c.dialAddress(next + ":7603")
		c.conns = append(c.conns, conn)
		result := make(chan error)
		go func() {
			ctx := metadata.AppendToOutgoingContext(t.Context(), "coordd-node", c.nodes[leader].id)
			_, err := coordv1.NewSessionServiceClient(conn).ListSessions(ctx, &coordv1.ListSessionsRequest{})
			result <- err
		}()
		time.Sleep(100 * time.Millisecond)
		if _, err := coordv1.NewClusterServiceClient(c.conns[leader]).TransferLeader(t.Context(), &coordv1.TransferLeaderRequest{NodeId: next}); err != nil {
			t.Error(err)
		}
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

func TestForwardedStreamEndsWithItsClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		ctx, cancel := context.WithCancel(t.Context())
		stream, err := c.sessions((c.leader() + 1) % 3).Attach(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if err := stream.Send(&coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Attach{Attach: &coordv1.Attach{
			Secret: make([]byte, 16), Instance: 1, Epoch: 1, Ttl: durationpb.New(testTTL),
		}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Recv(); err != nil {
			t.Fatal(err)
		}
		cancel()
		synctest.Wait() // at the end of the test, no goroutine of the stream may be left
		if _, err := stream.Recv(); status.Code(err) != codes.Canceled {
			t.Errorf("the stream ended with %v, want CANCELED", err)
		}
	})
}

// If the leader disappears without closing its connections, a follower ends the streams that it
// forwards as soon as there is a new leader.
func TestIsolatedLeaderEndsForwardedStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		a := newStreamClient(t, c.sessions((leader+1)%3), 1)
		held := a.mustLock("x").GetSeq()
		c.network.Isolate(c.nodes[leader].id)
		begin := time.Now()
		a.wantStreamEnd(coordv1.Reason_REASON_NO_LEADER)
		if d := time.Since(begin); d > 2*time.Second {
			t.Errorf("the stream ended after %v", d)
		}
		synctest.Wait() // the follower may hear of the new leader before that node's own server does
		a.reattach(held)
		a.wantOutcome(held, coordv1.Code_CODE_GRANTED)
	})
}

// A partitioned follower never hears of a new leader, so its clients must not wait for that.
func TestIsolatedFollowerEndsForwardedSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		follower := (c.leader() + 1) % 3
		a := newStreamClient(t, c.sessions(follower), 1)
		c.network.Isolate(c.nodes[follower].id)
		time.Sleep(3 * time.Second)
		c.network.Heal()
		a.wantStreamEnd(coordv1.Reason_REASON_NO_LEADER)
	})
}

// A call that waits through a follower ends soon after the follower has lost its leader, and keeps its
// place in the cluster.
func TestLostLeaderEndsForwardedWaits(t *testing.T) {
	runEach(t, map[string]func(c *raftCluster, leader, follower int){
		"leader hands over": func(c *raftCluster, leader, _ int) { c.stopNode(c.nodes[leader]) },
		"leader crashes":    func(c *raftCluster, leader, _ int) { c.crash(leader) },
		"leader is silent":  func(c *raftCluster, leader, _ int) { c.network.Isolate(c.nodes[leader].id) },
		"no majority is left": func(c *raftCluster, leader, follower int) {
			c.network.Isolate(c.nodes[leader].id)
			c.network.Isolate(c.nodes[3-leader-follower].id)
		},
	}, func(t *testing.T, fault func(c *raftCluster, leader, follower int)) {
		c := startCluster(t)
		leader := c.leader()
		follower := (leader + 1) % 3
		a, b := newUnaryClient(t, c.conns[follower]), newUnaryClient(t, c.conns[follower])
		a.mustLock("1", "x")
		blocked := b.startLock("1", "x")
		awaitWaiters(t, c.nodes[follower].replica, lockObject("x"), 1)
		begin := time.Now()
		fault(c, leader, follower)
		err := (<-blocked).err
		if d := time.Since(begin); d > 3*time.Second || status.Code(err) != codes.Unavailable {
			t.Errorf("the call ended after %v with %v, want UNAVAILABLE within 3s", d, err)
		}
		awaitWaiters(t, c.nodes[follower].replica, lockObject("x"), 1)
		c.network.Heal()
	})
}

func TestStoppedFollowerEndsForwardedStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		follower := (c.leader() + 1) % 3
		a := newStreamClient(t, c.sessions(follower), 1)
		begin := time.Now()
		c.stopNode(c.nodes[follower])
		a.wantStreamEnd(coordv1.Reason_REASON_STOPPING)
		if d := time.Since(begin); d > 100*time.Millisecond {
			t.Errorf("the follower stopped after %v", d)
		}
	})
}

// A follower forwards TransferLeader, although it may learn of the new leader before it gets the
// answer of the old one.
func TestTransferLeaderThroughFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		for i := range 10 {
			leader := c.leader()
			follower := (leader + 1 + i%2) % 3
			service := coordv1.NewClusterServiceClient(c.conns[follower])
			if _, err := service.TransferLeader(t.Context(), &coordv1.TransferLeaderRequest{}); err != nil {
				t.Errorf("transfer from node %d through node %d: %v", leader, follower, err)
			}
			time.Sleep(time.Second) // until all nodes know the new leader
		}
	})
}

// A node that leads again after it was down gets forwarded calls at once: the connection to it has no
// backoff left from that time.
func TestForwardToRestartedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		first := c.leader()
		service := c.sessions((first + 1) % 3)
		if _, err := service.ListSessions(t.Context(), &coordv1.ListSessionsRequest{}); err != nil {
			t.Fatal(err)
		}
		n := c.crash(first)
		time.Sleep(5 * time.Second) // its address does not answer
		c.nodes[first] = c.startNode(n.id, n.disk)
		for leader := c.leader(); leader != first; leader = c.leader() {
			c.network.Isolate(c.nodes[leader].id) // one of the other two becomes the leader
			time.Sleep(2 * time.Second)
			c.network.Heal()
			time.Sleep(time.Second)
		}
		if _, err := service.ListSessions(t.Context(), &coordv1.ListSessionsRequest{}); err != nil {
			t.Error(err)
		}
	})
}

// A silentLeader receives calls and never answers them.
type silentLeader struct {
	coordv1.UnimplementedSessionServiceServer
	coordv1.UnimplementedLockServiceServer
	called chan struct{} // closed by the first call
}

func (l *silentLeader) RevokeSession(ctx context.Context, _ *coordv1.RevokeSessionRequest) (*coordv1.RevokeSessionResponse, error) {
	return nil, l.wait(ctx)
}

func (l *silentLeader) Lock(ctx context.Context, _ *coordv1.LockRequest) (*coordv1.LockResponse, error) {
	return nil, l.wait(ctx)
}

func (l *silentLeader) wait(ctx context.Context) error {
	close(l.called)
	<-ctx.Done()
	return ctx.Err()
}

// If a node cuts off a forwarded call because the leader changed, nobody knows whether the call took
// effect. The error must say so, unless the client can repeat the call without harm.
func TestForwardedCallThatIsCutIsUnknown(t *testing.T) {
	type testCase struct {
		call   func(context.Context, grpc.ClientConnInterface) error
		reason coordv1.Reason
	}
	runEach(t, map[string]testCase{
		"RevokeSession": {func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := coordv1.NewSessionServiceClient(conn).RevokeSession(ctx, &coordv1.RevokeSessionRequest{SessionId: 5, Now: true})
			return err
		}, coordv1.Reason_REASON_UNKNOWN_OUTCOME},
		"Lock": {func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := coordv1.NewLockServiceClient(conn).Lock(ctx, &coordv1.LockRequest{})
			return err
		}, coordv1.Reason_REASON_NO_LEADER},
	}, func(t *testing.T, test testCase) {
		lis := bufconn.Listen(1 << 16)
		leader := &silentLeader{called: make(chan struct{})}
		g := grpc.NewServer()
		coordv1.RegisterSessionServiceServer(g, leader)
		coordv1.RegisterLockServiceServer(g, leader)
		go func() { _ = g.Serve(lis) }()
		defer g.Stop()
		n := startNode(t, func(c *server.Config, _ *raftstore.Config) {
			c.Dial = func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }
		})
		n.engine.follow("n2")
		synctest.Wait()
		result := make(chan error)
		go func() { result <- test.call(t.Context(), n.conn) }()
		<-leader.called
		n.engine.follow("n3")
		err := <-result
		wantReason(t, err, test.reason)
		if message := status.Convert(err).Message(); test.reason == coordv1.Reason_REASON_NO_LEADER && !strings.Contains(message, "outcome unknown") {
			t.Errorf("the message is %q, want one that says \"outcome unknown\"", message)
		}
	})
}

// A leader that loses power after it has accepted a connection never completes gRPC's handshake.
func TestForwarderAbandonsSilentConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		silent, remote := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, remote) }()
		c := startClusterWith(t, func(cfg *server.Config, _ *raftstore.Config) {
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, node string) (net.Conn, error) {
				if dials.Add(1) == 1 {
					return silent, nil
				}
				return dial(ctx, node)
			}
		})
		follower := c.sessions((c.leader() + 1) % 3)
		open := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			_, err := follower.OpenSession(ctx, &coordv1.OpenSessionRequest{})
			return err
		}
		wantReason(t, open(), coordv1.Reason_REASON_UNKNOWN_OUTCOME)
		for range 10 {
			time.Sleep(time.Second)
			if err := open(); err != nil {
				t.Fatal(err)
			}
		}
		if n := dials.Load(); n != 2 {
			t.Errorf("got %d connections, want 2: a healthy one must stay open", n)
		}
	})
}
