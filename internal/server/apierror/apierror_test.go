package apierror

import (
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/raftstore"
)

// Clients in all languages rely on these codes, so the test repeats the table.
func TestCodesOfReasons(t *testing.T) {
	want := map[coordv1.Reason]codes.Code{
		coordv1.Reason_REASON_INVALID:         codes.InvalidArgument,
		coordv1.Reason_REASON_NO_LEADER:       codes.Unavailable,
		coordv1.Reason_REASON_UNKNOWN_OUTCOME: codes.Unknown,
		coordv1.Reason_REASON_SESSION_OVER:    codes.FailedPrecondition,
		coordv1.Reason_REASON_NOT_YOURS:       codes.PermissionDenied,
		coordv1.Reason_REASON_OLD_EPOCH:       codes.Aborted,
		coordv1.Reason_REASON_GAP:             codes.Aborted,
		coordv1.Reason_REASON_LIMIT:           codes.ResourceExhausted,
		coordv1.Reason_REASON_OVERLOADED:      codes.ResourceExhausted,
		coordv1.Reason_REASON_STOPPING:        codes.Unavailable,
		coordv1.Reason_REASON_NOT_FOUND:       codes.NotFound,
		coordv1.Reason_REASON_BUSY:            codes.Aborted,
		coordv1.Reason_REASON_TIMED_OUT:       codes.Aborted,
		coordv1.Reason_REASON_MISMATCH:        codes.FailedPrecondition,
		coordv1.Reason_REASON_CALL_OVER:       codes.FailedPrecondition,
		coordv1.Reason_REASON_CLOSED:          codes.FailedPrecondition,
		coordv1.Reason_REASON_CUT_SHORT:       codes.FailedPrecondition,
		coordv1.Reason_REASON_DEADLOCK:        codes.Aborted,
		coordv1.Reason_REASON_UNAUTHENTICATED: codes.Unauthenticated,
		coordv1.Reason_REASON_FORBIDDEN:       codes.PermissionDenied,
		coordv1.Reason_REASON_UNFIT:           codes.FailedPrecondition,
		coordv1.Reason_REASON_RESTORED:        codes.Unavailable,
		coordv1.Reason_REASON_WRONG_CLUSTER:   codes.FailedPrecondition,
	}
	for number, name := range coordv1.Reason_name {
		reason := coordv1.Reason(number)
		if reason == coordv1.Reason_REASON_UNSPECIFIED {
			continue
		}
		code, ok := want[reason]
		if !ok {
			t.Errorf("%s is new: add its code to this test", name)
		}
		err := New(reason, "call", "why", "what to do", map[string]string{"key": "value"})
		if got := status.Code(err); got != code {
			t.Errorf("%s has the code %v, want %v", name, got, code)
		}
		info := errorInfo(err)
		if info.GetDomain() != "coordd.dev" || info.GetReason() != strings.TrimPrefix(name, "REASON_") ||
			info.GetMetadata()["key"] != "value" {
			t.Errorf("%s has the details %v", name, info)
		}
		if message := status.Convert(err).Message(); message != "call: why; what to do" {
			t.Errorf("%s has the message %q", name, message)
		}
	}
}

// An error says when to retry only if waiting helps.
func TestRetryDelays(t *testing.T) {
	for limit, waitingHelps := range map[string]bool{
		"sessions": true, "connection": true, "client": true, "watches": true, "calls": true,
		"waiters": true, "waits": true, "elements": true, "balances": true,
		"": false, "leases": false, "backup": false, "members": false, "object": false, "session": false, "cluster": false,
	} {
		err := New(coordv1.Reason_REASON_LIMIT, "", "call", "", map[string]string{"limit": limit})
		if (retryDelay(err) > 0) != waitingHelps {
			t.Errorf("the error for limit %q says to retry after %v, but waiting helps: %t", limit, retryDelay(err), waitingHelps)
		}
	}
	for number := range coordv1.Reason_name {
		reason := coordv1.Reason(number)
		if err := New(reason, "", "call", "", nil); (retryDelay(err) > 0) != (reason == coordv1.Reason_REASON_OVERLOADED) {
			t.Errorf("the error for %v says to retry after %v", reason, retryDelay(err))
		}
	}
}

func TestMetadataCarriesMessageParts(t *testing.T) {
	for _, test := range []struct {
		err  error
		want map[string]string
	}{
		{Invalid("lock a: b; c", "a: b; c is repeated", "remove a: b; c"), map[string]string{"op": "lock a: b; c", "cause": "a: b; c is repeated", "hint": "remove a: b; c"}},
		{Unfit("", "a: b; c", ""), map[string]string{"cause": "a: b; c"}},
		{Stopping("n2"), map[string]string{"cause": "the node is shutting down", "hint": "use another node", "nodes": "n2"}},
		{Wrap(coordv1.Reason_REASON_UNFIT, "upgrade", rpcerror.New("", "a; b is down", "start it")), map[string]string{"op": "upgrade", "cause": "a; b is down", "hint": "start it"}},
	} {
		if got := errorInfo(test.err).GetMetadata(); !maps.Equal(got, test.want) {
			t.Errorf("metadata = %q, want %q", got, test.want)
		}
		if got, want := rpcerror.FromStatus(test.err).Error(), status.Convert(test.err).Message(); got != want {
			t.Errorf("joined parts = %q, want %q", got, want)
		}
	}
}

