package retry

import (
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
)

// The errors that the policy distinguishes. Package client exports and documents them.
var (
	ErrLost         = errors.New("hold lost")
	ErrClientClosed = errors.New("client closed")
	ErrUnknown      = errors.New("outcome unknown")
	ErrUnavailable  = errors.New("no leader reachable")
	ErrLimit        = errors.New("limit reached")
	ErrNotFound     = errors.New("not found")
	ErrForbidden    = errors.New("forbidden")
	ErrWrongCluster = errors.New("wrong cluster")
)

// OutageLimit is how long all endpoints must belong to a ready, unrelated cluster before a client gives up.
const OutageLimit = 30 * time.Second

// ErrClusterReplaced is the form of [ErrWrongCluster] that a client reports after [OutageLimit].
var ErrClusterReplaced = fmt.Errorf("%w for %v", ErrWrongCluster, OutageLimit)

// An Action is what a long-running call does after an error.
type Action string

// The values are the names used in the test vectors.
const (
	Stop   Action = "stop"   // return the error
	Retry  Action = "retry"  // retry with backoff
	Reload Action = "reload" // retry with backoff, using the credentials that are on disk by then
	Reopen Action = "reopen" // report the loss and continue, in a new session if necessary
)

// policy lists the action for each class of errors. The first matching row applies, and an error that
// matches no row stops the call.
//
//nolint:gochecknoglobals // a constant table
var policy = []struct {
	class                error
	startup, established Action
}{
	{ErrClientClosed, Stop, Stop},
	{ErrClusterReplaced, Stop, Stop},
	{ErrForbidden, Stop, Reload},
	{ErrWrongCluster, Stop, Retry},
	{ErrNotFound, Stop, Retry},
	{ErrLost, Reopen, Reopen},
	{ErrLimit, Retry, Retry},
	{ErrUnknown, Retry, Retry},
	{ErrUnavailable, Retry, Retry},
}

// Decide returns the action for an error from package client or from a gRPC call. A call is
// established once the cluster has accepted one of its requests.
func Decide(err error, established bool) Action {
	err = Classify(err)
	for _, row := range policy {
		switch {
		case !errors.Is(err, row.class):
		case established:
			return row.established
		default:
			return row.startup
		}
	}
	return Stop
}

// Classify converts a gRPC error into the corresponding error of this package. If there is none, it
// returns err unchanged.
func Classify(err error) error {
	st, isStatus := status.FromError(err)
	if err == nil || !isStatus || st.Code() == codes.Unimplemented {
		return err
	}
	info := rpcerror.Info(err)
	if info == nil { // the error comes from the network or a proxy, not from a node
		return ErrUnavailable
	}
	switch coordv1.Reason(coordv1.Reason_value["REASON_"+info.GetReason()]) {
	case coordv1.Reason_REASON_NO_LEADER, coordv1.Reason_REASON_STOPPING, coordv1.Reason_REASON_OVERLOADED,
		coordv1.Reason_REASON_RESTORED, coordv1.Reason_REASON_OLD_EPOCH, coordv1.Reason_REASON_GAP:
		return ErrUnavailable
	case coordv1.Reason_REASON_UNKNOWN_OUTCOME:
		return ErrUnknown
	case coordv1.Reason_REASON_LIMIT:
		return ErrLimit
	case coordv1.Reason_REASON_SESSION_OVER, coordv1.Reason_REASON_NOT_YOURS:
		return ErrLost
	case coordv1.Reason_REASON_UNAUTHENTICATED, coordv1.Reason_REASON_FORBIDDEN:
		return ErrForbidden
	case coordv1.Reason_REASON_NOT_FOUND:
		return ErrNotFound
	case coordv1.Reason_REASON_WRONG_CLUSTER:
		return ErrWrongCluster
	default:
		return err
	}
}
