package server_test

import (
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/testenv"
)

// These tests lock and unlock while the leader changes again and again. No lock may have two holders,
// and no call may be lost.

// leaderFailures are ways in which a cluster loses its leader without warning.
func leaderFailures() map[string]func(c *raftCluster, leader int) {
	return map[string]func(c *raftCluster, leader int){
		"isolate": func(c *raftCluster, leader int) {
			c.network.Isolate(c.nodes[leader].id)
			time.Sleep(3 * time.Second)
			c.network.Heal()
		},
		"crash and restart": func(c *raftCluster, leader int) {
			n := c.crash(leader)
			c.nodes[leader] = c.startNode(n.id, n.disk)
		},
	}
}

// changeLeaders makes the leader change three times.
func (c *raftCluster) changeLeaders(change func(c *raftCluster, leader int)) {
	c.t.Helper()
	for range testenv.Size(1, 3) {
		leader := c.leader()
		time.Sleep(100 * time.Millisecond)
		change(c, leader)
	}
	c.leader()
	time.Sleep(100 * time.Millisecond)
}

// A lockUser locks and unlocks until stop is closed, and keeps its tokens.
type lockUser struct {
	lock   func(round int) (token uint64)
	unlock func(round int)
	tokens []uint64
}

// testLeaderChanges lets users share one lock while the leader changes.
func testLeaderChanges(c *raftCluster, change func(c *raftCluster, leader int), users []*lockUser) {
	stop := make(chan struct{})
	var running sync.WaitGroup
	holders := 0
	for _, u := range users {
		running.Go(func() {
			for round := 0; ; round++ {
				select {
				case <-stop:
					return
				default:
				}
				u.tokens = append(u.tokens, u.lock(round))
				if holders++; holders != 1 {
					c.t.Errorf("the lock has %d holders", holders)
				}
				time.Sleep(time.Duration(testenv.Size(5, 1)) * time.Millisecond) // longer holds, fewer rounds
				holders--
				u.unlock(round)
			}
		})
	}
	c.changeLeaders(change)
	close(stop)
	running.Wait()
	seen := make(map[uint64]bool)
	for _, u := range users {
		last := uint64(0)
		for _, token := range u.tokens {
			if token <= last || seen[token] {
				c.t.Errorf("token %d was granted after token %d, or twice", token, last)
			}
			seen[token], last = true, token
		}
		c.t.Logf("%d rounds", len(u.tokens))
	}
	c.wantSameState()
}

// A retryingClient keeps its session over any number of streams, like a real client.
type retryingClient struct {
	*streamClient
	cluster  *raftCluster
	node     int
	attached bool
}

// call sends an op until it has an outcome. The op has the same seq each time, so it takes effect once.
// held are the calls that the session still needs.
func (r *retryingClient) call(op *coordv1.Op, held ...uint64) *coordv1.Outcome {
	r.seq++
	op.Seq = r.seq
	for {
		if !r.attached && !r.tryReattach(held) {
			continue
		}
		r.sendFrame(opsFrame(op))
		for {
			o, err := r.receive()
			if err != nil {
				r.attached = false
				time.Sleep(20 * time.Millisecond)
				break
			}
			if o.GetSeq() == op.GetSeq() {
				return o
			}
		}
	}
}

// tryReattach resumes the session at the next node.
func (r *retryingClient) tryReattach(held []uint64) bool {
	r.node = (r.node + 1) % len(r.cluster.nodes)
	r.service = r.cluster.sessions(r.node)
	attached, err := r.attach(&coordv1.Attach{SessionId: r.id, Wanted: seqRanges(append(held, r.seq)...)})
	if rpcerror.ReasonOf(err) == coordv1.Reason_REASON_SESSION_OVER {
		r.t.Errorf("the session was lost: %v", err)
		runtime.Goexit()
	}
	if err != nil {
		time.Sleep(20 * time.Millisecond)
		return false
	}
	if last := attached.GetLastSeq(); last > r.seq {
		r.t.Errorf("the cluster knows seq %d, but the client has sent only %d", last, r.seq)
	}
	r.attached = true
	return true
}

