package etcd

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/lease"

	"coordd.dev/internal/platform/sleep"
)

const (
	maintenanceInterval = time.Second

	// turnLease is the id of the etcd lease that a member holds during its maintenance turn (see takeTurn). It cannot
	// collide with the ids that etcd generates, which contain a timestamp and are much larger.
	turnLease = 1
	// If a member crashes during its turn, the lease expires after minTurnSeconds, plus the time needed to
	// process the database at turnBytesPerSecond.
	minTurnSeconds     = 10
	turnBytesPerSecond = 50 << 20

	turnRetryInterval  = 200 * time.Millisecond
	turnRequestTimeout = time.Second
	maxTurnFailures    = 4
)

// maintain reloads certificates and frees space until ctx is cancelled or etcd stops. No other goroutine
// restarts the server.
func (m *Member) maintain(ctx context.Context) {
	lastError := ""
	for sleep.For(ctx, maintenanceInterval) && !m.stopped() {
		if err := errors.Join(m.recordScheme(), m.freeSpace(ctx), m.reloadTLS(ctx)); err == nil {
			lastError = ""
		} else if ctx.Err() == nil && err.Error() != lastError {
			lastError = err.Error()
			m.cfg.Logger.Warn("maintenance of the embedded etcd failed; retrying", "err", err)
		}
	}
}

// stopped reports whether the current server has stopped or failed. etcd stops by itself when its member
// is removed.
func (m *Member) stopped() bool {
	select {
	case <-m.etcd().StoppingNotify():
		return true
	case <-m.failed:
		return true
	default:
		return false
	}
}

// takeTurn waits until no other member is doing maintenance, and then calls f, which takes this member out of
// service. If the cluster cannot grant a turn, takeTurn calls f anyway, because f may be what repairs the cluster.
func (m *Member) takeTurn(ctx context.Context, f func() error) error {
	for failures := 0; failures < maxTurnFailures; {
		try, cancel := context.WithTimeout(ctx, turnRequestTimeout)
		_, err := m.etcd().LeaseGrant(try, &pb.LeaseGrantRequest{ID: turnLease, TTL: minTurnSeconds + m.dbSize().used/turnBytesPerSecond})
		cancel()
		switch {
		case err == nil:
			defer m.endTurn()
			return f()
		case m.stopped():
			return nil
		case errors.Is(err, lease.ErrLeaseExists):
			failures = 0
		default:
			failures++
		}
		if !sleep.For(ctx, turnRetryInterval) {
			return ctx.Err()
		}
	}
	return f()
}

// endTurn revokes the lease, even during shutdown. It does not retry, because a duplicate could end the
// next member's turn.
func (m *Member) endTurn() {
	ctx, cancel := context.WithTimeout(context.Background(), turnRequestTimeout)
	defer cancel()
	_, _ = m.client.Revoke(ctx, turnLease) // if this fails, the lease expires
}
