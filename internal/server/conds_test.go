package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

func (p *unaryClient) awaitSignal(id, hold string, limit time.Duration) (uint64, error) {
	r, err := p.conds.AwaitSignal(p.t.Context(), &coordv1.AwaitSignalRequest{
		Lease: p.lease, RequestId: id, Name: "full", Hold: hold, Lock: "x", WaitLimit: durationpb.New(limit),
	})
	return r.GetToken(), err
}

func (p *unaryClient) startAwaitSignal(id, hold string) <-chan lockResult {
	done := make(chan lockResult, 1)
	go func() {
		token, err := p.awaitSignal(id, hold, time.Hour)
		done <- lockResult{token, err}
	}()
	return done
}

// wantSignal sends a signal and checks how many waiters it wakes.
func (p *unaryClient) wantSignal(id string, want int64) {
	p.t.Helper()
	r, err := p.conds.Signal(p.t.Context(), &coordv1.SignalRequest{Lease: p.lease, RequestId: id, Name: "full"})
	if err != nil || r.GetWoken() != want {
		p.t.Errorf("signal %s woke %d waiters, %v, want %d", id, r.GetWoken(), err, want)
	}
}

// AwaitSignal releases the lock while it waits, and returns with the lock. The retry of a signal wakes
// no further waiter.
func TestCond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		before := a.mustLock("l", "x")
		first := a.startAwaitSignal("w", "l")
		synctest.Wait()
		retry := a.startAwaitSignal("w", "l")
		b.mustLock("l", "x") // a has released it
		second := b.startAwaitSignal("w", "l")
		synctest.Wait()
		n.wantCounts(0, 2)
		for range 3 {
			b.wantSignal("s", 1)
		}
		one, again := <-first, <-retry
		if one.err != nil || one.token <= before || one != again {
			t.Errorf("AwaitSignal returned %v and its retry %v, want the same token above %d", one, again, before)
		}
		n.wantCounts(1, 1)
		_, err := a.lock(t.Context(), "l", "x")
		wantReason(t, err, coordv1.Reason_REASON_CALL_OVER)
		r, err := a.conds.Broadcast(t.Context(), &coordv1.BroadcastRequest{Lease: a.lease, RequestId: "all", Name: "full"})
		if err != nil || r.GetWoken() != 1 {
			t.Errorf("the broadcast woke %d waiters, %v, want 1", r.GetWoken(), err)
		}
		a.mustUnlock("w") // AwaitSignal has the lock now
		if r := <-second; r.err != nil || r.token <= one.token {
			t.Errorf("the second waiter got token %d, %v, want a token above %d", r.token, r.err, one.token)
		}
		b.wantSignal("nobody", 0)
	})
}

func TestAwaitSignalRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		_, err := p.awaitSignal("1", "none", time.Second)
		wantReason(t, err, coordv1.Reason_REASON_NOT_FOUND)
		p.mustLock("l", "x", "y")
		_, err = p.awaitSignal("2", "l", time.Second)
		wantMessage(t, err, coordv1.Reason_REASON_INVALID, "await signal of full: "+
			"the hold field does not refer to a call that holds this lock exclusively; use the request_id of its Lock (use a new request_id)")
		n.wantCounts(1, 0)
		p.mustUnlock("l")
		p.mustLock("l2", "x")
		for range 2 {
			_, err = p.awaitSignal("3", "l2", time.Second)
			wantMessage(t, err, coordv1.Reason_REASON_TIMED_OUT, "await signal of full: the wait limit expired while waiting for a signal "+
				"or reacquiring the lock, so the lock is not held; acquire the lock and check the condition again (use a new request_id)")
		}
		n.wantCounts(0, 0)
	})
}
