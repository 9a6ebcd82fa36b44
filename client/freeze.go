package client

import (
	"context"
	"sync"
	"time"
)

// While a process is frozen, as on a serverless platform, a load balancer or NAT gateway might forget
// its connections without closing them. The timeouts in stall.go would detect that too late for the
// first call after the thaw.

// minFreeze is the shortest gap between two calls of detectFreeze that counts as a freeze.
const minFreeze = 3 * maxClockInterval

// detectFreeze schedules a check of the link if the process has just been thawed. watchClock calls it
// periodically.
func (c *conn) detectFreeze() {
	now := c.clock.now()
	if now-time.Duration(c.lastAwake.Swap(int64(now))) >= minFreeze {
		notify(c.thawed)
	}
}

func (c *conn) checkAfterFreezes(ctx context.Context) {
	for {
		select {
		case <-c.thawed:
			c.checkAfterFreeze(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// checkAfterFreeze races the current link against a new one, and uses the first that responds. It does
// not simply drop the link, because reconnecting might take longer than the rest of the lease.
func (c *conn) checkAfterFreeze(ctx context.Context) {
	c.connector.discard()
	c.mu.Lock()
	l := c.current
	c.mu.Unlock()
	if l == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tryTimeout/2) // then settle for a follower if the leader is unreachable
	var healthy bool
	var asking sync.WaitGroup
	asking.Go(func() {
		st, err := l.status(ctx)
		if healthy = err == nil && !l.stale(st); healthy {
			cancel()
		}
	})
	better, _ := c.find(ctx, searchHint{})
	cancel()
	asking.Wait()
	switch {
	case healthy && better != nil:
		better.close()
	case better != nil:
		c.replaceLink(l, better)
	case !healthy:
		c.suspect(l)
	}
}
