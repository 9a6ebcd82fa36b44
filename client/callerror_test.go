package client

import (
	"errors"
	"fmt"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/apierror"
)

// The client understands each reason that the server can send.
func TestReasonsRoundTrip(t *testing.T) {
	sentinels := map[coordv1.Reason]error{
		coordv1.Reason_REASON_INVALID:         ErrInvalid,
		coordv1.Reason_REASON_NO_LEADER:       ErrNoLeader,
		coordv1.Reason_REASON_UNKNOWN_OUTCOME: ErrUnknown,
		coordv1.Reason_REASON_SESSION_OVER:    ErrLost,
		coordv1.Reason_REASON_NOT_YOURS:       ErrLost,
		coordv1.Reason_REASON_LIMIT:           ErrLimit,
		coordv1.Reason_REASON_OVERLOADED:      ErrUnavailable,
		coordv1.Reason_REASON_STOPPING:        ErrUnavailable,
		coordv1.Reason_REASON_NOT_FOUND:       ErrNotFound,
		coordv1.Reason_REASON_OLD_EPOCH:       ErrUnavailable,
		coordv1.Reason_REASON_GAP:             ErrUnavailable,
		coordv1.Reason_REASON_BUSY:            ErrBusy,
		coordv1.Reason_REASON_MISMATCH:        ErrMismatch,
		coordv1.Reason_REASON_RESTORED:        ErrRestoring,
		coordv1.Reason_REASON_UNAUTHENTICATED: ErrForbidden,
		coordv1.Reason_REASON_FORBIDDEN:       ErrForbidden,
		coordv1.Reason_REASON_CLOSED:          ErrClosed,
		coordv1.Reason_REASON_CUT_SHORT:       ErrCutShort,
		coordv1.Reason_REASON_DEADLOCK:        ErrDeadlock,
		coordv1.Reason_REASON_TIMED_OUT:       nil,
		coordv1.Reason_REASON_CALL_OVER:       nil,
		coordv1.Reason_REASON_UNFIT:           nil,
		coordv1.Reason_REASON_WRONG_CLUSTER:   ErrWrongCluster,
	}
	for n := range coordv1.Reason_name {
		reason := coordv1.Reason(n)
		if reason == coordv1.Reason_REASON_UNSPECIFIED {
			continue
		}
		want, known := sentinels[reason]
		if !known {
			t.Errorf("%v has no exported error", reason)
		}
		err := apierror.New(reason, "open session", "no leader", "retry", map[string]string{"leader": "n2:7600"})
		r := rpcerror.Decode(fmt.Errorf("wrapped: %w", err))
		if r.Reason != reason || r.Metadata["leader"] != "n2:7600" || want != nil && !errors.Is(r, want) ||
			errors.Is(want, ErrUnavailable) && !errors.Is(r, ErrUnavailable) {
			t.Errorf("the client read reason %v as %v (%v)", reason, r.Reason, r)
		}
		if rpcerror.ClassOf(reason).Scope == 0 {
			t.Errorf("%v has no class", reason)
		}
		if _, over := sessionOver(r); over != errors.Is(r, ErrLost) {
			t.Errorf("%v: sessionOver returned %v", reason, over)
		}
	}
}
