package admission

import (
	"context"
	"runtime"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/status"
)

// After a leader change, all clients open their streams at the same moment. Go's scheduler has no priorities, so
// heartbeats and renewals would be delayed by that work. These limits keep the work of opening streams to about a
// third of the CPU time.
const (
	streamsPerCore = 1_000 // new streams per second per core
	streamBurst    = 256
)

func streamsPerSecond() int { return streamsPerCore * runtime.GOMAXPROCS(0) }

// TimeToAdmit returns how long a node like this one takes to admit streams that are opened together.
func TimeToAdmit(streams int64) time.Duration {
	return time.Duration(max(streams-streamBurst, 0)) * time.Second / time.Duration(streamsPerSecond())
}

// A pacer limits the rate of new streams. Only the first stream in line reserves a token, so clients that give up
// do not delay the others.
type pacer struct {
	turn    chan struct{}
	limiter *rate.Limiter
}

func newPacer() pacer {
	return pacer{make(chan struct{}, 1), rate.NewLimiter(rate.Limit(streamsPerSecond()), streamBurst)}
}

// PaceStream waits until the node has time for a new stream, or ctx is cancelled. It also returns if stop is closed.
// Connections take turns, so a client that opens many streams delays mostly itself.
func (c *Controller) PaceStream(ctx context.Context, stop <-chan struct{}) error {
	for _, turn := range [...]chan struct{}{c.connectionOf(ctx).turn, c.pacer.turn} {
		select {
		case turn <- struct{}{}:
			defer func() { <-turn }()
		case <-stop:
			return nil
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	time.Sleep(c.pacer.limiter.Reserve().Delay()) // at most a millisecond
	return nil
}
