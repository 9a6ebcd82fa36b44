package rpcerror

import (
	"cmp"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
)

// The sentinel errors. Package client exports and documents them.
var (
	ErrLost         = errors.New("hold lost")
	ErrBusy         = errors.New("would wait")
	ErrDeadlock     = errors.New("deadlock")
	ErrClosed       = errors.New("channel closed")
	ErrClientClosed = errors.New("client closed")
	ErrUnknown      = errors.New("outcome unknown")
	ErrUnavailable  = errors.New("no leader reachable")
	ErrCutShort     = errors.New("wait group cut short")
	ErrMismatch     = errors.New("existing object differs")
	ErrInvalid      = errors.New("invalid argument")
	ErrLimit        = errors.New("limit reached")
	ErrNotFound     = errors.New("not found")
	ErrForbidden    = errors.New("forbidden")
	ErrWrongCluster = errors.New("wrong cluster")

	ErrNoLeader  error = UnavailableError("cluster without leader")
	ErrRestoring error = UnavailableError("cluster being restored")
)

// An UnavailableError is a more specific form of [ErrUnavailable].
type UnavailableError string

func (e UnavailableError) Error() string { return string(e) }
func (e UnavailableError) Unwrap() error { return ErrUnavailable }

// A Scope says where a rejected call would fail again.
type Scope uint8

// Another node can help if the scope is NodeBusy or NodeUnusable.
const (
	Permanent    Scope = iota + 1 // on every node
	Transient                     // until other calls finish, or the client reattaches
	NodeBusy                      // on this node for now; its other calls are unaffected
	NodeUnusable                  // on this node, like all other calls
)

// A Class is what a reason means to a client.
type Class struct {
	Sentinel        error // nil if only callers of the gRPC API can get the reason
	Scope           Scope
	MayHaveHappened bool // the call might have taken effect
}

// classes is the inverse of the server's table of reasons and gRPC codes. A node can return NO_LEADER and STOPPING
// partway through an idempotent call, so they are not definite rejections.
//
//nolint:gochecknoglobals // a constant table
var classes = map[coordv1.Reason]Class{
	coordv1.Reason_REASON_NO_LEADER:       {ErrNoLeader, NodeUnusable, true},
	coordv1.Reason_REASON_STOPPING:        {ErrUnavailable, NodeUnusable, true},
	coordv1.Reason_REASON_WRONG_CLUSTER:   {ErrWrongCluster, NodeUnusable, false},
	coordv1.Reason_REASON_OVERLOADED:      {ErrUnavailable, NodeBusy, false},
	coordv1.Reason_REASON_RESTORED:        {ErrRestoring, NodeBusy, false},
	coordv1.Reason_REASON_UNKNOWN_OUTCOME: {ErrUnknown, Transient, true},
	coordv1.Reason_REASON_OLD_EPOCH:       {ErrUnavailable, Transient, false},
	coordv1.Reason_REASON_GAP:             {ErrUnavailable, Transient, false},
	coordv1.Reason_REASON_LIMIT:           {ErrLimit, Transient, false},
	coordv1.Reason_REASON_BUSY:            {ErrBusy, Transient, false},
	coordv1.Reason_REASON_TIMED_OUT:       {nil, Transient, false},
	coordv1.Reason_REASON_SESSION_OVER:    {ErrLost, Permanent, false},
	coordv1.Reason_REASON_NOT_YOURS:       {ErrLost, Permanent, false},
	coordv1.Reason_REASON_UNAUTHENTICATED: {ErrForbidden, Permanent, false},
	coordv1.Reason_REASON_FORBIDDEN:       {ErrForbidden, Permanent, false},
	coordv1.Reason_REASON_INVALID:         {ErrInvalid, Permanent, false},
	coordv1.Reason_REASON_NOT_FOUND:       {ErrNotFound, Permanent, false},
	coordv1.Reason_REASON_MISMATCH:        {ErrMismatch, Permanent, false},
	coordv1.Reason_REASON_CLOSED:          {ErrClosed, Permanent, false},
	coordv1.Reason_REASON_CUT_SHORT:       {ErrCutShort, Permanent, false},
	coordv1.Reason_REASON_DEADLOCK:        {ErrDeadlock, Permanent, false},
	coordv1.Reason_REASON_CALL_OVER:       {nil, Permanent, false},
	coordv1.Reason_REASON_UNFIT:           {nil, Permanent, false},
}

// ClassOf returns the class of a reason. It returns the zero Class for REASON_UNSPECIFIED.
func ClassOf(reason coordv1.Reason) Class { return classes[reason] }

// ReasonOf returns the reason why a node rejected a call. It returns REASON_UNSPECIFIED if err came from somewhere
// else, or has a reason that this release does not know.
func ReasonOf(err error) coordv1.Reason {
	return coordv1.Reason(coordv1.Reason_value["REASON_"+Info(err).GetReason()])
}

// Classify converts a gRPC error into its sentinel. If there is none, it returns err unchanged.
func Classify(err error) error {
	switch st, isStatus := status.FromError(err); {
	case err == nil, !isStatus, st.Code() == codes.Unimplemented:
		return err
	case Info(err) == nil: // the error comes from the network or a proxy, not from a node
		return ErrUnavailable
	}
	return cmp.Or(ClassOf(ReasonOf(err)).Sentinel, err)
}
