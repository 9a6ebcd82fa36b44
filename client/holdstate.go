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

// The cluster immediately recalls every hold that it grants to a revoked session. So if a hold is revoked within
// instantRecall of its grant, the client renews its lease to check whether the whole session was revoked. Otherwise
// the client would keep acquiring and losing holds until the next regular renewal.
const instantRecall = 100 * time.Millisecond

// A hold is the internal state behind a [Hold], [Leadership], [Delivery] or locked Mutex. The session
// tracks it from the initial request until it is released or lost. Its exported methods are documented
// on Hold.
type hold struct {
	session *session
	request *acquireRequest
	call    call
	from    origin

	// These fields are set by grant, before the hold is returned to the user. A nil lease means that
	// the hold has not been granted yet.
	lease     *lease
	token     Token
	waitedFor []byte        // previous holder's trace context, if the caller had to wait
	since     time.Duration // clock reading at the grant
	id        holdID        // identifies the hold in the cluster
	kept      *keptHold     // nil unless a Mutex may retain the hold between Lock calls

	batch  *batch     // nil unless the hold is on a batch
	member membership // guarded by session.mu

	wanted    chan struct{} // nil without WithWanted; set at the grant
	spanEnded chan struct{} // nil unless the hold is traced

	slots      []*coordv1.SlotRange // semaphore slots, excluding those being released; guarded by session.mu
	inUse      bool                 // work may depend on the hold, even if it is lost; guarded by session.mu
	inCallback bool                 // that work is a callback, after which the client ends the hold; guarded by session.mu

	end         atomic.Pointer[holdEnd] // nil while held; set once, with session.mu held
	pendingEnds atomic.Int32            // in-flight calls that end the hold on success; written under session.mu
	jobRuns     atomic.Bool             // a worker's function is running, and has not been logged as hung

	mu               sync.Mutex
	ctx              context.Context //nolint:containedctx // Context returns it
	cancel           context.CancelCauseFunc
	lostCh           chan struct{}   // nil until Lost is called
	unlock           *unlockCall     // nil until Unlock is called
	releaseSent      chan struct{}   // created by Unlock; closed when the cluster confirms the release
	ownerWatch       runtime.Cleanup // see watchOwner
	revokedMeanwhile *LostError      // set if the hold was revoked while its release was in flight
}

// A holdEnd records whether a hold was released or lost.
type holdEnd struct {
	lost *LostError   // nil if the hold was released
	cond *condRelease // nil unless a Cond released the hold
}

// An unlockCall stores the result of the first Unlock so that later calls can return it.
type unlockCall struct {
	done chan struct{}
	err  error
}

var (
	errClosedFirst     = errors.New("client closed before the cluster responded")
	errLeaseEndedFirst = fmt.Errorf("%w: the lease ended before the cluster responded", ErrUnknown)
	errBeingHandedOver = fmt.Errorf("the hold is being handed over: %w", ErrReleased)
)

// A holdID identifies a hold by its session and the sequence number of the acquiring call.
type holdID struct{ session, seq uint64 }

// newHold returns a pending hold for the request r.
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
	h.checkLease() // cancel Context first if the lease has expired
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

// cancelContext cancels h's context without ending h.
func (h *hold) cancelContext() {
	h.checkLease() // a loss takes precedence as the cause
	h.Context()
	h.cancel(context.Canceled)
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

// unlockWithinLease is like Unlock, but returns nil if the lease ends before the cluster responds, and
// does not wait if ctx is done. Methods such as Do use it, because their work was finished while h was
// still held.
func (h *hold) unlockWithinLease(ctx context.Context) error {
	if err := h.unlockAs(ctx, unlockMode{prompt: true}); !errors.Is(err, errLeaseEndedFirst) {
		return err
	}
	return nil
}

type unlockMode struct {
	unused bool // see releaseUnused
	prompt bool // do not wait for the response if the context is already done
}

func (h *hold) unlockAs(ctx context.Context, mode unlockMode) error {
	if !mode.prompt || h.isIn(ctx) {
		var stop context.CancelFunc
		ctx, stop = h.answerContext(ctx)
		defer stop()
	}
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
	if !h.session.endHold(h, !mode.unused || h.owesLockDelay()) {
		return h.endError()
	}
	if gaveUp := h.awaitRelease(ctx); gaveUp != nil {
		select {
		case <-h.releaseSent: // prefer success if both were ready
		default:
			return gaveUp
		}
	}
	return h.revocation()
}

// revocation returns a *LostError if h was revoked while its release was in flight.
func (h *hold) revocation() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.revokedMeanwhile != nil {
		return h.revokedMeanwhile
	}
	return nil
}

