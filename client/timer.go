package client

import (
	"context"
	"time"

	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/rpc/pool"
)

const (
	maxClockInterval = pool.FreezeInterval   // maximum delay in detecting a clock jump
	minClockJump     = 10 * time.Millisecond // smaller than any lease safety margin
)

// watchClock makes every session recheck its lease when the machine resumes from suspend. Timers alone
// are not enough, because they do not advance during suspend. watchClock polls the clock at an
// interval no longer than the lease's safety margin. This ensures that the client cancels its holds'
// contexts before the cluster can reassign the locks.
func (c *conn) watchClock(ctx context.Context) {
	t := time.NewTicker(maxClockInterval)
	defer t.Stop()
	for seen := c.clock.suspended(); ; {
		select {
		case <-ctx.Done():
			return
		case <-c.clockIntervalChanged:
			c.mu.Lock()
			t.Reset(c.clockInterval)
			c.mu.Unlock()
		case <-t.C:
		}
		c.pool.DetectFreeze(false)
		suspended := c.clock.suspended()
		if suspended-seen < minClockJump {
			continue
		}
		seen = suspended
		c.mu.Lock()
		for s := range c.sessions {
			notify(s.mayBeDue)
		}
		c.mu.Unlock()
	}
}

// runTimer calls s.advance and s.checkOverruns whenever a deadline is reached.
func (s *session) runTimer(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.mayBeDue:
		case <-t.C:
			s.advance()
			s.checkOverruns()
			notify(s.mayConnect)
		}
		s.mu.Lock()
		at, ok := s.protocol.NextDue()
		if !ok {
			notify(s.mayConnect) // the previous deadline may have just passed
		}
		for _, stopBy := range s.stopBy {
			if !ok || stopBy < at {
				at, ok = stopBy, true
			}
		}
		s.mu.Unlock()
		if ok {
			t.Reset(max(0, at-s.clock.now()))
		} else {
			t.Stop()
		}
	}
}

// advance passes the current time to the protocol and queues a lease renewal if one is due.
func (s *session) advance() { s.queueRenewal(s.protocol.Renew) }

// renewNow queues a lease renewal ahead of schedule. The renewal shows other clients that this one is
// alive, and its response reveals whether the session has been revoked.
func (s *session) renewNow() {
	s.renewing.Store(nil) // send a new renewal even if an earlier one is still in flight
	s.queueRenewal(s.protocol.RenewNow)
}

// queueRenewal calls get, which is a method of the protocol. If get returns a lease, it is queued for renewal.
func (s *session) queueRenewal(get func(now time.Duration) (clientsession.Lease, bool)) {
	s.mu.Lock()
	lease, renew := get(s.clock.now())
	s.applyEvents()
	s.mu.Unlock()
	if renew {
		s.conn.renewals.add(dueLease{s, lease})
	}
}
