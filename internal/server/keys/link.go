package keys

import (
	"context"
	"fmt"
	"slices"
	"sync"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/protocol"
)

const (
	// maxOpenOps limits a session's outstanding ops. All of their results must fit in the single response to an Attach.
	maxOpenOps = 1_024

	// maxBatchBytes is the size at which a batch of checks is considered full.
	maxBatchBytes = 512 << 10
)

// A link carries ops to the leader for all Redis clients that share a principal.
type link struct {
	service   *Service
	principal string
	window    chan struct{} // semaphore with one token per outstanding op

	mu       sync.Mutex
	session  *session      // nil before the first op; might be retired (see session.retired)
	waiting  []*checkEntry // ops for the next batch
	checking bool          // a goroutine is sending batches
}

// A checkEntry is an op in a batch of checks. Its results are valid once done is closed.
type checkEntry struct {
	op        []byte
	abandoned <-chan struct{} // closed when the caller has stopped waiting
	done      chan struct{}
	check     Check
	err       error
}

// context returns a context for calls that are made to the leader on behalf of the client at the given address. The
// address may be empty.
func (l *link) context(address string) context.Context {
	return admission.WithNodeCaller(l.service.ctx, l.principal, address, l.service.cfg.NodeID)
}

// check asks the leader whether it would reject op. It skips the request if a rejection is unlikely (rule R7). Failed
// requests are retried until ctx is cancelled.
func (l *link) check(ctx context.Context, op *keyop.Op) (Check, error) {
	s := l.service
	if err := s.checkUsable(ctx); err != nil || op.Verb == keyop.Read || l.maySkipCheck(op) {
		return Check{}, err
	}
	for {
		_, changed := s.cfg.Log.Leadership()
		c, err := l.checkOnce(ctx, op)
		if err == nil {
			return c, nil
		}
		if refusal := refusalOf(err); refusal != nil {
			return Check{}, refusal
		}
		if !sleep.Until(ctx, changed, retryPause) {
			l.probeLeader()
			return Check{}, ErrUnavailable
		}
	}
}

// maySkipCheck reports whether op can be submitted without asking the leader to check it first. This node must be a
// follower that expects op to succeed. It must also be in contact with the leader. Without contact, it is safer to
// send the check first: a check that times out has no effect, whereas an op that times out has an unknown outcome. The
// check is never skipped if op.Queue is set, because the leader must then see every attempt (rule R9).
func (l *link) maySkipCheck(op *keyop.Op) bool {
	s := l.service
	if now, _ := s.cfg.Log.Leadership(); now.Leading || now.LeaderID == "" || s.unreached.Load() || op.Queue || len(op.Names) > 1 {
		return false
	}
	l.mu.Lock()
	attached := l.session != nil && l.session.isAttached()
	l.mu.Unlock()
	return attached && s.hints.guess(op, s.cfg.Replica.Index(), func() bool { return !s.cfg.Replica.CheckKeyOp(op).Refused })
}

func (l *link) checkOnce(ctx context.Context, op *keyop.Op) (Check, error) {
	s := l.service
	if s.cfg.Leader.IsLocal() {
		checks, err := s.cfg.Checker.check(ctx, op)
		if err != nil {
			return Check{}, err
		}
		return checks[0], nil
	}
	e := &checkEntry{op: op.Encode(), abandoned: ctx.Done(), done: make(chan struct{})}
	l.mu.Lock()
	l.waiting = append(l.waiting, e)
	l.checking = l.checking || s.start(l.sendChecks)
	l.mu.Unlock()
	select {
	case <-e.done:
		return e.check, e.err
	case <-ctx.Done():
		return Check{}, context.Cause(ctx)
	}
}

// sendChecks sends batches, one at a time, until no ops are waiting. Ops that arrive while a batch is in flight share
// the next batch, so even a thousand polling clients cause only a few calls to the leader.
func (l *link) sendChecks() {
	for batch := l.nextBatch(); len(batch) > 0; batch = l.nextBatch() {
		req := new(coordv1.CheckKeysRequest)
		for _, e := range batch {
			req.Ops = append(req.Ops, e.op)
		}
		ctx, cancel := context.WithTimeout(l.context(""), sendLimit)
		response, err := l.service.cfg.Leader.CheckKeys(ctx, req)
		cancel()
		if n := len(response.GetChecks()); err == nil && n != len(batch) {
			err = fmt.Errorf("check keys: got %d results for %d ops", n, len(batch))
		}
		for i, e := range batch {
			if e.err = err; err == nil {
				e.check, e.err = parseCheck(response.GetChecks()[i])
			}
			close(e.done)
		}
	}
}

// nextBatch removes and returns the ops for the next call. If there are none, the calling goroutine must exit.
func (l *link) nextBatch() []*checkEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting = slices.DeleteFunc(l.waiting, func(e *checkEntry) bool { return isClosed(e.abandoned) })
	n := 0
	for size := 0; n < len(l.waiting) && size < maxBatchBytes; n++ {
		size += len(l.waiting[n].op)
	}
	batch := slices.Clone(l.waiting[:n])
	l.waiting, l.checking = slices.Delete(l.waiting, 0, n), n > 0
	return batch
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func parseCheck(in *coordv1.KeyCheck) (c Check, err error) {
	c.Queue, c.Refused = in.GetQueue(), len(in.GetRefusal()) > 0
	if c.Refused {
		c.Result, err = protocol.ParseKeyResult(in.GetRefusal())
	}
	return c, err
}

// send submits op to the link's session on behalf of the client at address, opening a session if necessary. If
// too many ops are outstanding, it waits until one finishes or ctx is cancelled.
func (l *link) send(ctx context.Context, address string, op *keyop.Op) (*call, error) {
	select {
	case l.window <- struct{}{}:
	case <-ctx.Done():
		return nil, ErrUnavailable
	}
	class := clientsession.ClassChange
	if op.Verb == keyop.Read || op.Verb == keyop.Undo { // these ops are idempotent
		class = clientsession.ClassRead
	}
	body := op.Encode()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.session != nil {
		if c := l.session.start(class, body); c != nil {
			return c, nil
		}
	}
	l.session = newSession(l, address)
	c := l.session.start(class, body)
	if !l.service.start(l.session.run) {
		l.session.abort()
	}
	return c, nil
}

// undo waits for the outcome of an acquisition, and then releases the keys that it created. undo returns once the keys
// are released, or when the service closes.
func (l *link) undo(take *call) {
	<-take.done
	o, err := take.outcome()
	created := o.Created()
	if err != nil || len(created) == 0 {
		return
	}
	if c, err := l.send(l.service.ctx, take.session.opener, &keyop.Op{Verb: keyop.Undo, Sessions: created}); err == nil {
		<-c.done
	}
}