func TestLeaderChangesWithStreams(t *testing.T) {
	changes := leaderFailures()
	changes["transfer"] = func(c *raftCluster, leader int) {
		if err := c.nodes[leader].engine.Transfer(c.t.Context(), ""); err != nil {
			c.t.Log(err)
		}
	}
	runEach(t, changes, func(t *testing.T, change func(*raftCluster, int)) {
		c := startCluster(t)
		c.leader()
		var clients []*retryingClient
		var users []*lockUser
		for i := range 4 {
			s, err := tryStreamClient(t, c.sessions(i%3), uint64(i)+1, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			r := &retryingClient{streamClient: s, cluster: c, node: i % 3, attached: true}
			clients = append(clients, r)
			var held uint64
			users = append(users, &lockUser{
				lock: func(int) uint64 {
					granted := r.call(lockOp("x"))
					if granted.GetCode() != coordv1.Code_CODE_GRANTED {
						t.Errorf("the outcome of the lock is %v", granted)
					}
					held = granted.GetSeq()
					return granted.GetToken()
				},
				unlock: func(int) {
					// The outcome is OVER if the stream was cut: reattaching without the hold ends it.
					if ended := r.call(endOp(held)); ended.GetCode() != coordv1.Code_CODE_DONE && ended.GetCode() != coordv1.Code_CODE_OVER {
						t.Errorf("the outcome of the unlock is %v", ended)
					}
				},
			})
		}
		testLeaderChanges(c, change, users)
		for _, r := range clients {
			if r.epoch < 2 {
				t.Error("a client kept its first stream, so the test proves nothing")
			}
		}
	})
}

// retry repeats a call at one node after the other, until it succeeds or is refused for good.
func (p *unaryClient) retry(c *raftCluster, call func(*unaryClient) error) {
	p.t.Helper()
	for i := range 1000 {
		err := call(p.withConn(c.conns[i%3]))
		switch rpcerror.ReasonOf(err) {
		case coordv1.Reason_REASON_NO_LEADER, coordv1.Reason_REASON_STOPPING, coordv1.Reason_REASON_OVERLOADED:
		default:
			if err == nil {
				return
			}
			if apierror.HasReason(err) { // otherwise the transport failed
				p.t.Errorf("the call failed after %d attempts: %v", i+1, err)
				return
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
	p.t.Error("the call failed 1,000 times")
}

func TestLeaderChangesWithUnaryCalls(t *testing.T) {
	runEach(t, leaderFailures(), func(t *testing.T, change func(*raftCluster, int)) {
		c := startCluster(t)
		c.leader()
		var users []*lockUser
		for i := range 4 {
			p := newUnaryClient(t, c.conns[i%3])
			users = append(users, &lockUser{
				lock: func(round int) (token uint64) {
					p.retry(c, func(p *unaryClient) error {
						r, err := p.locks.Lock(t.Context(), &coordv1.LockRequest{
							Lease: p.lease, RequestId: fmt.Sprint(round), Names: []string{"x"}, WaitLimit: durationpb.New(time.Hour),
						})
						token = r.GetToken()
						return err
					})
					return token
				},
				unlock: func(round int) {
					p.retry(c, func(p *unaryClient) error {
						_, err := p.locks.Unlock(t.Context(), &coordv1.UnlockRequest{Lease: p.lease, RequestId: fmt.Sprint(round)})
						return err
					})
				},
			})
		}
		testLeaderChanges(c, change, users)
	})
}

// A leader that stops hands over its leadership, so that clients continue within 150 ms. Their holds
// and waits stay.
func TestStoppedLeaderIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		a := newStreamClient(t, c.sessions(leader), 1)
		held := a.mustLock("x")
		begin := time.Now()
		c.stopNode(c.nodes[leader])
		if _, err := a.receive(); !apierror.HasReason(err) || status.Code(err) != codes.Unavailable {
			t.Errorf("the stream ended with %v, want UNAVAILABLE", err)
		}
		a.service = c.sessions((leader + 1) % 3)
		for { // until this node knows the new leader
			_, err := a.attach(&coordv1.Attach{SessionId: a.id, Wanted: seqRanges(held.GetSeq())})
			if err == nil {
				break
			}
			if status.Code(err) != codes.Unavailable || time.Since(begin) > 150*time.Millisecond {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if again := a.wantOutcome(held.GetSeq(), coordv1.Code_CODE_GRANTED); again.GetToken() != held.GetToken() {
			t.Errorf("the token was %d, and is %d at the new leader", held.GetToken(), again.GetToken())
		}
		if d := time.Since(begin); d > 150*time.Millisecond {
			t.Errorf("the client continued after %v", d)
		}
	})
}

// A client that does not answer delays the stop of its node. If that node gets the leadership meanwhile, it must
// not keep it for so long, because it serves nobody.
func TestStoppingNodeThatLeadsEndsSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		follower := (leader + 1) % 3
		if _, err := c.sessions(follower).ListSessions(t.Context(), &coordv1.ListSessionsRequest{}); err != nil {
			t.Fatal(err)
		}
		c.network.Isolate("client")
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			c.stopNode(c.nodes[follower])
		}()
		time.Sleep(100 * time.Millisecond)
		if err := c.nodes[leader].engine.Transfer(t.Context(), c.nodes[follower].id); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		<-stopped
		if c.leader(); time.Since(begin) > time.Second {
			t.Errorf("the other nodes had a leader that serves after %v", time.Since(begin))
		}
	})
}

func TestCallWaitsOnAfterLeaderStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		next := c.conns[(leader+1)%3]
		a, b := newUnaryClient(t, c.conns[leader]), newUnaryClient(t, c.conns[leader])
		a.mustLock("1", "x")
		blocked := b.startLock("1", "x")
		awaitWaiters(t, c.nodes[leader].replica, lockObject("x"), 1)
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			c.stopNode(c.nodes[leader])
		}()
		wantReason(t, (<-blocked).err, coordv1.Reason_REASON_STOPPING)
		<-stopped
		c.leader() // until then, the other nodes forward calls to the stopped one
		retry := b.withConn(next).startLock("1", "x")
		a.withConn(next).mustUnlock("1")
		if r := <-retry; r.err != nil {
			t.Errorf("the retry at the next leader: %v", r.err)
		}
	})
}
