package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

func (p *unaryClient) delete(id string, kind coordv1.Kind, name string) error {
	_, err := p.objects.DeleteObject(p.t.Context(), &coordv1.DeleteObjectRequest{Lease: p.lease, RequestId: id, Kind: kind, Name: name})
	return err
}

func (p *unaryClient) selectArm(req *coordv1.SelectRequest) (*coordv1.SelectResponse, error) {
	req.Lease = p.lease
	return p.selects.Select(p.t.Context(), req)
}

func receiveArm(name string, ack bool) *coordv1.Arm {
	return &coordv1.Arm{Kind: coordv1.Kind_KIND_CHAN, Name: name, Side: coordv1.Side_SIDE_RECEIVE, Limit: -1, Acknowledge: ack}
}

func sendArm(name, element string, capacity int64) *coordv1.Arm {
	return &coordv1.Arm{
		Kind: coordv1.Kind_KIND_CHAN, Name: name, Side: coordv1.Side_SIDE_SEND, Limit: capacity, Element: []byte(element),
	}
}

// Select proceeds with one arm and leaves the queues of all others. A retry gets the same arm.
func TestSelect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustLock("l", "x")
		arms := []*coordv1.Arm{lockArm("x"), receiveArm("c", true)}
		_, err := b.selectArm(&coordv1.SelectRequest{RequestId: "try", Arms: arms, Try: true})
		wantReason(t, err, coordv1.Reason_REASON_BUSY)
		selected := make(chan *coordv1.SelectResponse, 2)
		for range 2 {
			go func() {
				r, err := b.selectArm(&coordv1.SelectRequest{RequestId: "1", Arms: arms})
				if err != nil {
					t.Error(err)
				}
				selected <- r
			}()
		}
		synctest.Wait()
		n.wantCounts(1, 1)
		a.mustSend("s", "one", 3)
		for range 2 {
			if r := <-selected; r.GetArm() != 1 || string(r.GetData()) != "one" || r.GetToken() == 0 || r.GetAttempt() != 1 {
				t.Errorf("Select returned %v, want the element one of arm 1", r)
			}
		}
		a.mustUnlock("l") // b does not wait for the lock any more
		n.wantCounts(1, 0)
		wantReason(t, a.delete("used", coordv1.Kind_KIND_CHAN, "c"), coordv1.Reason_REASON_BUSY) // b has not acknowledged its element
		if err := b.acknowledge("2", "1"); err != nil {
			t.Error(err)
		}
		n.wantCounts(0, 0)
	})
}

// With InOrder, Select takes the first arm that is ready.
func TestSelectInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		arms := []*coordv1.Arm{
			{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: "s", Limit: 2},
			{Kind: coordv1.Kind_KIND_WAIT_GROUP, Name: "g"},
			{Kind: coordv1.Kind_KIND_ONCE, Name: "o"},
			sendArm("c", "one", 1),
		}
		for i, want := range []uint32{0, 0, 1, 1} { // the semaphore has two permits, the counter of the wait group stays zero
			r, err := p.selectArm(&coordv1.SelectRequest{RequestId: fmt.Sprint(i), Arms: arms, InOrder: true})
			if err != nil || r.GetArm() != want {
				t.Errorf("select %d took arm %d, %v, want arm %d", i, r.GetArm(), err, want)
			}
		}
		if r, err := p.selectArm(&coordv1.SelectRequest{RequestId: "o", Arms: arms[2:], InOrder: true}); err != nil || r.GetToken() == 0 {
			t.Errorf("a new once: Select returned %v, %v, want a token", r, err)
		}
		if err := p.complete(&coordv1.CompleteRequest{Run: "o", RequestId: "done", Result: []byte("42")}); err != nil {
			t.Error(err)
		}
		r, err := p.selectArm(&coordv1.SelectRequest{RequestId: "o2", Arms: arms[2:], InOrder: true})
		if err != nil || string(r.GetData()) != "42" || r.GetEnd() != coordv1.OnceEnd_ONCE_END_RETURNED {
			t.Errorf("a completed once: Select returned %v, %v, want the result 42", r, err)
		}
		wantReason(t, p.closeChannel("close"), coordv1.Reason_REASON_NOT_FOUND) // nothing was sent to it
	})
}

// If one of several arms is refused, the error names it.
func TestSelectClosedChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		p.mustLock("l", "x")
		p.mustSend("1", "one", 1)
		if err := p.closeChannel("2"); err != nil {
			t.Fatal(err)
		}
		_, err := p.selectArm(&coordv1.SelectRequest{RequestId: "3", Arms: []*coordv1.Arm{lockArm("x"), sendArm("c", "two", 1)}})
		got := wantMessage(t, err, coordv1.Reason_REASON_CLOSED, "select x and 1 more: the channel c is closed, and nothing was sent; send to another channel")
		if got["arm"] != "1" {
			t.Errorf("the metadata are %v, want arm 1", got)
		}
		_, err = p.selectArm(&coordv1.SelectRequest{RequestId: "4", Arms: []*coordv1.Arm{lockArm("x"), receiveArm("c", false), sendArm("c", "", 9)}})
		wantReason(t, err, coordv1.Reason_REASON_MISMATCH)
	})
}

// LockAll gets objects of different kinds in one step, in whatever order the call names them.
func TestLockAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustLock("l", "x")
		done := make(chan error, 1)
		go func() {
			r, err := b.selects.LockAll(t.Context(), &coordv1.LockAllRequest{Lease: b.lease, RequestId: "1", Arms: []*coordv1.Arm{
				{Kind: coordv1.Kind_KIND_ELECTION, Name: "e", Value: "b:80"}, {Kind: coordv1.Kind_KIND_SEMAPHORE, Name: "s", Limit: 2, Count: 2}, lockArm("x"),
			}})
			if err == nil && r.GetToken() == 0 {
				t.Error("LockAll returned no token")
			}
			done <- err
		}()
		synctest.Wait()
		n.wantCounts(1, 1)
		a.wantLeader("")
		a.mustUnlock("l")
		if err := <-done; err != nil {
			t.Error(err)
		}
		a.wantLeader("b:80")
		b.mustUnlock("1")
		a.wantLeader("")
	})
}

// A call that overtakes others because of its priority can complete a cycle of waits. Then it is
// refused.
func TestDeadlockByPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, p := n.newStreamClient(1), n.newUnaryClient()
		p.mustLock("held", "y")
		x := a.mustLock("x").GetSeq()
		a.send(waitOp(&coordv1.Wait{
			Arms: []*coordv1.Arm{lockArm("y")}, Lineage: []*coordv1.NamedHold{{SessionId: a.id, Seq: x}},
		}))
		synctest.Wait()
		result := make(chan error, 1)
		go func() {
			_, err := p.selects.LockAll(t.Context(), &coordv1.LockAllRequest{
				Lease: p.lease, RequestId: "1", Priority: 1, Arms: []*coordv1.Arm{lockArm("x"), lockArm("y")},
			})
			result <- err
		}()
		select {
		case err := <-result:
			wantReason(t, err, coordv1.Reason_REASON_DEADLOCK)
			if _, ok := errorDetail[*coordv1.CycleWait](err); !ok {
				t.Errorf("the error does not describe the cycle: %v", err)
			}
		case <-time.After(time.Second):
			t.Error("the call waits in a deadlock")
		}
	})
}
