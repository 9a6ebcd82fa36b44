package client

import (
	"context"
	"errors"

	"coordd.dev/internal/retry"
)

// A loop applies the error policy to one long-running call, such as [Election.Run]. The call invokes
// Establish when the cluster accepts a request, and passes every failure to retry. All of the call's
// goroutines can share the loop.
type loop struct {
	retry.Call
	conn *conn
	op   string // identifies the call in errors and log messages
}

func (s *session) newLoop(op string) *loop { return &loop{conn: s.conn, op: op} }

// retry handles a failed attempt. If the call should continue, retry backs off and returns nil.
// Otherwise it returns the error that ends the call.
func (l *loop) retry(ctx context.Context, b *backOff, err error) error {
	switch {
	case !l.Survives(err), errors.Is(err, ctx.Err()):
		return err
	case ctx.Err() != nil:
		return contextEnded(ctx, l.op, nil)
	case endedByClose(err): // the next attempt returns ErrClientClosed
	case errors.Is(err, ErrLimit): // pause logs it, once for the whole connection
	case errors.Is(retry.Classify(err), ErrUnavailable): // routine during a leader change; see outageLog
	case l.ShouldLog():
		l.conn.network.logger.Warn("retrying after an error", "call", l.op, "err", err)
	}
	l.conn.pause(ctx, b, err)
	return nil
}
