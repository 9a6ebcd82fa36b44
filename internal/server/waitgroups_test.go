package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

func (p *unaryClient) add(id string, delta int32) (int64, error) {
	r, err := p.waitGroups.Add(p.t.Context(), &coordv1.AddRequest{Lease: p.lease, RequestId: id, Name: "g", Delta: delta})
	return r.GetCount(), err
}

// wantAdd changes the counter by delta and checks its new value.
func (p *unaryClient) wantAdd(id string, delta int32, want int64) {
	p.t.Helper()
	if got, err := p.add(id, delta); err != nil || got != want {
		p.t.Errorf("after Add(%d) the counter is %d, %v, want %d", delta, got, err, want)
	}
}

func (p *unaryClient) waitForGroup(id string, try bool) error {
	_, err := p.waitGroups.Wait(p.t.Context(), &coordv1.WaitRequest{Lease: p.lease, RequestId: id, Name: "g", Try: try})
	return err
}

func TestWaitGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		for range 3 { // a retry adds nothing
			a.wantAdd("1", 2, 2)
		}
		wantMessage(t, b.waitForGroup("try", true), coordv1.Reason_REASON_BUSY,
			"wait for g: would wait: its counter is 2; retry, or omit the try field to wait (use a new request_id)")
		blocked := make(chan error, 1)
		go func() { blocked <- b.waitForGroup("1", false) }()
		awaitWaiters(t, n.replica, core.Object{Kind: core.WaitGroup, Name: "g"}, 1)
		for range 2 {
			a.wantAdd("2", -1, 1)
		}
		a.wantAdd("3", -1, 0)
		if err := <-blocked; err != nil {
			t.Error(err)
		}
		a.wantAdd("4", 1, 1)
		if err := b.waitForGroup("1", false); err != nil {
			t.Errorf("a retry of Wait, after the counter has risen again: %v", err)
		}
		_, err := a.add("5", -2)
		if got := wantMessage(t, err, coordv1.Reason_REASON_INVALID,
			"add to g: the counter is 1 and would become negative; subtract no more than the current value (use a new request_id)"); got["value"] != "1" {
			t.Errorf("the metadata are %v, want the value 1", got)
		}
	})
}

// If a session ends before its Done, Wait returns an error until somebody deletes the wait group.
func TestWaitGroupCutShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), newUnaryClientWithTTL(t, n.conn, 10*time.Second)
		b.wantAdd("1", 1, 1)
		wantReason(t, a.delete("early", coordv1.Kind_KIND_WAIT_GROUP, "g"), coordv1.Reason_REASON_BUSY)
		for range 2 { // the first call waits until the session of b ends
			wantMessage(t, a.waitForGroup("1", false), coordv1.Reason_REASON_CUT_SHORT,
				"wait for g: the wait group was cut short: some of its tasks were never finished; "+
					"check which tasks are unfinished, and then delete the group or use another name")
		}
		if err := a.delete("late", coordv1.Kind_KIND_WAIT_GROUP, "g"); err != nil {
			t.Fatal(err)
		}
		if err := a.waitForGroup("2", true); err != nil {
			t.Errorf("Wait after the wait group was deleted: %v", err)
		}
	})
}
