package client

import (
	"context"
	"time"
)

// This file provides contexts that outlive their parent for a limited time.

// WithGrace sets how long a running function may continue during a graceful shutdown. When the
// caller's context is done, the client waits for d before cancelling the function's context. Choose a
// period a few seconds shorter than your service manager's kill timeout.
//
// The grace period covers only work that has already started. A call that is still waiting for a lock
// returns immediately, and losing a hold always cancels the function's context immediately.
//
// The option applies to the Do methods of [Mutex], [RWMutex], [Semaphore] and [Once], and to
// [Election.Run], [Shards.Run], [WaitGroup.GoContext] and [Chan.Work]. The default is 20 s for Work
// and 0 for the others.
func WithGrace(d time.Duration) HandleOption {
	return handleOption{"WithGrace", holdKinds | kinds(KindWaitGroup), func(c *handleConfig) { c.grace, c.hasGrace = d, true }}
}

// withGrace is like endingAfter, but the returned context is cancelled immediately if any hold that
// ctx carries ends.
func withGrace(ctx context.Context, d time.Duration) (_ context.Context, stop context.CancelFunc) {
	if d <= 0 {
		return ctx, func() {}
	}
	later, stopTimer := endingAfter(ctx, d)
	later, cancel := context.WithCancelCause(later)
	for l := lineageOf(ctx); l != nil; l = l.next {
		if l.hold != nil && (ctx.Err() != nil || l.hold.end.Load() == nil) { // skip holds that ended without cancelling ctx
			held := l.hold.Context()
			detach := context.AfterFunc(held, func() { cancel(context.Cause(held)) })
			context.AfterFunc(later, func() { detach() })
		}
	}
	return later, func() {
		cancel(context.Canceled)
		stopTimer()
	}
}

// endingAfter returns a context that inherits ctx's values but delays its cancellation by d. Calling
// stop cancels it immediately.
func endingAfter(ctx context.Context, d time.Duration) (_ context.Context, stop context.CancelFunc) {
	later, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	detach := context.AfterFunc(ctx, func() {
		t := time.NewTimer(d)
		defer t.Stop()
		select {
		case <-t.C:
			cancel(context.Cause(ctx))
		case <-later.Done():
		}
	})
	return later, func() {
		detach()
		cancel(context.Canceled)
	}
}

// outlasting returns a context that lets a call wait for its response for settleTimeout after ctx is
// cancelled. It preserves ctx's deadline unless the deadline has already passed.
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

// isIn reports whether ctx carries h, in which case releasing h may cancel ctx.
func (h *hold) isIn(ctx context.Context) bool {
	for l := lineageOf(ctx); l != nil; l = l.next {
		if l.hold == h {
			return true
		}
	}
	return false
}

// answerContext returns the context to use while waiting for the response to an operation that ends h.
// Work that finishes after cancellation still needs to know whether the cluster recorded its result.
func (h *hold) answerContext(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	if ctx.Err() == nil && !h.isIn(ctx) {
		return ctx, func() {}
	}
	return outlasting(ctx)
}
