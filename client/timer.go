package client

import (
	"context"
	"time"
)

const (
	maxClockInterval = time.Second           // how late a jump of the clock may be noticed
	minClockJump     = 10 * time.Millisecond // less than every margin
)

// watchClock makes all sessions check their leases after the machine was suspended, since timers
// stand still meanwhile. It reads the clock often enough to end the contexts within the margin:
// before the cluster can give the holds to others.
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

// runTimer calls advance whenever the protocol has something to do.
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
			notify(s.mayConnect)
		}
		s.mu.Lock()
		at, ok := s.protocol.NextDue()
		s.mu.Unlock()
		if ok {
			t.Reset(max(0, at-s.clock.now()))
		} else {
			t.Stop()
			notify(s.mayConnect) // the time for which the timer was set may have passed just now
		}
	}
}

// advance tells the protocol the time. It also has the lease renewed if that is due.
func (s *session) advance() {
	s.mu.Lock()
	now := s.clock.now()
	s.protocol.Advance(now)
	lease, renew := s.protocol.Renew(now)
	s.applyEvents()
	s.mu.Unlock()
	if renew {
		s.conn.renewals.add(dueLease{s, lease})
	}
}

// sleep returns after d, or when ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
