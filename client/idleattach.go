package client

import (
	"context"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/pool"
)

// waitWhileIdle delays the Attach of a session that holds locks but has no pending calls. It returns early if the
// session makes a call or the route ends. Unless renewals are slow, the delay is shorter than the TTL, because a
// client must release a revoked hold within one TTL.
func (s *session) waitWhileIdle(ctx context.Context, via *pool.Route) {
	defer via.Use()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(via.Context(), cancel)()
	period := min(via.Spread(), s.cfg.ttl*9/10)
	turn := period - time.Duration(s.instance%uint64(period*3/4+1)) // the first quarter is reserved for busy sessions
	for ctx.Err() == nil {
		end := s.detached.Add(turn)
		if strained := s.conn.pool.LastStrain(via); !strained.IsZero() {
			end = end.Add(min(strained.Sub(s.detached), period))
		}
		s.mu.Lock()
		idle := s.protocol.IsIdle()
		s.mu.Unlock()
		if !idle || !time.Now().Before(end) {
			return
		}
		sleep.Until(ctx, s.mayHaveFrame, time.Until(end))
	}
}
