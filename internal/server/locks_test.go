package server_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

func TestLockSeveralInOneStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustLock("1", "b")
		all := b.startLock("1", "c", "b", "a")
		synctest.Wait()
		n.wantCounts(1, 1)
		_, err := a.tryLock("2", "a") // b does not hold a, but is ahead
		wantReason(t, err, coordv1.Reason_REASON_BUSY)
		a.mustUnlock("1")
		if r := <-all; r.err != nil || r.token == 0 {
			t.Errorf("the call for three locks got token %d, %v", r.token, r.err)
		}
		n.wantCounts(1, 0)
		_, err = a.tryLock("3", "c")
		wantReason(t, err, coordv1.Reason_REASON_BUSY)
	})
}

func TestReadersHaveNoToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		for range 2 {
			p := n.newUnaryClient()
			r, err := p.locks.Lock(t.Context(), &coordv1.LockRequest{Lease: p.lease, RequestId: "r", Names: []string{"x"}, Shared: true})
			if err != nil || r.GetToken() != 0 {
				t.Errorf("the reader got token %d, %v, want token 0", r.GetToken(), err)
			}
		}
		n.wantCounts(2, 0)
	})
}

// A refused TryLock says who holds the lock, since when and why.
func TestBusyLockNamesItsHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		held, err := a.locks.Lock(t.Context(), &coordv1.LockRequest{Lease: a.lease, RequestId: "1", Names: []string{"deploy"}, Note: "release 7"})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		n.startBlockedLock(b, "1", "deploy")
		_, err = b.tryLock("2", "deploy")
		wantMessage(t, err, coordv1.Reason_REASON_BUSY, "lock deploy: would wait: held 2m0s by host-a pid 812 (release 7), 1 ahead in the queue; "+
			"retry, or omit the try field to wait (use a new request_id)")
		d, _ := errorDetail[*coordv1.Description](err)
		if h := d.GetHolders(); len(h) != 1 || h[0].GetToken() != held.GetToken() || d.GetWaiting() != 1 {
			t.Errorf("the error describes the lock as %v", d)
		}
		_, err = b.tryLock("2", "deploy")
		wantReason(t, err, coordv1.Reason_REASON_BUSY)
		a.mustUnlock("1")
		_, err = b.tryLock("2", "deploy") // a retry gets the old answer, although the lock is free
		wantReason(t, err, coordv1.Reason_REASON_BUSY)
	})
}

// Clients in other languages than Go accept only 8 KiB of trailers. They still learn that a semaphore is
// busy, however long the descriptions of its holders are.
func TestBusyFitsIntoShortTrailers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithMaxHeaderListSize(8<<10),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return n.listener.DialContext(ctx) }))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		opened, err := coordv1.NewSessionServiceClient(conn).OpenSession(t.Context(), &coordv1.OpenSessionRequest{
			Ttl: durationpb.New(3600e9), Who: &coordv1.Who{Name: strings.Repeat("w", 3_000)},
		})
		if err != nil {
			t.Fatal(err)
		}
		acquire := func(id string, count int64) error {
			_, err := coordv1.NewSemaphoreServiceClient(conn).Acquire(t.Context(), &coordv1.AcquireRequest{
				Lease: opened.GetLease(), RequestId: id, Name: "s", Count: count, Limit: 8, Try: true, Note: strings.Repeat("n", 3_000),
			})
			return err
		}
		for i := range 8 {
			if err := acquire(fmt.Sprint(i), 1); err != nil {
				t.Fatal(err)
			}
		}
		wantReason(t, acquire("one more", 1), coordv1.Reason_REASON_BUSY)
	})
}

// The wait limit counts in the time of the cluster. A retry gets the same answer, even if the lock is
// free by then.
func TestWaitLimit(t *testing.T) {
	type testCase struct {
		limit *durationpb.Duration
		want  time.Duration
	}
	runEach(t, map[string]testCase{
		"given":     {durationpb.New(5 * time.Second), 5 * time.Second},
		"not given": {nil, 30 * time.Second},
		"zero":      {durationpb.New(0), 30 * time.Second},
	}, func(t *testing.T, test testCase) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustLock("1", "x")
		begin := time.Now()
		req := &coordv1.LockRequest{Lease: b.lease, RequestId: "1", Names: []string{"x"}, WaitLimit: test.limit}
		_, err := b.locks.Lock(t.Context(), req)
		wantReason(t, err, coordv1.Reason_REASON_TIMED_OUT)
		if d := time.Since(begin); d < test.want || d > test.want+time.Second {
			t.Errorf("the call timed out after %v, want %v", d, test.want)
		}
		a.mustUnlock("1")
		retried := time.Now()
		_, err = b.locks.Lock(t.Context(), req)
		wantReason(t, err, coordv1.Reason_REASON_TIMED_OUT)
		if d := time.Since(retried); d > time.Second {
			t.Errorf("the retry took %v", d)
		}
		b.mustLock("2", "x")
	})
}

// A lock with a minimum hold outlasts its release. Watches show both steps; the history and the metrics
// have one hold.
func TestMinHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", allRights()))
		n.inspect = coordv1.NewInspectServiceClient(n.as("p"))
		s := newScript(t, n.as("p"))
		s.do(`Lock request_id:"held" names:"x" min_hold{seconds:60}`)
		time.Sleep(20 * time.Second)
		for range 2 {
			s.do(`Unlock request_id:"held"`)
		}
		s.refused(`Lock names:"x" try:true`, "BUSY", "minimum hold expires in 40s")
		wantChanges(t, n.watch(&coordv1.WatchRequest{After: new(uint64(1))}), "2 x delayed released of 1", "3 x ended delay_over of 1")
		past, err := n.inspect.GetHistory(t.Context(), &coordv1.GetHistoryRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "x"})
		if err != nil || len(past.GetHolds()) != 1 || past.GetHolds()[0].GetHeld().AsDuration() != time.Minute {
			t.Errorf("the history is %v, %v, want one hold of a minute", past, err)
		}
		if got := metricValues(t, n.metrics)["coord.lock.hold.duration"]; got != 1 {
			t.Errorf("the metrics have %d holds, want 1", got)
		}
		s.do(`Lock names:"x" try:true`)
	})
}
