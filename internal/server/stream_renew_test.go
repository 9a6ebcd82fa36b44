package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/raftstore"
)

func (c *streamClient) sendRenewal() {
	c.sendFrame(&coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Renew{Renew: &coordv1.RenewFrame{}}})
}

func (c *streamClient) wantRenewal(want coordv1.Renewal) {
	c.t.Helper()
	if response, err := c.stream.Recv(); response.GetRenewal() != want {
		c.t.Errorf("the response is %v, %v; want %v", response, err, want)
	}
}

func TestRenewalOnAStream(t *testing.T) {
	runEach(t, map[string]func(*node, *streamClient){
		"keeps the session": func(n *node, a *streamClient) {
			for range 3 {
				time.Sleep(testTTL / 2)
				a.sendRenewal()
				a.wantRenewal(coordv1.Renewal_RENEWAL_RENEWED)
			}
			n.wantCounts(1, 0)
		},
		"waits for its commit": func(n *node, a *streamClient) {
			time.AfterFunc(time.Second, n.engine.block())
			began := time.Now()
			a.sendRenewal()
			if a.wantRenewal(coordv1.Renewal_RENEWAL_RENEWED); time.Since(began) < time.Second {
				n.t.Error("the response came before the commit")
			}
		},
		"ends the stream if its outcome is unknown": func(n *node, a *streamClient) {
			n.engine.failNext(raftstore.ErrUnknown)
			a.sendRenewal()
			if response, err := a.stream.Recv(); err == nil {
				n.t.Errorf("the response is %v", response)
			}
		},
		"reports a revocation": func(n *node, a *streamClient) {
			if err := n.revoke(a.id, false); err != nil {
				n.t.Fatal(err)
			}
			a.wantOutcome(a.seq, coordv1.Code_CODE_RECALLED)
			a.sendRenewal()
			a.wantRenewal(coordv1.Renewal_RENEWAL_REVOKED)
		},
		"must wait for the previous response": func(_ *node, a *streamClient) {
			a.sendRenewal()
			a.sendRenewal()
			a.wantStreamEnd(coordv1.Reason_REASON_INVALID)
		},
	}, func(t *testing.T, test func(*node, *streamClient)) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		a.mustLock("x")
		synctest.Wait()
		test(n, a)
	})
}
