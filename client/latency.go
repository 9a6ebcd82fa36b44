package client

import (
	"fmt"
	"sync"
	"time"
)

const (
	// tryTimeout is how long a Try method normally waits for a response if its context has no deadline.
	tryTimeout = time.Second

	// latencyFactor scales the commit latency to a timeout. A call may have to wait for an earlier commit, and may
	// then need two commits of its own.
	latencyFactor = 4

	maxScaledTimeout = 10 * time.Second
)

// A commitLatency estimates how long the cluster takes to commit a request. It measures successful Attach and Renew
// calls, and ignores any call that overlaps the previously measured one. The estimate is the shorter of the last
// two measurements, so a single outage does not raise it.
type commitLatency struct {
	mu       sync.Mutex
	sampled  bool
	lastEnd  time.Duration // a clock reading
	last     time.Duration
	estimate time.Duration
}

// observe records a call, given the clock readings at its start and end.
func (c *commitLatency) observe(start, end time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if start < c.lastEnd {
		return
	}
	c.estimate = end - start
	if c.sampled {
		c.estimate = min(c.estimate, c.last)
	}
	c.sampled, c.lastEnd, c.last = true, end, end-start
}

// scale extends a timeout if the cluster is too slow to meet it.
func (c *commitLatency) scale(timeout time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(timeout, min(latencyFactor*c.estimate, maxScaledTimeout))
}

// newTryTimer returns the timer that limits a Try method.
func (s *session) newTryTimer() *time.Timer {
	return time.NewTimer(s.conn.pool.ThawDelay() + s.conn.latency.scale(tryTimeout))
}

// tryTimeoutError returns the error for a Try method that has timed out. It describes the outage, if
// any, but does not wrap it: the call itself was not rejected.
func (s *session) tryTimeoutError() error {
	err := fmt.Errorf("no response within %s: %w", formatDuration(s.conn.latency.scale(tryTimeout)), ErrUnavailable)
	if outage := s.outage(); outage != nil {
		return fmt.Errorf("%w: %s", err, outage.Error())
	}
	return err
}
