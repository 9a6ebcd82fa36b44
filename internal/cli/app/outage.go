package app

import (
	"context"
	"errors"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/platform/sleep"
)

const (
	// leaderChangeTimeout is how long a cluster may take to elect a new leader.
	leaderChangeTimeout = 5 * time.Second

	pingInterval = 500 * time.Millisecond
)

// WithLeaderChangeTimeout returns a context for the calls that coordctl makes after -w has expired, to
// distinguish a leader change from an outage. --timeout can shorten the context's deadline, but not extend
// it.
func (a *App) WithLeaderChangeTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := leaderChangeTimeout
	if a.TimeoutSet {
		limit = min(limit, time.Duration(a.Timeout))
	}
	return context.WithTimeout(ctx, limit)
}

// AwaitCluster waits until a leader with a quorum responds. It requires no permissions. If ctx is
// done first, it returns [client.ErrUnavailable].
func AwaitCluster(ctx context.Context, c *client.Client) error {
	for {
		if err := c.Ping(ctx); err == nil || ctx.Err() == nil && !errors.Is(err, client.ErrUnavailable) {
			return err
		}
		if !sleep.For(ctx, pingInterval) {
			return client.ErrUnavailable
		}
	}
}
