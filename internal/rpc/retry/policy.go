package retry

import (
	"errors"
	"fmt"
	"time"

	"coordd.dev/internal/rpc/rpcerror"
)

// OutageLimit is how long all endpoints must belong to a ready, unrelated cluster before a client gives up.
const OutageLimit = 30 * time.Second

// ErrClusterReplaced is the form of [rpcerror.ErrWrongCluster] that a client reports after [OutageLimit].
var ErrClusterReplaced = fmt.Errorf("%w for %v", rpcerror.ErrWrongCluster, OutageLimit)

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
	{rpcerror.ErrClientClosed, Stop, Stop},
	{ErrClusterReplaced, Stop, Stop},
	{rpcerror.ErrForbidden, Stop, Reload},
	{rpcerror.ErrWrongCluster, Stop, Retry},
	{rpcerror.ErrNotFound, Stop, Retry},
	{rpcerror.ErrLost, Reopen, Reopen},
	{rpcerror.ErrLimit, Retry, Retry},
	{rpcerror.ErrUnknown, Retry, Retry},
	{rpcerror.ErrUnavailable, Retry, Retry},
}

// Decide returns the action for an error from package client or from a gRPC call. A call is
// established once the cluster has accepted one of its requests.
func Decide(err error, established bool) Action {
	err = rpcerror.Classify(err)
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
