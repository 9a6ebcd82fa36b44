package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"coordd.dev/internal/core/clientsession"
)

// A client shuts down in four steps. After step 1, Shutdown also waits for holds to be released.
//
//  1. drain rejects all calls except those made with a hold's context.
//  2. endWork rejects all calls and cancels every hold's context, without releasing anything.
//  3. awaitCallbacks waits for user functions to return.
//  4. endSession asks the cluster to release everything.

const closeTimeout = time.Second // for sending the last releases

// Shutdown gracefully shuts down the client. It stops accepting new work and waits until all holds are
// released and all tasks started by [WaitGroup.Go] or [WaitGroup.GoContext] have finished, or until ctx
// is done. It then requeues any unacknowledged channel elements and calls [Client.Close]. Requeuing
// does not count as a failed attempt. If ctx is done first, Shutdown returns the context's error.
//
// While Shutdown waits, code that already holds a lock or another [Hold] can finish its work and
// release the hold. That code can also make new calls, as long as it uses the hold's context. For
// example, it can use the context that [Mutex.Do] or [WaitGroup.GoContext] passes to its function.
//
// All other calls behave as if the client were closed. This includes calls that are already blocked,
// as well as methods that take no context, such as [Chan.Send].
//
// Shutdown does not signal running work to stop. To call Shutdown while you hold a lock, use a
// separate goroutine. Shutdown blocks until you release that lock.
func (c *Client) Shutdown(ctx context.Context) error {
	s := c.session
	s.mu.Lock()
	s.drain()
	s.isShutDown = true
	noHolds := s.holds.zero()
	s.mu.Unlock()
	select {
	case <-noHolds:
	case <-ctx.Done():
	}
	var err error
	select {
	case <-noHolds: // report success even if ctx is also done
	default:
		err = contextEnded(ctx, "shut down: some holds have not been released or tasks are still running", nil)
	}
	return errors.Join(err, c.Close())
}

// Close cancels the context of every hold with [ReasonClosed], releases the holds and closes the
// session. Afterwards, methods that take a context return [ErrClientClosed]. Close is idempotent and
// always returns nil.
//
// Before releasing the holds, Close waits for running callbacks to return. A callback is a function
// passed to any Do method, a [Once], [Election.Run], [Shards.Run], [Chan.Work] or [WaitGroup.Go]. The
// body of a loop over [Chan.Deliveries] is also treated as a callback. Close cannot wait for code that
// acquired a lock with Lock or LockContext.
//
// Close waits up to one tenth of the TTL for callbacks to return. The wait is capped at one second,
// but you can extend it with [WithEndEarly]. Callbacks have the same amount of time to stop when a
// lease is lost.
//
// Close waits for callbacks even if you call it from inside one. In that case, Close always blocks for
// the full timeout.
//
// After Close, methods without an error result behave as if the program were exiting. Pending and
// future Lock calls block forever, and Unlock does not panic.
func (c *Client) Close() error {
	c.session.close()
	return nil
}

func (s *session) close() {
	if !s.endWork() {
		<-s.closed
		return
	}
	s.awaitCallbacks()
	s.endSession()
	s.stop()
	s.wg.Wait()
	s.conn.removeSession(s)
	close(s.closed)
}

// delayShutdown makes Shutdown wait until finished is called. The finished function is idempotent.
func (s *session) delayShutdown() (finished func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holds.add()
	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.holds.done()
	})
}

// drain starts rejecting new and pending calls, except those made with a hold's context. The caller
// must hold s.mu.
func (s *session) drain() {
	if !s.isDraining {
		s.isDraining = true
		close(s.draining)
		for h := range s.delegated {
			s.withdraw(h) // prevent local relocking in a closed client (rule F11)
		}
		s.wakeSender()
	}
}

