package top

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
)

// DefaultInterval is the time between two reads unless Config sets another.
const DefaultInterval = 2 * time.Second

// Config says what to show.
type Config struct {
	// Cluster is required.
	Cluster Cluster
	// Kind and Prefix limit the views to some objects. The zero values show all.
	Kind   coordv1.Kind
	Prefix string
	// Interval is the time from the end of one read to the next. Zero is DefaultInterval.
	Interval time.Duration
	// ASCII says that the terminal cannot show UTF-8. Other characters in names appear as \u escapes.
	ASCII bool
}

// A Call makes calls to one node.
type Call func(ctx context.Context, conn grpc.ClientConnInterface) error

// A Cluster reaches the nodes. Its methods limit their own time, and their errors are written for the
// user. One Read may run at the same time as one Change or Redrive.
type Cluster interface {
	// Read tries call on each node in turn, for as long as it fails with UNAVAILABLE or times out.
	Read(ctx context.Context, call Call) error
	// Discover tells the Cluster about the members that a node has named, so that it can use them too.
	Discover(status *coordv1.StatusResponse)
	// Change is like Read, but for an idempotent write. The error matches ErrUnknown if the call may have taken
	// effect.
	Change(ctx context.Context, call Call) error
	// Redrive moves up to count dead letters from the channel deadLetter back to channel. Even on error, it
	// returns how many are known to have moved. The error matches ErrUnknown if there may be more.
	Redrive(ctx context.Context, channel, deadLetter string, count int64) (moved int64, err error)
}

// ErrUnknown indicates that an action may or may not have taken effect.
var ErrUnknown = errors.New("the outcome is unknown")
