package client

import (
	"context"
	"errors"
	"time"
)

// This file tracks running user functions, so that Close can wait for them and the client can log those that hang.

// hungAfter is how long a function may run after its context is cancelled before it is considered hung.
const hungAfter = 5 * time.Second

// beginCallback records that a user function is about to run, so that Close waits until endCallback is
// called. It returns false if the client is already closing. The function must not run in that case,
// because another client might already hold the lock. The hold h protects the function, and may be nil.
func (s *session) beginCallback(h *hold) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosing {
		return false
	}
	s.callbacks.add()
	if h != nil {
		h.inCallback = true
	}
	return true
}

func (s *session) endCallback() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.callbacks.done()
}

// callBack calls f and returns its error. The function f does the work that h protects, and is expected to stop
// when ctx is cancelled. A concurrent Close waits for f to return. If the client is already closing, callBack
// returns ErrClientClosed without calling f.
func (h *hold) callBack(ctx context.Context, f func() error) error {
	if !h.session.beginCallback(h) {
		return ErrClientClosed
	}
	defer h.session.endCallback()
	defer h.warnIfHung(ctx)()
	return f()
}

// warnIfHung logs a warning if the user function that runs while h is held ignores the cancellation of ctx. Call
// stop when that function returns.
func (h *hold) warnIfHung(ctx context.Context) (stop func()) {
	return afterDelay(ctx, hungAfter, func() {
		if !errors.Is(h.endError(), ErrReleased) { // a job may continue after acknowledging itself
			h.session.logHung(ctx, h.request.ref)
		}
	})
}

// watchJob is like warnIfHung for a job of a worker, but costs nothing until the job is cancelled. Call it at that point.
func (h *hold) watchJob() {
	if !h.jobRuns.Load() {
		return
	}
	time.AfterFunc(hungAfter, func() {
		if !errors.Is(h.endError(), ErrReleased) && h.jobRuns.Swap(false) {
			h.session.logHung(h.Context(), h.request.ref)
		}
	})
}

func (s *session) logHung(ctx context.Context, ref Ref) {
	s.cfg.network.Logger.Warn("function is still running after its context was cancelled; pass the context to every blocking call",
		"object", ref.String(), "after", hungAfter, "cause", context.Cause(ctx))
}
