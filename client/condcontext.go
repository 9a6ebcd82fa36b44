package client

import (
	"context"
	"errors"
)

// A condRelease is the cancellation cause of a hold that a Cond has released.
type condRelease struct{ lock Ref }

func (e *condRelease) Error() string {
	return "context canceled: " + e.lock.String() + " was released to wait on a Cond"
}

func (e *condRelease) Unwrap() error { return context.Canceled }

// survivingRelease returns a context like ctx, except that it is not cancelled when a Cond releases the given lock,
// in this wait or an earlier one.
//
// Such a release cancels ctx, so ctx cannot signal any later cancellation. The returned context therefore watches
// the other causes directly: the deadline of ctx, the other holds in ctx, and the parent context to which the holds
// were added.
func (s *session) survivingRelease(ctx context.Context, lock Ref) (_ context.Context, stop context.CancelFunc) {
	if lineageOf(ctx) == nil {
		return ctx, func() {}
	}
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
				s.warnOnce("Cond.WaitContext cannot notice the cancellation of a context that is derived from its hold's context; " +
					"set a deadline, or pass a context that does not depend on the hold")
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
