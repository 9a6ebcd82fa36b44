package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

func (p *unaryClient) begin(req *coordv1.BeginRequest) (*coordv1.BeginResponse, error) {
	req.Lease, req.Name = p.lease, "o"
	return p.onces.Begin(p.t.Context(), req)
}

func (p *unaryClient) complete(req *coordv1.CompleteRequest) error {
	req.Lease = p.lease
	_, err := p.onces.Complete(p.t.Context(), req)
	return err
}

// Two clients run a once: the first gives up, the second completes it. Each request is sent twice and
// has one effect.
func TestOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		first, err := a.begin(&coordv1.BeginRequest{RequestId: "1"})
		if err != nil || first.GetToken() == 0 || first.GetEnd() != 0 {
			t.Fatalf("the first Begin returned %v, %v, want a token", first, err)
		}
		retry, err := a.begin(&coordv1.BeginRequest{RequestId: "1"})
		if err != nil || retry.GetToken() != first.GetToken() {
			t.Errorf("the retry returned %v, %v, want token %d", retry, err, first.GetToken())
		}
		_, err = b.begin(&coordv1.BeginRequest{RequestId: "try", Try: true})
		wantReason(t, err, coordv1.Reason_REASON_BUSY)
		if d, _ := errorDetail[*coordv1.Description](err); len(d.GetHolders()) != 1 {
			t.Errorf("the error describes the once as %v, want one holder", d)
		}
		for range 2 {
			if _, err := a.onces.Abandon(t.Context(), &coordv1.AbandonRequest{Lease: a.lease, Run: "1"}); err != nil {
				t.Fatal(err)
			}
		}
		wantReason(t, a.complete(&coordv1.CompleteRequest{Run: "1", RequestId: "late"}), coordv1.Reason_REASON_NOT_FOUND)
		second, err := b.begin(&coordv1.BeginRequest{RequestId: "1"})
		if err != nil || second.GetToken() <= first.GetToken() {
			t.Fatalf("the second client got %v, %v, want a token above %d", second, err, first.GetToken())
		}
		result := make(chan *coordv1.BeginResponse, 1)
		go func() {
			r, err := a.begin(&coordv1.BeginRequest{RequestId: "2", ResultOnly: true})
			if err != nil {
				t.Error(err)
			}
			result <- r
		}()
		synctest.Wait()
		wantReason(t, a.delete("used", coordv1.Kind_KIND_ONCE, "o"), coordv1.Reason_REASON_BUSY)
		for range 2 {
			if err := b.complete(&coordv1.CompleteRequest{Run: "1", RequestId: "3", Result: []byte("42")}); err != nil {
				t.Fatal(err)
			}
		}
		if r := <-result; string(r.GetResult()) != "42" || r.GetEnd() != coordv1.OnceEnd_ONCE_END_RETURNED || r.GetToken() != 0 {
			t.Errorf("the client that waited for the result got %v, want 42", r)
		}
		for range 2 {
			r, err := a.begin(&coordv1.BeginRequest{RequestId: "4"})
			if err != nil || string(r.GetResult()) != "42" || r.GetToken() != 0 {
				t.Errorf("a later Begin returned %v, %v, want the result 42", r, err)
			}
		}
	})
}

func TestOnceThatPanicked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		if _, err := p.begin(&coordv1.BeginRequest{RequestId: "1"}); err != nil {
			t.Fatal(err)
		}
		if err := p.complete(&coordv1.CompleteRequest{
			Run: "1", RequestId: "2", Result: []byte("boom"), End: coordv1.OnceEnd_ONCE_END_PANICKED,
		}); err != nil {
			t.Fatal(err)
		}
		r, err := p.begin(&coordv1.BeginRequest{RequestId: "3"})
		if err != nil || r.GetEnd() != coordv1.OnceEnd_ONCE_END_PANICKED || string(r.GetResult()) != "boom" {
			t.Errorf("Begin returned %v, %v, want the panic boom", r, err)
		}
	})
}

// A result that expires is removed by no session, and the next caller runs the function again.
func TestOnceIsKept(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		s.do(`Begin request_id:"run" name:"o"`)
		s.do(`Complete run:"run" result:"r" keep{seconds:60}`)
		time.Sleep(20 * time.Second)
		s.want(`Begin name:"o"`, `end:ONCE_END_RETURNED result:"r" expires_in{seconds:40}`)
		s.want(`Select arms{kind:KIND_ONCE name:"o"}`, `end:ONCE_END_RETURNED data:"r" expires_in{seconds:40}`)
		wantChanges(s.t, n.watch(&coordv1.WatchRequest{After: new(uint64(1))}), "2 o ended completed of 1", "3 o removed of 0")
		s.want(`Begin name:"o"`, ``)
	})
}
