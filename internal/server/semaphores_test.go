package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

func (p *unaryClient) acquire(id string, count, limit int64) error {
	_, err := p.semaphores.Acquire(p.t.Context(), &coordv1.AcquireRequest{
		Lease: p.lease, RequestId: id, Name: "s", Count: count, Limit: limit,
	})
	return err
}

func (p *unaryClient) mustAcquire(id string, count, limit int64) {
	p.t.Helper()
	if err := p.acquire(id, count, limit); err != nil {
		p.t.Fatalf("acquire: %v", err)
	}
}

func (p *unaryClient) release(id, hold string, count int64) error {
	_, err := p.semaphores.Release(p.t.Context(), &coordv1.ReleaseRequest{
		Lease: p.lease, RequestId: id, Hold: hold, Count: count,
	})
	return err
}

func (p *unaryClient) mustRelease(id, hold string, count int64) {
	p.t.Helper()
	if err := p.release(id, hold, count); err != nil {
		p.t.Fatalf("release: %v", err)
	}
}

// wantPermits checks how many permits of the semaphore are taken.
func (p *unaryClient) wantPermits(want int64) {
	p.t.Helper()
	_, err := p.semaphores.Acquire(p.t.Context(), &coordv1.AcquireRequest{
		Lease: p.lease, RequestId: time.Now().String(), Name: "s", Count: 5, Try: true,
	})
	d, ok := errorDetail[*coordv1.Description](err)
	if !ok || d.GetHeld() != want {
		p.t.Errorf("%d permits are taken, want %d (%v)", d.GetHeld(), want, err)
	}
	time.Sleep(time.Millisecond) // so that the next call has another request id
}

// A retry of Release releases nothing more, whether it released a part or the rest.
func TestRetryOfRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustAcquire("a", 4, 5)
		for range 3 {
			a.mustRelease("r", "a", 1)
			b.wantPermits(3)
		}
		err := a.release("too many", "a", 4)
		if got := wantReason(t, err, coordv1.Reason_REASON_INVALID).GetMetadata()["value"]; got != "3" {
			t.Errorf("the error says that the call holds %s permits, want 3", got)
		}
		b.mustAcquire("b", 1, 0)
		b.wantPermits(4)
		for range 2 {
			a.mustRelease("", "a", 0)
			b.wantPermits(1)
		}
		for range 2 {
			wantReason(t, a.release("late", "a", 1), coordv1.Reason_REASON_NOT_FOUND)
		}
		b.wantPermits(1)
	})
}

func TestSemaphoreLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		wantLimit := func(err error, reason coordv1.Reason, want string) {
			t.Helper()
			if got := wantReason(t, err, reason).GetMetadata()["value"]; got != want {
				t.Errorf("the error names the limit %s, want %s", got, want)
			}
		}
		wantMessage(t, a.acquire("1", 1, 0), coordv1.Reason_REASON_NOT_FOUND, "acquire s: there is no semaphore with this name, "+
			"and the call specifies no limit to create it with; specify a limit (use a new request_id)")
		a.mustAcquire("2", 0, 5) // one permit
		b.wantPermits(1)
		wantLimit(a.acquire("3", 1, 4), coordv1.Reason_REASON_MISMATCH, "5")
		wantLimit(a.acquire("4", 6, 0), coordv1.Reason_REASON_INVALID, "5")
		blocked := make(chan error, 1)
		go func() { blocked <- b.acquire("5", 5, 0) }()
		awaitWaiters(t, n.replica, core.Object{Kind: core.Semaphore, Name: "s"}, 1)
		for range 2 {
			if _, err := a.semaphores.Resize(t.Context(), &coordv1.ResizeRequest{
				Lease: a.lease, RequestId: "6", Name: "s", Limit: 4,
			}); err != nil {
				t.Fatal(err)
			}
		}
		wantLimit(<-blocked, coordv1.Reason_REASON_INVALID, "4") // it waits for more than the new limit
	})
}

func TestSlots(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		const acquire = `Acquire request_id:"a" name:"s" limit:9 count:4`
		s.want(acquire, `slots:[0,1,2,3]`)
		s.do(`Release hold:"a" slots:1`)
		s.do(`Release hold:"a" count:1`)
		s.refused(`Release hold:"a" slots:[0,1]`, "INVALID", "holds all these slots")
		s.want(acquire, `slots:[0,2]`)
		wantText(s.t, &coordv1.Party{Slots: n.firstListed(coordv1.Kind_KIND_SEMAPHORE).GetHolder().GetSlots()}, `slots{count:1} slots{first:2 count:1}`)
		s.want(`LockAll request_id:"all" arms{kind:KIND_SEMAPHORE name:"t" limit:1} arms{kind:KIND_SEMAPHORE name:"s" count:2} arms{kind:KIND_LOCK name:"x"}`,
			`semaphores{name:"s" slots:[1,3]} semaphores{name:"t" slots:0}`)
		s.refused(`LockAll request_id:"all" arms{kind:KIND_LOCK name:"x"}`, "INVALID", reusedID)
		s.want(`Select arms{kind:KIND_LOCK name:"x"} arms{kind:KIND_SEMAPHORE name:"s"}`, `arm:1 slots:4`)
		s.want(`Acquire name:"bytes" limit:1000000 count:5000`, ``)
	})
}

func TestGroupsTakeTurns(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		s.do(`Acquire name:"s" limit:1`)
		for range 3 {
			s.park(`Acquire name:"s" group:"a"`)
		}
		s.park(`Select arms{kind:KIND_SEMAPHORE name:"s"} group:"b"`)
		s.park(`LockAll arms{kind:KIND_SEMAPHORE name:"s"} group:"c"`)
		order := ""
		for _, w := range n.explain(coordv1.Kind_KIND_SEMAPHORE, "s").GetDescription().GetWaiters() {
			order += w.GetGroup()
		}
		if order != "abcaa" {
			s.t.Errorf("the groups wait in the order %s, want abcaa", order)
		}
	})
}
