package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/pool"
)

// This file detects a stream that has died although its link works. A gRPC proxy forwards each call separately, so
// probes and renewals can succeed while a stream is stuck on a dropped connection or a frozen node.
//
// Silence alone proves nothing, because the cluster or the network might be slow. A stream is dead only if
//
//  1. it owes a response: a watch's heartbeat, or the response to a RenewFrame;
//  2. a later call on the same link has been answered; and
//  3. the stream then stays silent for another period, in which the link is not transferring a large message.

const (
	silencePeriod    = 2 * time.Second // in a small fleet with a fast cluster
	maxSilencePeriod = 30 * time.Second

	// A link is transferring a large message if its PartialBytes changes by minTransferBytes in one period. That
	// excuses a silent stream for at most maxTransferTime.
	minTransferBytes = 4 << 10
	maxTransferTime  = 5 * time.Minute
)

var errSilentStream = errors.New("the stream stopped responding")

// A streamMonitor counts the responses on one gRPC stream, and aborts the stream if it is dead.
type streamMonitor struct {
	conn  *conn
	route *pool.Route
	abort func()

	responses atomic.Uint64
	awaited   atomic.Uint64 // number of the response that a session is checking for, or 0
}

// scale extends a timeout if the cluster is slow or the fleet is large.
func (m *streamMonitor) scale(timeout time.Duration) time.Duration {
	spread := m.route.Spread()
	return m.conn.latency.scale(timeout) + spread*3/2 + rand.N(spread/2+1)
}

// abortIfDead is called when the response with the given number is overdue. It returns when that response has arrived,
// ctx is done, or it has aborted the stream. linkResponds reports whether a new call is answered within a timeout.
func (m *streamMonitor) abortIfDead(ctx context.Context, response uint64, period time.Duration, linkResponds func(time.Duration) bool) (aborted bool) {
	l := m.route.Link()
	silent := func() bool { return ctx.Err() == nil && m.responses.Load() < response }
	for start := time.Now(); silent(); {
		responds := linkResponds(period)
		before := l.PartialBytes()
		sleep.For(ctx, period)
		moved := l.PartialBytes() - before
		switch {
		case !responds:
			period = max(period, min(2*period, maxSilencePeriod))
		case silent() && (max(moved, -moved) < minTransferBytes || time.Since(start) > maxTransferTime):
			if message := "reopening a stream that stopped responding"; m.conn.warnings.isNew(message, []any{l.Addr()}) {
				m.conn.network.Logger.Warn(message, "endpoint", l.Addr())
			}
			m.abort()
			return true
		}
	}
	return false
}
