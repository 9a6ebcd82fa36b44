package client

import (
	"context"
	"errors"
	"sync/atomic"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/retry"
	"coordd.dev/internal/rpc/rpcerror"
)

// A loop applies the error policy to one long-running call, such as [Election.Run]. The call invokes
// Establish when the cluster accepts a request, and passes every failure to retry. All of the call's
// goroutines can share the loop.
type loop struct {
	retry.Call
	session *session
	op      string // identifies the call in errors and log messages

	reloaded atomic.Bool // see mayReload
}

func (s *session) newLoop(op string) *loop { return &loop{session: s, op: op} }

// retry handles a failed attempt. If the call should continue, retry backs off and returns nil.
// Otherwise it returns the error that ends the call.
func (l *loop) retry(ctx context.Context, b *backOff, err error) error {
	switch {
	case l.mayReload(err):
	case !l.Survives(err), errors.Is(err, ctx.Err()):
		return err
	case ctx.Err() != nil && errors.Is(err, ErrUnknown):
		return contextEnded(ctx, l.op, ErrUnknown)
	case ctx.Err() != nil:
		return contextEnded(ctx, l.op, nil)
	case endedByClose(err): // the next attempt returns ErrClientClosed
	case errors.Is(err, ErrLimit): // pause logs it, once for the whole connection
	case errors.Is(rpcerror.Classify(err), ErrUnavailable): // routine during a leader change; see outageLog
	case l.ShouldLog():
		l.session.conn.network.Logger.Warn("retrying after an error", "call", l.op, "err", err)
	}
	l.session.pause(ctx, b, err)
	return nil
}

// mayReload reports whether err is the first rejection of the credentials since they last worked. The
// call then makes one more attempt without logging, even at startup, because the token has probably
// been rotated since the request was sent.
func (l *loop) mayReload(err error) bool {
	r, ok := errors.AsType[*rpcerror.CallError](err)
	return ok && r.Reason == coordv1.Reason_REASON_UNAUTHENTICATED && !l.reloaded.Swap(true)
}

// do calls attempt until it succeeds or the policy ends the call.
func (l *loop) do(ctx context.Context, attempt func() error) error {
	for b := new(backOff); ; {
		err := attempt()
		if err == nil {
			l.Establish()
			return nil
		}
		if err := l.retry(ctx, b, err); err != nil {
			return err
		}
	}
}

// rejected returns the error for a blocking call that the cluster has rejected with err. The error records whether
// an earlier attempt was parked, that is, accepted and left waiting in the cluster.
//
// The cluster does not confirm that it has parked a call, but it rejects an invalid call immediately. The client
// therefore considers a call parked if it was still waiting when its first session ended. The same applies if the
// call was granted a hold, but lost the hold before returning it.
func (c *call) rejected(err error) error {
	if c.accepted {
		return retry.AfterParking(err)
	}
	return err
}
