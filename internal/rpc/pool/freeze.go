package pool

import "time"

// While a process is frozen, as on a serverless platform, a load balancer or NAT gateway might drop its connections
// without closing them. The usual timeouts would detect that too late for the first call after the thaw.

const (
	// FreezeInterval is the longest time that a running process may leave between two calls of [Pool.DetectFreeze].
	FreezeInterval = time.Second

	// minFreeze is the shortest gap between two calls of DetectFreeze that counts as a freeze.
	minFreeze = 3 * FreezeInterval

	// A gap shorter than longFreeze might also be caused by a lack of CPU time. If a large fleet replaced its
	// connections for that reason, it would add to the load.
	longFreeze = 15 * time.Second

	// thawTime is how long the client might need after a freeze to reconnect and replace its session. That includes
	// the time in which the work under lost holds stops (rule A5).
	thawTime = 2 * time.Second
)

// DetectFreeze checks all links if the process has been frozen. In a large fleet, a short freeze causes a check only
// when a call is urgent, that is, when it has a timeout.
func (p *Pool) DetectFreeze(urgent bool) {
	now := p.cfg.Now()
	gap := now - time.Duration(p.lastAwake.Load())
	if gap >= minFreeze {
		p.wasFrozen.Store(true) // before lastAwake, so that a concurrent call sees one or the other
	}
	p.lastAwake.Store(int64(now))
	if gap < minFreeze && (!urgent || !p.wasFrozen.Load()) {
		return
	}
	p.update(func() {
		if (urgent || gap >= longFreeze || p.spread == 0) && p.wasFrozen.Load() {
			p.recoveredBy.Store(int64(now + thawTime))
			p.wasFrozen.Store(false)
			for _, t := range p.targets {
				t.due, t.link.doubtful, t.redialled = true, true, time.Time{}
			}
		}
	})
}

// ThawDelay checks for a freeze on behalf of an urgent call. It returns how long the recovery from the latest freeze
// might still delay that call.
func (p *Pool) ThawDelay() time.Duration {
	p.DetectFreeze(true)
	return max(0, time.Duration(p.recoveredBy.Load())-p.cfg.Now())
}
