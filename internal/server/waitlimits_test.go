package server_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/raftstore"
)

// These tests are about limits of calls that wait: those of one client, and those on one connection.

// startWithWaitQuota starts a node on which "busy" may wait for three objects. The principal
// "other" holds x.
func startWithWaitQuota(t *testing.T) *securedNode {
	t.Helper()
	n := startSecured(t, withQuota(principalJSON("busy", allRights()), `"waits":3`), principalJSON("other", allRights()))
	synctest.Wait() // for the quota
	n.newStreamClientAs("other", 99).mustLock("x")
	return n
}

// The quota counts the arms that wait, of all sessions of a client. An op above it is refused, and the
// rest of its frame is done.
func TestWaitQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithWaitQuota(t)
		a, b, other := n.newStreamClientAs("busy", 1), n.newStreamClientAs("busy", 2), n.newStreamClientAs("other", 3)
		a.send(waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{lockArm("x"), lockArm("y")}, Commit: coordv1.Commit_COMMIT_ALL}))
		synctest.Wait()
		first := b.send(lockOp("x"), lockOp("x"), lockOp("z"), noopOp())
		if o := b.wantOutcome(first+1, coordv1.Code_CODE_LIMIT); o.GetValue() != 3 {
			t.Errorf("the outcome names the limit %d, want 3", o.GetValue())
		}
		b.wantOutcome(first+2, coordv1.Code_CODE_GRANTED) // does not wait
		b.wantOutcome(first+3, coordv1.Code_CODE_DONE)
		other.send(lockOp("x"))
		synctest.Wait()
		n.wantCounts(2, 3)

		b.wantOutcome(b.send(endOp(first)), coordv1.Code_CODE_DONE)
		b.mustLock("z2") // holds do not count
		b.send(lockOp("x"))
		synctest.Wait()
		b.wantOutcome(b.send(lockOp("x")), coordv1.Code_CODE_LIMIT)
		a.wantOutcome(a.send(endOp(1)), coordv1.Code_CODE_DONE)
		last := b.send(lockOp("x"), lockOp("x")) + 1
		synctest.Wait()
		n.wantCounts(3, 4)
		b.reattach(last-3, last-1, last) // its three waits stay, and count
		a.wantOutcome(a.send(lockOp("x")), coordv1.Code_CODE_LIMIT)
		b.wantOutcome(b.send(leaveOp()), coordv1.Code_CODE_DONE)
		synctest.Wait()
		a.send(lockOp("x"), lockOp("x"), lockOp("x"))
		synctest.Wait()
		n.wantCounts(1, 4)
	})
}

// Unary calls count as long as they wait in the cluster, also after their RPCs have ended.
func TestWaitQuotaOfUnaryCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithWaitQuota(t)
		p, other := newUnaryClient(t, n.as("busy")), newUnaryClient(t, n.as("other"))
		ctx, cancel := context.WithCancel(t.Context())
		for i := range 3 {
			go func() { _, _ = p.lock(ctx, fmt.Sprint(i), "x") }()
		}
		synctest.Wait()
		cancel()
		synctest.Wait()
		n.wantCounts(1, 3)
		_, err := p.lock(t.Context(), "3", "x")
		wantQuotaRefusal(t, err)
		retry := p.startLock("1", "x") // is not a new wait
		n.startBlockedLock(other, "1", "x")
		p.cancel("1")
		wantReason(t, (<-retry).err, coordv1.Reason_REASON_CALL_OVER)
		n.startBlockedLock(p, "4", "x")
		_, err = p.tryLock("5", "x") // does not wait
		wantReason(t, err, coordv1.Reason_REASON_BUSY)
		_, err = p.lock(t.Context(), "6", "x")
		wantQuotaRefusal(t, err)

		time.Sleep(time.Minute) // until all waits have timed out
		renew(t, p.sessions, p.lease)
		synctest.Wait()
		for i := range 3 {
			n.startBlockedLock(p, fmt.Sprint(10+i), "x")
		}
	})
}

// Waits do not count if their session has ended, whether it left, never existed or expired.
func TestWaitsOfEndedSessionsDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithWaitQuota(t)
		left := n.newStreamClientAs("busy", 1)
		p := newUnaryClient(t, n.as("busy"))
		unblock := n.engine.block()
		left.send(leaveOp())
		synctest.Wait()
		left.send(lockOp("x"), lockOp("x"), lockOp("x"))
		synctest.Wait()
		unblock()
		synctest.Wait()

		unknown := p.withConn(n.as("busy"))
		unknown.lease = &coordv1.Lease{SessionId: 1_000_000, Secret: p.lease.GetSecret()}
		for i := range 3 {
			_, err := unknown.lock(t.Context(), fmt.Sprint(i), "x")
			wantReason(t, err, coordv1.Reason_REASON_SESSION_OVER)
		}

		expired, err := tryStreamClient(t, coordv1.NewSessionServiceClient(n.as("busy")), 7, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		expired.send(lockOp("x"), lockOp("x"), lockOp("x"))
		synctest.Wait()
		time.Sleep(2 * time.Second)
		for i := range 3 {
			n.startBlockedLock(p, fmt.Sprint(10+i), "x")
		}
	})
}

