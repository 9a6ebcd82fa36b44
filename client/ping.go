package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/pool"
	"coordd.dev/internal/rpc/rpcerror"
)

// Ping checks that the client can use the cluster. Use it in readiness probes. It succeeds only if a
// leader with a quorum responds and accepts the client's credentials. It requires no permissions, and
// does not count against any quota.
//
// Unlike other calls, Ping does not wait for an outage to end. Once it has tried every endpoint, it
// returns the cause, such as [ErrUnavailable], [ErrForbidden] or [ErrWrongCluster]. It also fails while
// a limit or a restore prevents the client from opening a session, and after [Client.Shutdown] has
// begun. If ctx has no deadline, Ping times out after 10 s.
func (c *Client) Ping(ctx context.Context) error {
	const op = "ping"
	s := c.session
	ctx, stop := withDialTimeout(ctx)
	defer stop()
	pinging, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		select {
		case <-s.refusal(ctx):
			cancel()
		case <-pinging.Done():
		}
	})
	err := s.conn.ping(pinging)
	switch outage := s.outage(); {
	case s.refuses(ctx):
		return opError(op, ErrClientClosed)
	case err != nil && ctx.Err() != nil && outage != nil:
		return contextEnded(ctx, op, fmt.Errorf("%w: %w", ErrUnavailable, outage))
	case err != nil && ctx.Err() != nil:
		return contextEnded(ctx, op, ErrUnavailable)
	case err != nil:
		return opError(op, err)
	case errors.Is(outage, ErrLimit), errors.Is(outage, ErrRestoring), errors.Is(outage, errTooOld):
		return opError(op, outage)
	}
	return nil
}

// ping renews a session that cannot exist. The leader commits that renewal like any other, which proves that it has
// a quorum. If the call fails, the route might have been stale, so ping retries once. It also retries whenever a
// route change interrupts the call, because an election can change the route several times.
func (c *conn) ping(ctx context.Context) error {
	c.pool.DetectFreeze(true)
	c.pool.Refresh()
	for retried := false; ; {
		via, err := c.pool.AwaitRoute(ctx)
		if errors.Is(err, ErrNoLeader) { // the error might predate this ping
			c.pool.Refresh()
			via, err = c.pool.AwaitRoute(ctx)
		}
		if err != nil {
			return err
		}
		attempt, cancel := via.Bind(ctx)
		slow := time.AfterFunc(pool.StallTimeout, func() { c.pool.Suspect(via.Link()) })
		_, err = c.callRenew(attempt, via.Link(), via, pingRequest())
		slow.Stop()
		cancel()
		switch r, ok := errors.AsType[*rpcerror.CallError](err); {
		case !ok, r.IsPermanent():
			return err
		case r.Code == codes.Canceled && !via.IsOpen() && ctx.Err() == nil:
		case retried:
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		default:
			retried = true
		}
	}
}

func pingRequest() *coordv1.RenewRequest {
	return &coordv1.RenewRequest{Leases: []*coordv1.Lease{{SessionId: math.MaxUint64}}}
}
