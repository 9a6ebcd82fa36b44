package client

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
)

// A hold is the state of a [Hold], a [Leadership] or a [Delivery], or of what a Mutex has locked. The session
// knows it from the request until its end. Its exported methods are those of Hold.
type hold struct {
	session *session
	request *acquireRequest
	call    call
	from    origin

	// grant sets these before anybody uses the Hold. Until then, lease is nil.
	lease     *lease
	token     Token
	waitedFor []byte        // trace context of the previous hold, if the cluster made the caller wait for it
	since     time.Duration // on the client's clock
	id        holdID        // names the hold in the cluster
	detached  bool          // a Cond.Wait gives it up; guarded by session.mu
	kept      *keptHold     // nil unless a Mutex may keep it between two calls of Lock

	spanEnded chan struct{} // nil unless the hold is traced

	slots []*coordv1.SlotRange // of a semaphore, without those that are being released; guarded by session.mu

	end         atomic.Pointer[holdEnd] // nil while held; set once, with session.mu held
	pendingEnds atomic.Int32            // calls without a result that end the hold if they succeed; changed with session.mu held

	mu               sync.Mutex
	ctx              context.Context //nolint:containedctx // Context returns it
	cancel           context.CancelCauseFunc
	lostCh           chan struct{}   // nil until Lost is called
	unlock           *unlockCall     // nil until Unlock is called
	releaseSent      chan struct{}   // nil until Unlock is called; closed when the cluster has the release
	ownerWatch       runtime.Cleanup // see watchOwner
	revokedMeanwhile *LostError      // an operator revoked the hold before the cluster had the release
}

// A holdEnd says how a hold ended: lost is nil if it was released.
type holdEnd struct{ lost *LostError }

// An unlockCall is the first call of Unlock, whose result all calls return.
type unlockCall struct {
	done chan struct{}
	err  error
}

var (
	errClosedFirst     = errors.New("client closed before the cluster answered")
	errLeaseEndedFirst = errors.New("the lease ended before the cluster answered")
	errBeingHandedOver = fmt.Errorf("it is being handed over: %w", ErrReleased)
)

// A holdID names a hold in the cluster, by its session and the seq of the call that acquired it.
type holdID struct{ session, seq uint64 }

// newHold returns the hold that a request will become when the cluster grants it.
func newHold(s *session, r *acquireRequest, from origin) *hold {
	h := &hold{session: s, request: r, from: from}
	if r.keep {
		h.kept = new(keptHold)
	}
	h.call.hold = h
	h.call.done = make(chan clientsession.Event, 1)
	return h
}

func (h *hold) Token() Token {
	h.checkLease() // so that Context has ended before a late holder gets the token
	return h.token
}

func (h *hold) Context() context.Context {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ctx == nil {
		base := h.from.ctx
		if base == nil {
			base = context.Background()
		}
		h.ctx, h.cancel = context.WithCancelCause(contextWithHold(context.WithoutCancel(base), h))
		if e := h.end.Load(); e != nil {
			h.cancel(e.cause())
		}
	}
	return h.ctx
}

func (h *hold) Err() error {
	h.checkLease()
	return h.endError()
}

func (h *hold) Lost() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lostCh == nil {
		h.lostCh = make(chan struct{})
		if e := h.end.Load(); e != nil && e.lost != nil {
			close(h.lostCh)
		}
	}
	return h.lostCh
}

func (h *hold) Unlock(ctx context.Context) error { return h.unlockAs(ctx, unlockMode{}) }

// unlockWithinLease is Unlock for the methods that run a function. It also returns nil when the lease is over,
// although a new leader may keep the hold for another TTL. Unlock must not, because its nil promises the release.
func (h *hold) unlockWithinLease(ctx context.Context) error {
	if err := h.unlockAs(ctx, unlockMode{leaseOver: h.lease.ctx.Done()}); !errors.Is(err, errLeaseEndedFirst) {
		return err
	}
	return nil
}

type unlockMode struct {
	unused    bool            // see releaseUnused
	leaseOver <-chan struct{} // ends the wait for the answer; may be nil
}

func (h *hold) unlockAs(ctx context.Context, mode unlockMode) error {
	h.mu.Lock()
	u := h.unlock
	if u != nil {
		h.mu.Unlock()
		select {
		case <-u.done:
			return u.err
		case <-ctx.Done():
			return contextEnded(ctx, "unlock "+h.request.ref.Name, nil)
		}
	}
	u = &unlockCall{done: make(chan struct{})}
	h.unlock = u
	h.releaseSent = make(chan struct{})
	h.mu.Unlock()
	if h.isIn(ctx) {
		var stop context.CancelFunc
		ctx, stop = outlasting(ctx)
		defer stop()
	}
	u.err = h.releaseAndWait(ctx, mode)
	if h.spanEnded != nil && h.end.Load() != nil { // the program may flush its spans and exit next
		select {
		case <-h.spanEnded:
		case <-ctx.Done():
		}
	}
	close(u.done)
	return u.err
}