func TestLargePartsFitInTrailers(t *testing.T) {
	for _, unit := range []string{"x", "é", "x\xff"} {
		long := strings.Repeat(unit, 8<<10)
		for _, metadata := range []map[string]string{nil, {metaLeader: strings.Repeat("x", 8<<10)}} {
			err := New(coordv1.Reason_REASON_OVERLOADED, long, long, long, metadata)
			if n := trailerSize(status.Convert(err)); n > maxErrorBytes || !HasReason(err) {
				t.Errorf("%q: got %d bytes of trailers with reason %v", unit, n, rpcerror.ReasonOf(err))
			}
			if n := len(errorInfo(err).GetMetadata()); metadata == nil && n != 3 {
				t.Errorf("%q: got %d parts, want 3", unit, n)
			}
		}
	}
}

func TestReasonsOfRefusals(t *testing.T) {
	want := map[machine.Refusal]string{
		machine.RefusedOver: "SESSION_OVER", machine.RefusedNotYours: "NOT_YOURS",
		machine.RefusedOldEpoch: "OLD_EPOCH", machine.RefusedGap: "GAP",
		machine.RefusedInvalid: "INVALID", machine.RefusedReusedID: "INVALID", machine.RefusedLimit: "LIMIT",
		machine.RefusedForgottenID: "CALL_OVER", machine.RefusedTooManyIDs: "LIMIT",
		machine.RefusedRevoked: "SESSION_OVER", machine.RefusedUnready: "NO_LEADER", machine.RefusedRestored: "RESTORED",
	}
	for r := machine.Refusal(1); ; r++ {
		err := SessionRefused(7, r)
		if status.Code(err) == codes.Internal {
			if int(r) != len(want)+1 {
				t.Errorf("refusal %d has no reason", r)
			}
			break
		}
		if got := errorInfo(err).GetReason(); got != want[r] {
			t.Errorf("refusal %d has the reason %q, want %q", r, got, want[r])
		}
	}
}

func TestReasonsOfLogErrors(t *testing.T) {
	tests := map[error]struct{ unary, repeatable, stream string }{
		raftstore.ErrNotLeader:  {"NO_LEADER", "NO_LEADER", "NO_LEADER"},
		raftstore.ErrUnknown:    {"UNKNOWN_OUTCOME", "NO_LEADER", "NO_LEADER"},
		raftstore.ErrOverloaded: {"OVERLOADED", "OVERLOADED", "OVERLOADED"},
		raftstore.ErrClosed:     {"STOPPING", "STOPPING", "STOPPING"},
	}
	for err, want := range tests {
		err = errors.Join(err)
		if got := errorInfo(ProposalFailed(t.Context(), "call", "what to do", "", err)).GetReason(); got != want.unary {
			t.Errorf("%v of a call without request id has the reason %q, want %q", err, got, want.unary)
		}
		if got := errorInfo(CallFailed("call", "", err)).GetReason(); got != want.repeatable {
			t.Errorf("%v of a call with request id has the reason %q, want %q", err, got, want.repeatable)
		}
		if got := errorInfo(StreamFailed("", nil, err)).GetReason(); got != want.stream {
			t.Errorf("%v of a stream has the reason %q, want %q", err, got, want.stream)
		}
	}
}

func errorInfo(err error) *errdetails.ErrorInfo { return detail[*errdetails.ErrorInfo](err) }

// retryDelay returns after how long a client should retry, or 0 if err does not say that.
func retryDelay(err error) time.Duration {
	return detail[*errdetails.RetryInfo](err).GetRetryDelay().AsDuration()
}

// detail returns the detail of err that has type T, or nil.
func detail[T any](err error) (found T) {
	for _, d := range status.Convert(err).Details() {
		if d, ok := d.(T); ok {
			found = d
		}
	}
	return found
}

// coordctl of the first two releases goes on waiting only if the error contains one of these phrases.
func TestPhrasesForReleasedClients(t *testing.T) {
	for phrase, err := range map[string]error{
		": the cluster was restored ":             Restored("Attach", int64(time.Second)),
		": no leader is known at this node":       NoLeader("Attach", ""),
		": this node does not lead; try n2:7600":  NoLeader("Attach", "n2:7600"),
		": this node does not lead any more; try": Deposed("Attach", "", nil),
	} {
		if text := status.Convert(err).Message(); !strings.Contains(text, phrase) {
			t.Errorf("%q does not contain %q", text, phrase)
		}
	}
}
