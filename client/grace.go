package client

import (
	"context"
	"errors"
	"time"

	"coordd.dev/internal/platform/sleep"
)

// This file provides contexts that outlive their parent for a limited time.

// WithGrace sets how long a running function may continue during a graceful shutdown. When the
// caller's context is done, the client waits for the grace period d and then cancels the function's
// context. The grace period also extends a deadline, and the function's context does not report that
// deadline. Choose a period a few seconds shorter than your service manager's kill timeout.
//
// The grace period applies only to work that has already started. A call that is still waiting for a
// lock returns immediately. If a hold is lost, the function's context is cancelled without a grace
// period. The end of the grace period releases nothing: the hold is kept until the function returns.
//
// The option applies to the Do methods of [Mutex], [RWMutex], [Semaphore] and [Once], and to
// [Election.Run], [Shards.Run], [WaitGroup.GoContext] and [Chan.Work]. The default is 20 s for Work
// and 0 for the others.
func WithGrace(d time.Duration) HandleOption {
	return handleOption{"WithGrace", holdKinds | kinds(KindWaitGroup), func(c *handleConfig) { c.grace, c.hasGrace = d, true }}
}

// withGrace is like endingAfter, but the grace period ends early if one of the holds in ctx is lost or
// released. The returned context is never done before ctx, which might be detached from its holds.
func withGrace(ctx context.Context, d time.Duration) (_ context.Context, stop context.CancelFunc) {
	if d <= 0 {
		return ctx, func() {}
	}
	later, stopTimer := endingAfter(ctx, d)
	later, cancel := context.WithCancelCause(later)
	whenDone := func(c context.Context, f func()) {
		detach := context.AfterFunc(c, f)
		context.AfterFunc(later, func() { detach() })
	}
	for l := lineageOf(ctx); l != nil; l = l.next {
		if l.hold != nil && (ctx.Err() != nil || l.hold.end.Load() == nil) { // skip holds that ended without cancelling ctx
			held := l.hold.Context()
			whenDone(ctx, func() { whenDone(held, func() { cancel(context.Cause(held)) }) })
		}
	}
	return later, func() {
		cancel(context.Canceled)
		stopTimer()
	}
}

// endingAfter returns a context that inherits the values of ctx but remains active for a grace period
// (d) after ctx is done. The stop function cancels the returned context immediately.
func endingAfter(ctx context.Context, d time.Duration) (_ context.Context, stop context.CancelFunc) {
	later, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	detach := afterDelay(ctx, d, func() { cancel(context.Cause(ctx)) })
	return later, func() {
		detach()
		cancel(context.Canceled)
	}
}

// afterDelay is like context.AfterFunc, but calls f only once ctx has been done for the duration d.
func afterDelay(ctx context.Context, d time.Duration, f func()) (stop func()) {
	active, cancel := context.WithCancel(context.Background())
	detach := context.AfterFunc(ctx, func() {
		if sleep.For(active, d) {
			f()
		}
	})
	return func() {
		detach()
		cancel()
	}
}

// outlasting returns a context that remains active for a grace period (settleTimeout) after ctx is
// cancelled, so that a pending call can receive its response. If ctx has a deadline in the future,
// that deadline still applies.
func outlasting(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	later, stopTimer := endingAfter(ctx, settleTimeout)
	deadline, ok := ctx.Deadline()
	if !ok || !deadline.After(time.Now()) {
		return later, stopTimer
	}
	later, cancel := context.WithDeadline(later, deadline)
	return later, func() {
		cancel()
		stopTimer()
	}
}

// isIn reports whether h is one of the holds stored in ctx. If so, ctx might be cancelled when h is
// released.
func (h *hold) isIn(ctx context.Context) bool {
	for l := lineageOf(ctx); l != nil; l = l.next {
		if l.hold == h {
			return true
		}
	}
	return false
}

// answerContext returns a context for waiting until the cluster confirms the final operation on h. The
// returned context can outlive ctx, because the caller needs to know whether the operation succeeded
// even if ctx is already cancelled.
func (h *hold) answerContext(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	if ctx.Err() == nil && !h.isIn(ctx) {
		return ctx, func() {}
	}
	return outlasting(ctx)
}

// boundByLease runs an operation on h. If there is still no response when h's lease has been over for
// settleTimeout, it interrupts the operation. The delay lets a replacement session report the actual outcome.
func (h *hold) boundByLease(ctx context.Context, op string, call func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer afterDelay(h.lease.ctx, settleTimeout, func() { cancel(errLeaseEndedFirst) })()
	err := call(ctx)
	if errors.Is(err, errLeaseEndedFirst) {
		return opError(op, errLeaseEndedFirst) // without context.Canceled, because the caller did not cancel
	}
	return err
}
