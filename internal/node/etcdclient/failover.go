package etcdclient

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"coordd.dev/internal/platform/sleep"
)

// Failing over from an unresponsive member takes at most probeInterval + minPatience + retryInterval, plus the time
// to connect. The total must be well below 1.5 s, which is the time left on the node's lease when a renewal is due.
const (
	probeInterval = 250 * time.Millisecond
	retryInterval = 100 * time.Millisecond

	// Patience is how long a probe may take before the client searches for another member. A probe may be late because
	// of the client's own load, which would delay probes on any other connection too. Patience therefore doubles
	// whenever a late probe causes a failover. It is reset once no probe has been late for calmPeriod.
	minPatience, maxPatience = 250 * time.Millisecond, 4 * time.Second
	calmPeriod               = 5 * time.Second

	// A search opens a new connection to each endpoint periodically. The interval grows from the minimum to the
	// maximum.
	minSearchInterval, maxSearchInterval = 200 * time.Millisecond, time.Second

	// attemptTimeout limits a connection attempt, a probe or a login. It can be generous, because a search
	// does not wait for one attempt before it starts the next.
	attemptTimeout = 10 * time.Second

	// A client that is connected to a follower looks for the leader periodically. The interval grows from the minimum
	// to the maximum.
	minLeaderInterval, maxLeaderInterval = 500 * time.Millisecond, 30 * time.Second
	leaderTimeout                        = 2 * time.Second

	// drainTime is how long calls may continue on a healthy follower after the client has switched to the leader.
	drainTime = time.Second
)

var errLate = errors.New("the member did not respond in time")

// monitor replaces the current connection whenever it is unhealthy, until ctx is cancelled.
func (c *Client) monitor(ctx context.Context) {
	var patience time.Duration
	var lastLate time.Time
	for sleep.For(ctx, probeInterval) {
		if time.Since(lastLate) > calmPeriod {
			patience = minPatience
		}
		old, began := c.current.Load(), time.Now()
		next, reason := c.findReplacement(ctx, old, patience)
		if time.Since(began) > minPatience {
			lastLate = time.Now()
		}
		if next == nil || !c.replace(old, next) {
			continue
		}
		old.close()
		c.cfg.Logger.Warn("replaced an unhealthy connection to etcd", "from", old.endpoint.name, "to", next.endpoint.name,
			"member", FormatID(next.header.Load().GetMemberId()), "reason", reason)
		if errors.Is(reason, errLate) {
			patience = min(2*patience, maxPatience)
		}
	}
}

// findReplacement probes the old connection until a probe succeeds, and then returns nil. If a new connection proves
// healthy first, findReplacement returns that connection and the reason for abandoning the old one.
func (c *Client) findReplacement(ctx context.Context, old *conn, patience time.Duration) (next *conn, reason error) {
	var probing sync.WaitGroup
	defer probing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	failed := make(chan error, 1)
	probing.Go(func() {
		defer cancel()
		err := old.probe(ctx)
		failed <- err
		for err != nil && c.current.Load() == old && sleep.For(ctx, retryInterval) {
			err = old.probe(ctx)
		}
	})
	select {
	case reason = <-failed:
	case <-time.After(patience):
		reason = errLate
	}
	if reason == nil {
		return nil, nil
	}
	next, err := c.search(ctx, (*conn).admitReplacement)
	if err != nil { // calls on the old connection report their own errors
		sleep.For(ctx, maxSearchInterval)
	}
	return next, reason
}

// replace switches from old to next. If old is no longer current, it closes next and returns false.
func (c *Client) replace(old, next *conn) bool {
	replaced := c.current.CompareAndSwap(old, next)
	if !replaced {
		next.close()
	}
	return replaced
}

// followLeader keeps the client connected to etcd's leader until ctx is cancelled. Within one Raft term, it backs off
// between attempts, because the leader may be unreachable, or so unreliable that Client.monitor keeps abandoning it.
func (c *Client) followLeader(ctx context.Context) {
	var term, leader uint64
	var interval time.Duration
	var lastTry time.Time
	for ; ctx.Err() == nil; sleep.For(ctx, minLeaderInterval) {
		old := c.current.Load()
		header := old.header.Load()
		if header.GetRaftTerm() != term || time.Since(lastTry) > 2*maxLeaderInterval {
			term, leader, interval = header.GetRaftTerm(), 0, 0
		}
		if header.GetMemberId() == leader || time.Since(lastTry) < interval {
			continue
		}
		switch next := c.findLeader(ctx, old); {
		case next == old:
			leader = header.GetMemberId()
		case next != nil && c.replace(old, next):
			leader = next.header.Load().GetMemberId()
			c.cfg.Logger.Info("switched to etcd's leader", "endpoint", next.endpoint.name, "member", FormatID(leader))
			sleep.For(ctx, drainTime)
			old.close()
		}
		lastTry, interval = time.Now(), min(2*interval+minLeaderInterval, maxLeaderInterval)
	}
}

// findLeader returns a connection to etcd's leader, which may be the current connection. It returns nil if it
// cannot find the leader, for example because this user is not allowed to query etcd's status.
func (c *Client) findLeader(ctx context.Context, current *conn) *conn {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	switch err := current.checkLeader(ctx); {
	case err == nil:
		return current
	case !errors.Is(err, errFollower):
		return nil
	}
	leader, _ := c.search(ctx, (*conn).admitLeader) // on failure, the client stays on the follower
	return leader
}

// An admitFunc decides whether a search accepts a new connection.
type admitFunc func(*conn, context.Context) error

// search keeps opening connections to all endpoints, and returns the first connection that the admit function accepts.
// It fails when ctx is done or all endpoints have returned permanent errors.
func (c *Client) search(ctx context.Context, admit admitFunc) (*conn, error) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, errs := make(chan attemptResult), make([]error, len(c.endpoints))
	began, round := time.Now(), time.After(0)
	for {
		select {
		case <-round:
			for i := range c.endpoints {
				attempts.Go(func() { c.attempt(ctx, i, admit, results) })
			}
			round = time.After(min(max(time.Since(began)/8, minSearchInterval), maxSearchInterval))
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			if errs[r.endpoint] == nil || status.Code(r.err) != codes.DeadlineExceeded { // a timeout is the least informative error
				errs[r.endpoint] = r.err
			}
			if !slices.ContainsFunc(errs, func(err error) bool { return !IsPermanent(err) }) {
				return nil, r.err
			}
		case <-ctx.Done():
			return nil, cmp.Or(cmp.Or(errs...), errLate)
		}
	}
}

type attemptResult struct {
	endpoint int
	conn     *conn // usable only if err is nil
	err      error
}

// attempt opens a new connection to an endpoint, checks it with admit, and sends the result to the search. It closes
// the connection if the check fails or the search has already ended.
func (c *Client) attempt(ctx context.Context, endpoint int, admit admitFunc, results chan<- attemptResult) {
	conn, err := c.open(c.endpoints[endpoint])
	if err == nil {
		err = admit(conn, ctx)
	}
	select {
	case results <- attemptResult{endpoint, conn, err}:
		if err == nil {
			return
		}
	case <-ctx.Done():
	}
	if conn != nil {
		conn.close()
	}
}