// owesLockDelay reports whether h was revoked and has a lock delay. Such a hold must not be released as unused,
// because the cluster would then skip the delay. If h is a delivery, it therefore cannot be requeued.
func (h *hold) owesLockDelay() bool { return h.isRevoked() && h.request.lockDelay() > 0 }

func (h *hold) isRevoked() bool {
	e := h.end.Load()
	return e != nil && e.lost != nil && e.lost.Reason == ReasonRevoked
}

// awaitRelease waits for the cluster to confirm that h was released.
func (h *hold) awaitRelease(ctx context.Context) error {
	for leaseOver := h.lease.ctx.Done(); ; leaseOver = nil {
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

// endedByClose reports whether err indicates that a hold was lost because the client was closed.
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

// runUnder calls f, unlocks h and returns f's error. If h was lost while f was running, runUnder also
// returns a *LostError.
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
	err = h.callBack(inner, func() error { return f(inner, h.Token()) })
	returned = true
	lost, _ = errors.AsType[*LostError](h.Err())
	if uerr := h.unlockWithinLease(ctx); lost == nil {
		lost, _ = errors.AsType[*LostError](uerr)
	}
	return lost, err
}

// within returns a child of ctx that carries h. The child is cancelled when h is released or lost, or
// when stop is called.
func (h *hold) within(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	parent := ctx
	ctx, cancel := context.WithCancelCause(contextWithHold(parent, h))
	l := lineageOf(ctx)
	l.parent, l.child, l.cancel = parent, ctx, cancel
	held := h.Context()
	detach := context.AfterFunc(held, func() { cancel(context.Cause(held)) })
	if held.Err() != nil {
		cancel(context.Cause(held)) // cancel now, since AfterFunc runs asynchronously
	}
	return ctx, func() {
		detach()
		cancel(context.Canceled)
	}
}

// checkLease marks h as lost if its lease has expired, without relying on the session's timer to fire
// on time.
func (h *hold) checkLease() {
	if h.end.Load() == nil && !h.lease.validAt(h.session.clock.now()) {
		h.session.advance()
	}
}

// endError returns nil if h is definitely held. Otherwise the error describes whether h was lost, was
// released or is being handed over.
func (h *hold) endError() error {
	pending := h.pendingEnds.Load() > 0 // read first, because it is decremented only after end is set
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
	switch {
	case e.lost != nil:
		return e.lost
	case e.cond != nil:
		return e.cond
	}
	return context.Canceled
}

// grant records that the cluster has granted h, and binds h to the current lease. The caller must hold
// session.mu.
func (h *hold) grant(out *coordv1.Outcome) {
	s := h.session
	h.lease, h.id = s.lease, holdID{s.lease.id, out.GetSeq()}
	h.token, h.since = Token(out.GetToken()), s.clock.now()
	h.waitedFor, h.slots = out.GetWaitedFor(), out.GetSlots()
}

// setLost marks h as lost and reports whether it was still held. The caller must hold session.mu.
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
	h.setEnd(&holdEnd{lost: lost})
	h.watchJob()
	if reason == ReasonRevoked && lost.Held < instantRecall {
		go h.session.renewNow() // in a goroutine, because it needs session.mu
	}
	if f := h.session.cfg.onLost; f != nil && reason != ReasonClosed && h.batch == nil {
		go f(lost) // not awaited, because user code may exit the process
	}
	return true
}

// setReleased marks h as released and reports whether it was still held. The caller must hold
// session.mu.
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

// releaseDone wakes a blocked Unlock call. It is called when the cluster confirms that h was released,
// or when the session ends.
func (h *hold) releaseDone() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.releaseSent != nil {
		close(h.releaseSent)
	}
}
