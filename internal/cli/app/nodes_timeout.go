package app

import (
	"context"
	"time"
)

const (
	// defaultConnectTimeout is long enough to tolerate a DNS server that is down, which delays each lookup by 5 s.
	defaultConnectTimeout = 10 * time.Second

	// recentResponse is how long a node is presumed to be alive after it has responded.
	recentResponse = 100 * time.Millisecond
)

// ConnectTimeout returns how long to wait for the cluster's first response.
func (a *App) ConnectTimeout() time.Duration {
	if a.TimeoutSet {
		return time.Duration(a.Timeout)
	}
	return max(time.Duration(a.Timeout), defaultConnectTimeout)
}

// timeout returns the time limit of a call. The default limit is extended by the time that it would
// take to connect to each node.
func (n *Nodes) timeout() time.Duration {
	if n.app.TimeoutSet {
		return time.Duration(n.app.Timeout)
	}
	return time.Duration(n.app.Timeout) + n.connectTime*time.Duration(len(n.targets))
}

// withTimeout makes the first connection if necessary, and returns a context that limits one call.
// The time spent connecting counts only against an explicit --timeout.
func (n *Nodes) withTimeout(ctx context.Context, action string) (context.Context, context.CancelFunc, error) {
	start := time.Now()
	if err := n.selectCluster(ctx); err != nil {
		return nil, nil, WrongClusterFailure(action, err)
	}
	if !n.app.TimeoutSet {
		start = time.Now()
	}
	ctx, cancel := context.WithDeadline(ctx, start.Add(n.timeout()))
	return ctx, cancel, nil
}
