package server_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
)

// These tests are about unary calls in general: retries, cancellation and unknown outcomes. They use
// locks.

// A retry with the same request id gets the result of the first call, or waits together with it.
func TestRetryOfLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		token := a.mustLock("l1", "x")
		if token == 0 {
			t.Error("the lock has no token")
		}
		if again := a.mustLock("l1", "x"); again != token {
			t.Errorf("the retry got token %d, want %d", again, token)
		}
		first := n.startBlockedLock(b, "l1", "x") // each session has its own request ids
		retry := b.startLock("l1", "x")
		synctest.Wait()
		n.wantCounts(1, 1)
		a.mustUnlock("l1")
		one, two := <-first, <-retry
		if one.err != nil || one != two || one.token <= token {
			t.Errorf("the blocked call got %v and its retry %v, want the same token above %d", one, two, token)
		}
		n.wantCounts(1, 0)
		a.mustUnlock("l1")
		_, err := a.lock(t.Context(), "l1", "x")
		wantReason(t, err, coordv1.Reason_REASON_CALL_OVER)
		b.mustUnlock("l1")
		n.wantCounts(0, 0)
	})
}

// A flight uses this to check that its call is still waiting.
func TestRetryWithTryLeavesTheCallWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustLock("1", "x")
		first := n.startBlockedLock(b, "1", "x")
		try := &coordv1.LockRequest{Lease: b.lease, RequestId: "1", Names: []string{"x"}, Try: true}
		_, err := b.locks.Lock(t.Context(), try)
		wantReason(t, err, coordv1.Reason_REASON_BUSY)
		n.wantCounts(1, 1)
		a.mustUnlock("1")
		if got := <-first; got.err != nil {
			t.Fatal(got.err)
		}
		if _, err := b.locks.Lock(t.Context(), try); err != nil {
			t.Errorf("after the grant, the retry returned %v", err)
		}
	})
}

func TestRequestIDOfAnotherMethod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		p.mustLock("1", "x")
		_, err := p.semaphores.Resize(t.Context(), &coordv1.ResizeRequest{Lease: p.lease, RequestId: "1", Name: "s", Limit: 3})
		wantReason(t, err, coordv1.Reason_REASON_INVALID)
		n.wantCounts(1, 0)
	})
}

// If an RPC ends before its call is granted, the call continues to wait in the cluster.
func TestCallOutlivesItsRPC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustLock("1", "x")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := b.lock(ctx, "1", "x"); status.Code(err) != codes.DeadlineExceeded {
			t.Fatalf("the RPC ended with %v, want its deadline", err)
		}
		synctest.Wait()
		n.wantCounts(1, 1)
		a.mustUnlock("1")
		n.wantCounts(1, 0)
		if b.mustLock("1", "x") == 0 {
			t.Error("the retry got no token")
		}
	})
}

func TestCancelCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		b.cancel("early") // overtakes its call
		_, err := b.lock(t.Context(), "early", "x")
		wantReason(t, err, coordv1.Reason_REASON_CALL_OVER)
		a.mustLock("1", "x")
		blocked := n.startBlockedLock(b, "1", "x")
		b.cancel("1")
		wantReason(t, (<-blocked).err, coordv1.Reason_REASON_CALL_OVER)
		n.wantCounts(1, 0)
		b.cancel("1")
		a.cancel("1") // releases the hold
		a.cancel("1")
		n.wantCounts(0, 0)
	})
}

// A call with a request id can be repeated after any error.
func TestRetryAfterUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		n.engine.failNext(raftstore.ErrUnknown)
		_, err := p.lock(t.Context(), "1", "x")
		wantMessage(t, err, coordv1.Reason_REASON_NO_LEADER,
			"lock x: outcome unknown: the leader could not confirm that the change was committed; retry, with the same request_id if the call has one")
		time.Sleep(time.Second) // until the log tries again in this term
		p.mustLock("1", "x")
		n.wantCounts(1, 0)
		n.engine.failNext(raftstore.ErrNotLeader)
		_, err = p.locks.Unlock(t.Context(), &coordv1.UnlockRequest{Lease: p.lease, RequestId: "1"})
		wantReason(t, err, coordv1.Reason_REASON_NO_LEADER)
		time.Sleep(time.Second)
		p.mustUnlock("1")
	})
}

func TestBlockedCallOutlivesItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustLock("1", "x")
		blocked := n.startBlockedLock(b, "1", "x")
		n.engine.follow("n2")
		wantReason(t, (<-blocked).err, coordv1.Reason_REASON_NO_LEADER)
		n.engine.lead()
		synctest.Wait()
		n.wantCounts(1, 1)
		retry := b.startLock("1", "x")
		synctest.Wait()
		n.wantCounts(1, 1)
		a.mustUnlock("1")
		if r := <-retry; r.err != nil {
			t.Errorf("the retry: %v", r.err)
		}
	})
}

// A client that knows the id of a session, but not its secret, does not learn the results of its calls.
func TestWrongSecretLearnsNoResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustLock("1", "x")
		blocked := n.startBlockedLock(b, "1", "x")
		thief := b.withConn(n.conn)
		thief.lease = &coordv1.Lease{SessionId: b.lease.GetSessionId(), Secret: a.lease.GetSecret()}
		unblock := n.engine.block()
		unlocked := make(chan struct{})
		go func() { a.mustUnlock("1"); close(unlocked) }() // grants the call of b
		synctest.Wait()
		stolen := thief.startLock("1", "x")
		synctest.Wait()
		unblock()
		wantReason(t, (<-stolen).err, coordv1.Reason_REASON_NOT_YOURS)
		<-unlocked
		if r := <-blocked; r.err != nil || r.token == 0 {
			t.Errorf("the owner of the session got token %d, %v", r.token, r.err)
		}
	})
}

// Under load the server refuses new calls, but never one that releases something.
func TestReleaseUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderWith(t, func(_ *server.Config, c *raftstore.Config) { c.MaxUncommittedBytes = 8 << 10 })
		p := n.newUnaryClient()
		p.mustLock("1", "x")
		p.mustAcquire("2", 3, 5)
		unblock := n.engine.block()
		proposed := p.startLock("3", "y")
		synctest.Wait()
		for i := range 100 {
			p.startLock(fmt.Sprint("full", i), "z")
		}
		synctest.Wait()
		_, err := p.lock(t.Context(), "4", "y")
		wantReason(t, err, coordv1.Reason_REASON_OVERLOADED)
		released := make(chan struct{})
		go func() {
			defer close(released)
			p.mustUnlock("1")
			p.mustRelease("5", "2", 1)
			if err := p.closeSession(); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		unblock()
		<-released
		<-proposed
	})
}