// A session that attaches again ends the waits that it does not list.
func TestWaitsEndedByAttachDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithWaitQuota(t)
		c := n.newStreamClientAs("busy", 1)
		first := c.send(lockOp("x"), lockOp("x"), lockOp("x"))
		synctest.Wait()
		n.wantCounts(1, 3)
		c.reattach(first)
		n.wantCounts(1, 1)
		last := c.send(lockOp("x"), lockOp("x"), lockOp("x")) + 2
		c.wantOutcome(last, coordv1.Code_CODE_LIMIT)
		synctest.Wait()
		n.wantCounts(1, 3)
	})
}

func TestWaitsOfFailedFrameDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithWaitQuota(t)
		a := n.newStreamClientAs("busy", 1)
		n.engine.failNext(raftstore.ErrUnknown)
		a.send(lockOp("x"), lockOp("x"), lockOp("x"))
		a.wantStreamEnd(coordv1.Reason_REASON_NO_LEADER)
		time.Sleep(time.Second) // until the log tries again in this term
		b := n.newStreamClientAs("busy", 2)
		b.send(lockOp("x"), lockOp("x"), lockOp("x"))
		synctest.Wait()
		n.wantCounts(1, 3)
	})
}

// The leader counts the waits of a client, through whatever node they come.
func TestWaitQuotaOverNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithWaitQuota(t)
		peer := n.dialAsNode()
		defer peer.Close()
		through := func(node string, instance uint64) *streamClient {
			conn := metadataConn{peer, []string{"coordd-principal", "busy", "coordd-address", "10.0.0.1:1", "coordd-node", node}}
			return newStreamClient(t, coordv1.NewSessionServiceClient(conn), instance)
		}
		a, b := through("n2", 1), through("n3", 2)
		a.send(lockOp("x"), lockOp("x"))
		b.send(lockOp("x"))
		synctest.Wait()
		b.wantOutcome(b.send(lockOp("x")), coordv1.Code_CODE_LIMIT)
	})
}

const maxWaitingCalls = 200 // on one connection

// startWaiting starts as many calls for a lock as can wait on one connection.
func (p *unaryClient) startWaiting(ctx context.Context) *sync.WaitGroup {
	calls := new(sync.WaitGroup)
	for i := range maxWaitingCalls {
		calls.Go(func() { _, _ = p.lock(ctx, fmt.Sprint(i), "x") })
	}
	return calls
}

// The limit of a connection applies neither to calls that cannot wait, nor to other connections, nor to
// those of other nodes.
func TestWaitLimitOfConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustLock("1", "x")
		ctx, cancel := context.WithCancel(t.Context())
		waiting := b.startWaiting(ctx)
		synctest.Wait()
		n.wantCounts(1, maxWaitingCalls)
		_, err := b.lock(t.Context(), "more", "x")
		if limit := wantReason(t, err, coordv1.Reason_REASON_LIMIT).GetMetadata()["limit"]; limit != "connection" {
			t.Errorf("the error names the limit %q, want connection", limit)
		}
		n.wantCounts(1, maxWaitingCalls)

		_, err = b.tryLock("try", "x")
		wantReason(t, err, coordv1.Reason_REASON_BUSY)
		b.mustUnlock("none")
		node, other := n.dialAsNode(), dial(t, n.listener)
		defer node.Close()
		defer other.Close()
		go func() { _, _ = b.withConn(node).lock(ctx, "forwarded", "x") }()
		second := b.withConn(other).startLock("second connection", "x")
		synctest.Wait()
		n.wantCounts(1, maxWaitingCalls+2)

		cancel()
		waiting.Wait()
		synctest.Wait()
		more := b.startLock("more", "x")
		synctest.Wait()
		n.wantCounts(1, maxWaitingCalls+3)
		if err := b.closeSession(); err != nil {
			t.Error(err)
		}
		wantReason(t, (<-second).err, coordv1.Reason_REASON_SESSION_OVER)
		wantReason(t, (<-more).err, coordv1.Reason_REASON_SESSION_OVER)
	})
}

// A follower applies the limit to its own connections. The leader does not apply it to the calls that
// the follower forwards.
func TestWaitLimitAtFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		follower := (leader + 1) % 3
		a, b := newUnaryClient(t, c.conns[leader]), newUnaryClient(t, c.conns[follower])
		a.mustLock("1", "x")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		b.startWaiting(ctx)
		awaitWaiters(t, c.nodes[leader].replica, lockObject("x"), maxWaitingCalls)
		_, err := b.lock(t.Context(), "more", "x")
		wantReason(t, err, coordv1.Reason_REASON_LIMIT)
		other := c.dial(c.nodes[follower].id)
		defer other.Close()
		go func() { _, _ = b.withConn(other).lock(ctx, "second connection", "x") }()
		awaitWaiters(t, c.nodes[leader].replica, lockObject("x"), maxWaitingCalls+1)
		if err := b.closeSession(); err != nil {
			t.Error(err)
		}
	})
}