// endWork starts rejecting all calls, and cancels the contexts of the session and its holds. It
// returns false if it has already been called.
func (s *session) endWork() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosing {
		return false
	}
	s.drain()
	s.protocol.Advance(s.clock.now()) // report expired holds as expired, not as lost because of Close
	for _, c := range s.calls {
		if c.hold != nil && c.hold.lease == nil {
			s.protocol.End(c.id) // cancel explicitly, or an in-flight grant would count as used
		}
	}
	s.applyEvents()
	s.isClosing = true
	close(s.closing)
	for _, c := range s.calls {
		if c.hold != nil && c.hold.lease != nil {
			s.loseHold(c.hold, clientsession.ReasonClosed)
		}
	}
	s.applyEvents()
	s.wakeSender()
	return true
}

// awaitCallbacks waits for user functions to return, while the client continues to renew its lease.
// The functions get the same amount of time to stop as they do when a lease is lost.
func (s *session) awaitCallbacks() {
	s.mu.Lock()
	returned, limit := s.callbacks.zero(), time.NewTimer(s.protocol.StopTime())
	s.mu.Unlock()
	defer limit.Stop()
	select {
	case <-returned:
	case <-limit.C:
	}
}

// endSession releases any interrupted jobs, asks the cluster to close the session, and waits for the
// response.
func (s *session) endSession() {
	last := &call{done: make(chan clientsession.Event, 1)}
	s.mu.Lock()
	for _, c := range s.calls {
		if c.hold != nil && s.interrupts(c.hold) {
			s.protocol.EndUnused(c.id)
		}
	}
	last.id, s.isEnding = s.protocol.Close(), true
	s.calls[last.id] = last
	s.applyEvents()
	s.mu.Unlock()
	s.wakeSender()

	t := time.NewTimer(s.conn.latency.scale(closeTimeout))
	defer t.Stop()
	select {
	case <-last.done:
	case <-t.C:
	}
}

// interrupts reports whether h is a job that was interrupted by a graceful shutdown. Such a job is
// requeued without counting as a failed attempt. The caller must hold s.mu.
//
// A shutdown is normally considered graceful only if the program called Shutdown. Calling Close is not
// enough, because a deferred Close also runs during a panic. For jobs run by Chan.Work, however, Close
// is enough, because Work reports panics itself.
func (s *session) interrupts(h *hold) bool {
	return s.isClosing && h.request.ref.Kind == KindChan && (s.isShutDown || h.request.worker) && !h.owesLockDelay()
}

// refusal returns a channel that is closed when the client stops accepting calls made with ctx. For
// most contexts, that happens as soon as Shutdown begins. If ctx carries an active hold, calls are
// accepted until Close.
func (s *session) refusal(ctx context.Context) <-chan struct{} {
	for l := lineageOf(ctx); l != nil; l = l.next {
		if h := l.hold; h != nil && h.session == s && h.endError() == nil {
			return s.closing
		}
	}
	if ctx.Value(untilCloseKey{}) != nil {
		return s.closing
	}
	return s.draining
}

type untilCloseKey struct{}

// servedUntilClose returns a copy of ctx for calls that must continue during Shutdown. Such calls are
// served until the client is closed.
//
// Wait group tasks use this context, and so do the requests that a Flight shares among its callers,
// because a lock holder might need the shared result to finish its work.
func servedUntilClose(ctx context.Context) context.Context {
	return context.WithValue(ctx, untilCloseKey{}, true)
}

// refuses reports whether a call made with ctx must be rejected because of Shutdown or Close. A false
// result remains valid for as long as the caller holds s.mu.
func (s *session) refuses(ctx context.Context) bool {
	select {
	case <-s.refusal(ctx):
		return true
	default:
		return false
	}
}

// A counter is like a sync.WaitGroup, but can be used in a select. It is guarded by session.mu.
type counter struct {
	n       int
	reached chan struct{} // closed when n reaches 0; nil if there are no waiters
}

func (c *counter) add() { c.n++ }

func (c *counter) done() {
	if c.n--; c.n == 0 && c.reached != nil {
		close(c.reached)
		c.reached = nil
	}
}

// zero returns a channel that is closed as soon as the counter is 0.
func (c *counter) zero() <-chan struct{} {
	if c.n == 0 {
		reached := make(chan struct{})
		close(reached)
		return reached
	}
	if c.reached == nil {
		c.reached = make(chan struct{})
	}
	return c.reached
}
