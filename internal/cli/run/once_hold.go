package run

import (
	"context"
	"errors"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/platform/sleep"
)

var (
	errOnceDone     = errors.New("the once is done")
	errNotCompleted = errors.New("the command has not succeeded")
)

// lossCheckInterval is how often Err checks whether the client has detected that its lease has expired.
const lossCheckInterval = 20 * time.Millisecond

// A onceHold is the permission to run the command of a once object. The client grants the permission by invoking a
// callback, and it lasts until the callback returns. A goroutine therefore blocks in the callback until complete or
// Unlock is called.
type onceHold struct {
	client  *client.Client
	ctx     context.Context //nolint:containedctx // of the function; Context returns it
	token   client.Token
	session client.SessionID

	outcome  chan error         // delivers the value that the blocked callback should return
	abandon  context.CancelFunc // cancels the DoContext or TryDoContext call
	returned chan error         // delivers that call's result, and is then closed
}

// request waits until this process may run the command. It returns errOnceDone if the once is already done.
func (j *onceJob) request(ctx context.Context, c *client.Client, nonblock bool) (Hold, error) {
	once := c.Once(j.name, client.WithKeep(j.keep))
	do := once.DoContext
	if nonblock {
		do = once.TryDoContext
	}
	call, cancel := context.WithCancelCause(context.WithoutCancel(ctx)) // ctx covers only the wait, not the hold
	h := &onceHold{client: c, outcome: make(chan error, 1), abandon: func() { cancel(nil) }, returned: make(chan error, 1)}
	granted := make(chan struct{})
	go func() { // exits when the cluster responds to the outcome, or when h.abandon is called
		defer close(h.returned)
		defer h.abandon()
		// Set a distant deadline. Without one, TryDoContext would wait only a second for the cluster, instead
		// of --timeout.
		call, stop := context.WithTimeout(call, core.MaxKeep)
		defer stop()
		h.returned <- do(call, func(ctx context.Context, token client.Token) error {
			if h.ctx != nil {
				// This is a second call: the command succeeded, but the session ended before the cluster recorded that.
				return nil
			}
			h.ctx, h.token, h.session = ctx, token, c.Session().ID
			close(granted)
			return <-h.outcome
		})
	}()
	var err error
	select {
	case <-granted:
		return h, nil
	case err = <-h.returned:
	case <-ctx.Done():
		cancel(context.Cause(ctx))
		h.outcome <- context.Cause(ctx) // unblocks the callback if the grant races with the cancellation
		err = <-h.returned
	}
	if err == nil {
		err = errOnceDone
	}
	return nil, err
}

func (h *onceHold) Token() client.Token      { return h.token }
func (h *onceHold) Context() context.Context { return h.ctx }
func (h *onceHold) Lost() <-chan struct{}    { return h.ctx.Done() }

// Err is accurate even immediately after the process resumes from a suspension, when the context has not
// been cancelled yet.
func (h *onceHold) Err() error {
	for h.ctx.Err() == nil {
		if s := h.client.Session(); s.ID == h.session && time.Now().Before(s.Deadline) {
			return nil
		}
		sleep.For(h.ctx, lossCheckInterval) // wait for the client to detect the loss too
	}
	return context.Cause(h.ctx)
}

// complete tells the cluster that the once is done.
func (h *onceHold) complete(ctx context.Context) error { return h.end(ctx, nil) }

// Unlock lets the next host run its command. After complete it does nothing.
func (h *onceHold) Unlock(ctx context.Context) error {
	if err := h.end(ctx, errNotCompleted); ctx.Err() != nil {
		return err
	}
	return nil
}

func (h *onceHold) end(ctx context.Context, outcome error) error {
	defer context.AfterFunc(ctx, h.abandon)()
	h.outcome <- outcome
	return <-h.returned
}
