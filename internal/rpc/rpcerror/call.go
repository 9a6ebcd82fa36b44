package rpcerror

import (
	"cmp"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
)

// A CallError is a decoded error from a gRPC call or stream. It matches the sentinel of its reason.
type CallError struct {
	Reason     coordv1.Reason // 0 for network and gRPC transport errors
	Code       codes.Code
	Metadata   map[string]string
	RetryAfter time.Duration // minimum retry delay requested by an overloaded node, or 0

	cause error
}

// Decode decodes the error of a gRPC call or stream.
func Decode(err error) *CallError {
	st := status.Convert(err)
	e := &CallError{Reason: ReasonOf(err), Code: st.Code(), Metadata: Info(err).GetMetadata(), cause: err}
	for _, detail := range st.Details() {
		if info, ok := detail.(*errdetails.RetryInfo); ok {
			e.RetryAfter = max(0, info.GetRetryDelay().AsDuration())
		}
	}
	return e
}

// Error returns the message without a proxy's error page, which gRPC appends to the HTTP status.
func (e *CallError) Error() string {
	message, _, _ := strings.Cut(status.Convert(e.cause).Message(), "; transport: received unexpected content-type")
	return message
}

// Parts lets [Strip] separate the node's cause and hint.
func (e *CallError) Parts() *Error { return FromStatus(e.cause) }

// Unwrap returns the sentinel of e's reason, or the underlying gRPC error if there is none.
func (e *CallError) Unwrap() error { return cmp.Or(ClassOf(e.Reason).Sentinel, e.cause) }

// IsPermanent reports whether a retry would fail on every node.
func (e *CallError) IsPermanent() bool {
	return ClassOf(e.Reason).Scope == Permanent || e.Code == codes.Unimplemented
}

// IsKeyPending reports whether the node could not verify the token because it has not fetched the issuer's key yet.
// Only this error combines the reason OVERLOADED with the code UNAVAILABLE.
func (e *CallError) IsKeyPending() bool {
	return e.Reason == coordv1.Reason_REASON_OVERLOADED && e.Code == codes.Unavailable
}
