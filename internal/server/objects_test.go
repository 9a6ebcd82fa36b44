package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	coordv1 "coordd.dev/api/coord/v1"
)

// A client without a stream loses its session with a hold, and its late Unlock tells it of the loss.
func TestRevokeHoldWithoutStream(t *testing.T) {
	runScript(t, func(_ *node, s *script) {
		s.do(`Lock request_id:"r" names:"x" names:"y"`)
		objects := coordv1.NewObjectServiceClient(s.conn)
		revoke := func(text string) (*coordv1.RevokeHoldResponse, error) {
			req := parseText(s.t, new(coordv1.RevokeHoldRequest), text)
			req.SessionId = s.lease.GetSessionId()
			return objects.RevokeHold(s.t.Context(), req)
		}
		for text, want := range map[string]coordv1.Reason{
			`kind:KIND_LOCK name:"x"`:           coordv1.Reason_REASON_INVALID,
			`name:"x" seq:1`:                    coordv1.Reason_REASON_INVALID,
			`kind:KIND_LOCK name:"other" seq:1`: coordv1.Reason_REASON_NOT_FOUND,
			`kind:KIND_LOCK name:"x" seq:2`:     coordv1.Reason_REASON_NOT_FOUND,
		} {
			_, err := revoke(text)
			wantReason(s.t, err, want)
		}
		r, _ := revoke(`kind:KIND_LOCK name:"x" seq:1`)
		wantText(s.t, r, `ends_within{seconds:3600} session_revoked:true other_objects:1`)
		r, _ = revoke(`kind:KIND_LOCK name:"y" seq:1 now:true`)
		wantText(s.t, r, `ends_within{} session_revoked:true other_objects:1`)
		_, err := coordv1.NewLockServiceClient(s.conn).Unlock(s.t.Context(), parseText(s.t, &coordv1.UnlockRequest{}, fmt.Sprintf(`lease{%v} request_id:"r"`, s.lease)))
		wantReason(s.t, err, coordv1.Reason_REASON_CALL_OVER)
	})
}

// The audit log names the hold, and says whether it was ended at once.
func TestRevokeHoldIsAudited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("root", allRights()))
		c := n.newStreamClientAs("root", 1)
		c.mustLock("x")
		req := &coordv1.RevokeHoldRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "x", SessionId: c.id, Seq: 1, Now: true}
		if _, err := coordv1.NewObjectServiceClient(n.as("root")).RevokeHold(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		c.wantOutcome(1, coordv1.Code_CODE_REVOKED)
		entries := n.auditEntries()
		e, want := entries[len(entries)-1], fmt.Sprintf("session=%016x seq=1 now=true", c.id)
		if e.Verb != "admin" || e.Resource != "lock/x" || e.Detail != want || e.Index == 0 {
			t.Errorf("the audit entry is %+v, want admin of lock/x with %q", e, want)
		}
	})
}
