package client

import (
	"context"
	"errors"
	"fmt"
)

var errCondContext = fmt.Errorf("%w: the context is derived from the hold's, so it could not be cancelled once the hold is released; "+
	"pass a context that does not depend on the hold, or the result of ContextWithHold", ErrInvalid)

// A condRelease is the cancellation cause of a hold that a Cond has released.
type condRelease struct{ lock Ref }

func (e *condRelease) Error() string {
	return "context canceled: " + e.lock.String() + " was released to wait on a Cond"
}

func (e *condRelease) Unwrap() error { return context.Canceled }

// survivingRelease returns a context like ctx, except that it is not cancelled when a Cond releases the lock that h
// holds, in this wait or an earlier one.
//
// Such a release cancels ctx, so ctx cannot signal any later cancellation. The returned context therefore watches
// the other causes directly: the deadline of ctx, the other holds in ctx, and the parent context to which the holds
// were added. If ctx has any other cause and no deadline, the returned context is cancelled with errCondContext.
func (h *hold) survivingRelease(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	if lineageOf(ctx) == nil {
		return ctx, func() {}
	}
	lock := h.request.ref
	h.cancelIn(ctx, &condRelease{lock}) // reveals whether ctx depends on h before the wait is sent
	later, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	deadline, hasDeadline := ctx.Deadline()
	var follow func(c context.Context)
	follow = func(c context.Context) {
		cause := context.Cause(c)
		switch released, _ := errors.AsType[*condRelease](cause); {
		case cause == nil:
			detach := context.AfterFunc(c, func() { follow(c) })
			context.AfterFunc(later, func() { detach() })
		case errors.Is(c.Err(), context.DeadlineExceeded): // the returned context has the same deadline
		case released == nil || released.lock != lock:
			cancel(cause)
		default:
			causes, complete := causesOf(c)
			if !complete && !hasDeadline {
				cancel(errCondContext)
			}
			for _, c := range causes {
				follow(c)
			}
		}
	}
	follow(ctx)
	if !hasDeadline {
		return later, func() { cancel(nil) }
	}
	bounded, stopTimer := context.WithDeadline(later, deadline)
	return bounded, func() {
		stopTimer()
		cancel(nil)
	}
}

// cancelIn cancels the context of h. Before it returns, it also cancels the ancestors of ctx that come from
// h.within, which would otherwise follow asynchronously.
func (h *hold) cancelIn(ctx context.Context, cause error) {
	h.checkLease() // a loss takes precedence as the cause
	held := h.Context()
	h.cancel(cause)
	for l := lineageOf(ctx); l != nil; l = l.next {
		if l.hold == h && l.cancel != nil {
			l.cancel(context.Cause(held))
		}
	}
}

// causesOf returns the contexts whose cancellation also cancels ctx. It can find them only if ctx comes from
// hold.within. The list is incomplete if the program has derived ctx from a hold's context and added another way to
// cancel it, for example with context.WithCancel.
func causesOf(ctx context.Context) (causes []context.Context, complete bool) {
	switch l := lineageOf(ctx); {
	case l == nil || l.hold == nil:
		return nil, false
	case l.parent == nil:
		return nil, ctx.Done() == l.hold.Context().Done()
	default:
		return []context.Context{l.parent, l.hold.Context()}, ctx.Done() == l.child.Done()
	}
}
