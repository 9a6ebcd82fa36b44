package client

import (
	"context"
	"sync"
	"time"

	"coordd.dev/internal/core/clientsession"
)

// A client shuts down in four steps. After step 1, Shutdown also waits for holds to be released.
//
//  1. drain rejects all calls except those made with a hold's context.
//  2. endWork rejects all calls and cancels every hold's context, without releasing anything.
//  3. awaitWork gives the program a short time to stop.
//  4. end asks the cluster to release everything. This step is postponed while a hold is in use.

// closeTimeout limits the wait for the last releases, unless they include a receive; see withdraw.go.
const closeTimeout = time.Second

// Shutdown gracefully shuts down the client. It stops accepting new work and waits until all holds are
// released and all tasks started by [WaitGroup.Go] or [WaitGroup.GoContext] have finished. It then closes
// the client.
//
// If ctx is done first, Shutdown cancels the context of every hold with [ReasonClosed], and waits for the
// work to stop as long as [Client.Close] does. It then requeues any unacknowledged channel elements, which
// does not count as a failed attempt, and returns the context's error.
//
// Shutdown never releases a lock, permit, leadership or Once run under running work. The client keeps
// renewing such holds, and closes itself when the last one is released. If the process exits first, they
// expire with the lease. A later Close releases those that no callback is using.
//
// While Shutdown waits, code that already holds a lock or another [Hold] can finish its work and
// release the hold. That code can also make new calls, as long as it uses the hold's context. For
// example, it can use the context that [Mutex.Do] or [WaitGroup.GoContext] passes to its function.
//
// All other calls behave as if the client were closed. This includes calls that are already blocked,
// as well as methods that take no context, such as [Chan.Send].
//
// Shutdown does not signal running work to stop until ctx is done. To call Shutdown while you hold a lock,
// use a separate goroutine. Shutdown blocks until you release that lock.
func (c *Client) Shutdown(ctx context.Context) (err error) {
	s := c.session
	s.mu.Lock()
	s.drain()
	s.isShutDown = true
	s.mu.Unlock()
	if !s.awaitZero(ctx, &s.holds, &s.inUse) {
		err = contextEnded(ctx, "shut down: some holds have not been released or tasks are still running", nil)
	}
	s.close(false)
	return err
}

// Close cancels the context of every hold with [ReasonClosed], releases the holds and closes the
// session. Afterwards, methods that take a context return [ErrClientClosed]. Close is idempotent and
// always returns nil.
//
// Before releasing the holds, Close waits for running callbacks to return. A callback is a function
// passed to any Do method, a [Once], [Election.Run], [Shards.Run], [Chan.Work] or [WaitGroup.Go]. The
// body of a loop over [Chan.Deliveries] is also treated as a callback. Close cannot wait for code that
// acquired a lock with Lock or LockContext. It counts as the program's own release of such a lock.
//
// Close waits up to one tenth of the TTL for callbacks to return. The wait is capped at one second,
// but you can extend it with [WithEndEarly]. If a callback is still running by then, for example because
// it is the caller of Close, its lock, permits, leadership or Once run are kept until it returns, as
// described for [Client.Shutdown]. Jobs are always returned to their channel.
//
// Close then waits about a second for the cluster to confirm. If a receive or a job is outstanding, it
// keeps trying through a leader change, because the cluster would otherwise deliver jobs to the closed
// client and count failed attempts. It logs a warning and gives up after 10 s, or when the lease ends.
//
// After Close, methods without an error result behave as if the program were exiting. Pending and
// future Lock calls block forever, and Unlock does not panic.
func (c *Client) Close() error {
	c.session.close(true)
	return nil
}

// close performs steps 2 to 4. See endWork for the meaning of release.
func (s *session) close(release bool) {
	s.endWork(release)
	s.awaitWork()
	s.mu.Lock()
	keep := s.inUse.n > 0
	s.keepsHolds = keep
	s.mu.Unlock()
	if !keep {
		s.end()
		return
	}
	s.flush(false)
	go func() { // exits when the last hold is released or lost
		s.awaitZero(context.Background(), &s.inUse)
		s.end()
	}()
}

// end closes the session and stops the goroutines. It is idempotent.
func (s *session) end() {
	if !s.flush(true) {
		<-s.closed
		return
	}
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

// endWork starts rejecting all calls, and cancels the contexts of the session and its holds. If release is
// true, the program gives up every hold that does not belong to a callback. The other holds remain in use, and
// those without a context also remain valid.
func (s *session) endWork(release bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drain()
	s.protocol.Advance(s.clock.now()) // report expired holds as expired, not as lost because of Close
	for _, c := range s.calls {
		if c.hold != nil && c.hold.lease == nil {
			s.protocol.End(c.id) // cancel explicitly, or an in-flight grant would count as used
		}
	}
	s.applyEvents()
	if !s.isClosing {
		s.isClosing = true
		close(s.closing)
	}
	stop := func(h *hold) {
		if release && !h.inCallback {
			s.endUse(h)
		}
		if !h.inUse || !h.from.syncStyle {
			s.loseHold(h, clientsession.ReasonClosed)
		}
	}
	for _, c := range s.calls {
		if c.hold != nil && c.hold.lease != nil {
			stop(c.hold)
		}
	}
	for h := range s.stopBy {
		stop(h)
	}
	s.applyEvents()
	s.wakeSender()
}

// awaitWork waits for user functions to return and for holds to be released, while the client continues
// to renew its lease. The program gets the same amount of time to stop as it does when a lease is lost.
func (s *session) awaitWork() {
	s.mu.Lock()
	limit := s.protocol.StopTime()
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	s.awaitZero(ctx, &s.callbacks, &s.inUse)
}

// awaitZero waits for each counter in turn to reach zero, and reports whether they did before ctx was
// done. A closed client has nothing left to wait for.
func (s *session) awaitZero(ctx context.Context, counters ...*counter) bool {
	for _, c := range counters {
		s.mu.Lock()
		zero := c.zero()
		s.mu.Unlock()
		select {
		case <-zero:
		case <-s.closed:
		case <-ctx.Done():
			select {
			case <-zero: // report success even if ctx is also done
			default:
				return false
			}
		}
	}
	return true
}

// flush releases the holds that are not in use, and waits for the cluster to confirm. If leave is true, it
// also asks the cluster to close the session. It returns false if that was already requested.
func (s *session) flush(leave bool) bool {
	last := &call{done: make(chan clientsession.Event, 1)}
	s.mu.Lock()
	if s.isEnding {
		s.mu.Unlock()
		return false
	}
	for _, c := range s.calls {
		if c.hold != nil && c.hold.batch != nil {
			c.hold.batch.ahead.sendAcks()
		}
		switch h := c.hold; {
		case h == nil:
		case s.interrupts(h):
			s.protocol.EndUnused(c.id)
		case !leave && !h.inUse:
			s.protocol.End(c.id)
		}
	}
	receiving, lease := s.isReceiving(), s.lease
	if leave {
		last.id, s.isEnding = s.protocol.Close(), true
	} else {
		last.id = s.protocol.Start(clientsession.ClassRead, noopOp())
	}
	s.calls[last.id] = last
	s.applyEvents()
	s.mu.Unlock()
	s.wakeSender()

	limit := s.conn.latency.scale(closeTimeout)
	if receiving {
		limit = withdrawTimeout
	}
	answered := false
	select {
	case <-last.done:
		answered = true
	case <-time.After(limit):
	}
	if receiving {
		s.warnUnlessWithdrawn(answered, lease)
	}
	return true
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
