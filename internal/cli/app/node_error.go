package app

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/rpcerror"
)

// CallError converts the error from a direct node call into a Failure with the appropriate exit code.
func CallError(action, targets string, err error) *Failure {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f // already converted
	}
	if errors.Is(err, ErrNotMember) {
		return &Failure{Action: action, Reason: "the node at " + targets + " " + err.Error(), Hint: "specify an existing member in --endpoints", Code: ExitUnavailable}
	}
	f := &Failure{Action: action, Code: ExitFailed, Err: err}
	f.Reason, f.Hint = Explain(rpcerror.FromStatus(err))
	switch rpcerror.ReasonOf(err) {
	case coordv1.Reason_REASON_BUSY:
		f.Code = ExitHeld
	case coordv1.Reason_REASON_TIMED_OUT:
		f.Code = ExitTimeout
	case coordv1.Reason_REASON_NOT_FOUND, coordv1.Reason_REASON_SESSION_OVER:
		f.Code = ExitNotFound
	case coordv1.Reason_REASON_NO_LEADER, coordv1.Reason_REASON_STOPPING, coordv1.Reason_REASON_OVERLOADED,
		coordv1.Reason_REASON_RESTORED:
		f.Code, f.Hint = ExitUnavailable, cmp.Or(f.Hint, "try again")
	case coordv1.Reason_REASON_UNKNOWN_OUTCOME:
		f.Code, f.Hint = ExitUnknown, OutcomeUnknownHint
	case coordv1.Reason_REASON_CUT_SHORT:
	case coordv1.Reason_REASON_UNSPECIFIED:
		f.explainTransport(targets)
	default:
		f.Code = ExitRefused
	}
	return f
}

// explainTransport fills in the details of f when the error came from gRPC or a proxy rather than from
// a node.
func (f *Failure) explainTransport(targets string) {
	switch s := status.Convert(f.Err); s.Code() {
	case codes.Unavailable:
		f.Action, f.Code, f.Unreachable = "no coordd at "+targets, ExitUnavailable, true
		f.Reason, f.Hint = display.Sanitize(transportReason(s.Message())), connectionHint(certs.ParseFault(s.Message()))
		if f.Hint == StartClusterHint && !strings.Contains(s.Message(), "connection refused") { // something may be listening
			f.Hint = endpoint.CheckNodesHint
		}
	case codes.Unimplemented:
		if strings.HasPrefix(s.Message(), httpStatusPrefix) {
			f.Reason, f.Hint = transportReason(s.Message()), endpoint.WrongPortHint
		}
	case codes.DeadlineExceeded:
		f.Reason, f.Code = "no response from "+targets+" in time", ExitTimeout
	case codes.NotFound:
		f.Code = ExitNotFound
	case codes.InvalidArgument, codes.PermissionDenied, codes.Unauthenticated, codes.FailedPrecondition, codes.ResourceExhausted:
		f.Code = ExitRefused
	default:
		if errors.Is(f.Err, context.Canceled) || s.Code() == codes.Canceled {
			f.Reason = "cancelled"
		}
	}
}

// WithOutcome turns err into an unknown outcome if the call might have taken effect despite the error. Use it
// for calls that modify state.
func WithOutcome(err error) error {
	f, ok := errors.AsType[*Failure](err)
	if !ok || !f.MaybeDone {
		return err
	}
	switch f.Code {
	case ExitNotFound:
		f.Hint = "an earlier attempt that got no response may have succeeded"
	case ExitFailed, ExitUnavailable, ExitTimeout:
		f.Code, f.Hint = ExitUnknown, OutcomeUnknownHint
	}
	return f
}

// WithUpgradeHint converts the error from a node that is too old to have a method into a Failure that advises an
// upgrade. Other errors are returned unchanged.
func WithUpgradeHint(action string, err error) error {
	if s := status.Convert(err); s.Code() == codes.Unimplemented && !strings.HasPrefix(s.Message(), httpStatusPrefix) {
		return &Failure{Action: action, Reason: NotUpgraded, Hint: UpgradeHint, Code: ExitRefused}
	}
	return err
}

// httpStatusPrefix begins gRPC's error for a response from a proxy or another HTTP server.
const httpStatusPrefix = "unexpected HTTP status code received from server: "

// transportReason extracts the root cause from a gRPC transport error. For example, it reduces
// "connection error: desc = ... connect: connection refused" to "connection refused".
func transportReason(message string) string {
	if f := certs.ParseFault(message); f != "" {
		return string(f)
	}
	if rest, ok := strings.CutPrefix(message, httpStatusPrefix); ok {
		code, _, _ := strings.Cut(rest, ")") // a proxy's error page may follow
		return "HTTP status " + code + ")"
	}
	message = strings.Trim(message, `"`)
	if i := strings.LastIndex(message, ": "); i >= 0 {
		message = message[i+2:]
	}
	return strings.Trim(message, `"`)
}

// MayHaveHappened reports whether a failed call might have taken effect. It returns false only if the
// call never reached a node or was definitely rejected.
func MayHaveHappened(err error) bool {
	if reason := rpcerror.ReasonOf(err); reason != coordv1.Reason_REASON_UNSPECIFIED {
		return rpcerror.ClassOf(reason).MayHaveHappened
	}
	switch s, fromGRPC := status.FromError(err); s.Code() {
	case codes.Unavailable:
		return certs.ParseFault(s.Message()) == "" && !strings.Contains(s.Message(), "while dialing")
	case codes.DeadlineExceeded, codes.Canceled, codes.Internal, codes.Unknown:
		return fromGRPC
	default:
		return false
	}
}

// ErrorRank scores how informative err is. When several nodes fail, callers use the score to choose
// which error to report. Errors from coordd rank highest, followed by TLS errors, timeouts and refused
// connections.
func ErrorRank(err error) int {
	switch {
	case rpcerror.ReasonOf(err) != coordv1.Reason_REASON_UNSPECIFIED:
		return 3
	case certs.ParseFault(status.Convert(err).Message()) != "":
		return 2
	case MayHaveHappened(err):
		return 1
	default:
		return 0
	}
}

// AnotherNodeMayHelp reports whether a failed call might succeed on another node.
func AnotherNodeMayHelp(err error) bool {
	scope, code := rpcerror.ClassOf(rpcerror.ReasonOf(err)).Scope, status.Code(err)
	return scope == rpcerror.NodeBusy || scope == rpcerror.NodeUnusable ||
		code == codes.Unavailable || code == codes.DeadlineExceeded || errors.Is(err, ErrNotMember)
}