func (h *hold) releaseAndWait(ctx context.Context, mode unlockMode) error {
	h.checkLease()
	if !h.session.endHold(h, !mode.unused) {
		return h.endError()
	}
	if gaveUp := h.awaitRelease(ctx, mode.leaseOver); gaveUp != nil {
		select {
		case <-h.releaseSent: // it counts, even if select chose another case
		default:
			return gaveUp
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.revokedMeanwhile != nil {
		return h.revokedMeanwhile
	}
	return nil
}

// awaitRelease returns nil when the cluster has the release of h.
func (h *hold) awaitRelease(ctx context.Context, leaseOver <-chan struct{}) error {
	for ; ; leaseOver = nil {
		select {
		case <-h.releaseSent:
			return nil
		case <-leaseOver:
			if !endedByClose(context.Cause(h.lease.ctx)) { // Close still sends the release
				return fmt.Errorf("unlock %s: %w", h.request.ref.Name, errLeaseEndedFirst)
			}
		case <-ctx.Done():
			return contextEnded(ctx, "unlock "+h.request.ref.Name, nil)
		case <-h.session.closed:
			return fmt.Errorf("unlock %s: %w", h.request.ref.Name, errors.Join(ErrClientClosed, errClosedFirst))
		}
	}
}

// endedByClose reports whether err says that a hold or a lease has ended because its client was closed.
func endedByClose(err error) bool {
	lost, ok := errors.AsType[*LostError](err)
	return ok && lost.Reason == ReasonClosed
}

func (h *hold) Do(ctx context.Context, f func(ctx context.Context, t Token) error) error {
	lost, err := h.runUnder(ctx, f)
	if lost != nil && !errors.Is(err, lost) {
		err = errors.Join(err, lost)
	}
	return err
}

// runUnder calls f and unlocks h. It returns the error of f, and lost if h was lost before f
// returned.
func (h *hold) runUnder(ctx context.Context, f func(ctx context.Context, t Token) error) (lost *LostError, err error) {
	ctx, endGrace := withGrace(ctx, h.request.grace)
	defer endGrace()
	inner, stop := h.within(ctx)
	defer stop()
	returned := false
	defer func() {
		if !returned { // f panicked
			h.session.release(h)
		}
	}()
	err = h.session.callBack(func() error { return f(inner, h.Token()) })
	returned = true
	lost, _ = errors.AsType[*LostError](h.Err())
	if uerr := h.unlockWithinLease(ctx); lost == nil {
		lost, _ = errors.AsType[*LostError](uerr)
	}
	return lost, err
}

// within returns a context for work under h: it carries h, and ends with ctx, with h, or with stop.
func (h *hold) within(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(contextWithHold(ctx, h))
	held := h.Context()
	detach := context.AfterFunc(held, func() { cancel(context.Cause(held)) })
	if held.Err() != nil {
		cancel(context.Cause(held)) // at once, since AfterFunc starts a goroutine
	}
	return ctx, func() {
		detach()
		cancel(context.Canceled)
	}
}

// checkLease loses h if its lease has run out, in case the timer of the session is late.
func (h *hold) checkLease() {
	if h.end.Load() == nil && !h.lease.validAt(h.session.clock.now()) {
		h.session.advance()
	}
}

// endError returns nil if h is held, and otherwise how it has ended, or may have.
func (h *hold) endError() error {
	pending := h.pendingEnds.Load() > 0 // before end, because it falls only after end is set
	switch e := h.end.Load(); {
	case e == nil && pending:
		return errBeingHandedOver
	case e == nil:
		return nil
	case e.lost != nil:
		return e.lost
	default:
		return ErrReleased
	}
}

func (e *holdEnd) cause() error {
	if e.lost != nil {
		return e.lost
	}
	return context.Canceled
}

// grant makes the request a hold of the current lease. session.mu is held.
func (h *hold) grant(out *coordv1.Outcome) {
	s := h.session
	h.lease, h.id = s.lease, holdID{s.lease.id, out.GetSeq()}
	h.token, h.since = Token(out.GetToken()), s.clock.now()
	h.waitedFor, h.slots = out.GetWaitedFor(), out.GetSlots()
}

// setLost ends h as lost, and reports whether it was held. session.mu is held.
func (h *hold) setLost(reason Reason, detail string) bool {
	end := h.lease.endedAt(h.session.clock.now())
	lost := &LostError{
		Kind: h.request.ref.Kind, Name: h.request.ref.Name, Token: h.token,
		Reason: reason, Detail: detail,
		At: h.session.clock.localTime(end), Held: max(0, end-h.since),
	}
	if h.end.Load() != nil {
		if reason == ReasonRevoked {
			h.mu.Lock()
			h.revokedMeanwhile = lost
			h.mu.Unlock()
		}
		return false
	}
	h.setEnd(&holdEnd{lost})
	if f := h.session.cfg.onLost; f != nil && reason != ReasonClosed {
		go f(lost) // nothing waits for this goroutine: f belongs to the user, and may end the process
	}
	return true
}

// setReleased ends h as released, and reports whether it was held. session.mu is held.
func (h *hold) setReleased() bool {
	if h.lease == nil || h.end.Load() != nil {
		return false
	}
	h.setEnd(&holdEnd{})
	return true
}

func (h *hold) setEnd(e *holdEnd) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.end.Store(e) // with mu held, so that a concurrent Lost or Context does not miss the end
	h.ownerWatch.Stop()
	if e.lost != nil && h.lostCh != nil {
		close(h.lostCh)
	}
	if h.cancel != nil {
		h.cancel(e.cause())
	}
}

// releaseDone tells Unlock that the cluster has the release, or that the session has ended.
func (h *hold) releaseDone() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.releaseSent != nil {
		close(h.releaseSent)
	}
}
