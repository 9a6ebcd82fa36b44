package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
)

// A round is one use of a wait group, from the first Add until the counter returns to zero. Calling
// Add on a zero counter starts a new round, which lets a restarted process reuse a name.
//
// The counter can also drop to zero because the client's session was lost. If the client's next Add
// simply started a new round, the unfinished tasks would go unnoticed. To prevent this, the client
// remembers the rounds in which it has added tasks. After losing a session, it asks the cluster
// whether any of those tasks were unfinished.

// maxRounds is the number of recent rounds that a client is guaranteed to remember. It matches the
// per-session limit.
const maxRounds = 10_000

// A round records this client's latest Add call on a wait group. Each Add allocates a new, immutable
// round, so a caller can detect a later Add by comparing pointers.
type round struct {
	lease    *lease // of the last Add
	reported bool   // an Add has returned ErrCutShort
}

// openRounds tracks the wait groups to which this client has added tasks. A group is removed when the
// client sees its counter reach zero.
type openRounds struct {
	mu            sync.Mutex
	recent, older map[string]*round
}

func (o *openRounds) get(name string) *round {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.getLocked(name)
}

func (o *openRounds) getLocked(name string) *round {
	if r := o.recent[name]; r != nil {
		return r
	}
	return o.older[name]
}

// swap performs a compare-and-swap on the named wait group's round. A nil value means no round.
func (o *openRounds) swap(name string, old, next *round) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.getLocked(name) != old {
		return false
	}
	delete(o.recent, name)
	delete(o.older, name)
	if next == nil {
		return true
	}
	if o.recent == nil || len(o.recent) >= maxRounds {
		o.recent, o.older = map[string]*round{}, o.recent
	}
	o.recent[name] = next
	return true
}

// addTasks adds a positive delta and returns the lease of the session that owns the new tasks. Unlike
// other calls, it checks for lost tasks before retrying in a new session.
func (wg *WaitGroup) addTasks(ctx context.Context, op string, delta int) (*lease, error) {
	s, name := wg.session, wg.ref.Name
	for {
		in, err := s.awaitLease(ctx, op)
		if err != nil {
			return nil, err
		}
		last := s.rounds.get(name)
		if last != nil && last.lease != in {
			if err := wg.checkLostRound(ctx, op, last); err != nil {
				return nil, err
			}
		}
		if in.ended() || !s.rounds.swap(name, last, &round{lease: in}) {
			continue
		}
		_, err = s.invokeInSession(ctx, op, in, wg.addOp(delta), s.refusal(ctx))
		if errors.Is(err, errSessionOver) {
			continue
		}
		// A call that saw the counter at zero before this Add must not end the round.
		for last = s.rounds.get(name); last == nil || last.lease == in; last = s.rounds.get(name) {
			if s.rounds.swap(name, last, &round{lease: in}) {
				break
			}
		}
		return in, err
	}
}

// awaitLease returns the lease of the current session, and waits for one if necessary.
func (s *session) awaitLease(ctx context.Context, op string) (in *lease, err error) {
	s.mu.Lock()
	in = s.lease
	s.mu.Unlock()
	for err == nil && (in == nil || in.ended() || ctx.Err() != nil || s.refuses(ctx)) {
		_, in, err = s.invokeWithLease(ctx, op, clientsession.ClassRead, noopOp())
	}
	return in, err
}

// checkLostRound returns ErrCutShort if any of this client's tasks in round r were lost. It is called
// after the session that added them has ended.
func (wg *WaitGroup) checkLostRound(ctx context.Context, op string, r *round) error {
	try := &coordv1.Op{Op: &coordv1.Op_Wait{Wait: &coordv1.Wait{ // unlike Describe, this needs no extra permission
		Commit: coordv1.Commit_COMMIT_ANY, Try: true, Arms: wg.arm().request.wait.GetArms(),
	}}}
	e, _, err := wg.session.invokeForEvent(ctx, op, clientsession.ClassRead, try)
	if err != nil {
		return err
	}
	out, _ := e.Body.(*coordv1.Outcome)
	_, err = resultOf(op, e)
	cut := errors.Is(err, ErrCutShort) || descriptionFrom(out.GetDescription()).State == StateCut
	if !cut && err != nil && !errors.Is(err, ErrBusy) {
		return err
	}
	if !cut && !r.reported {
		cut, _ = wg.tookBackTasks(ctx, r) // on error, rely on the group's own state
	}
	if !cut {
		return nil
	}
	wg.session.rounds.swap(wg.ref.Name, r, &round{lease: r.lease, reported: true})
	return fmt.Errorf("%s: %w: this client lost its session and the tasks it had added; "+
		"call WaitContext to end the round, or use another name", op, ErrCutShort)
}

// endRound stops tracking round r after a Wait call returns. If this client's tasks might have been
// lost, endRound returns ErrCutShort. The cluster subtracts a lost session's tasks from the counter,
// so a successful Wait does not prove that they finished.
func (wg *WaitGroup) endRound(r *round, result error) error {
	if last := wg.session.rounds.get(wg.ref.Name); last != nil && last.lease.ended() {
		r = last
	}
	defer wg.session.rounds.swap(wg.ref.Name, r, nil)
	if result != nil || r == nil || !r.lease.ended() {
		return result
	}
	ctx, cancel := context.WithTimeout(context.Background(), wg.session.cfg.ttl)
	defer cancel()
	switch cut, err := wg.tookBackTasks(ctx, r); {
	case cut || r.reported:
		return opError(wg.ref, fmt.Errorf("%w: this client lost its session and the tasks it had added", ErrCutShort))
	case err != nil:
		return opError(wg.ref, fmt.Errorf("%w: this client lost its session, and cannot tell whether its tasks were done: %w", ErrCutShort, err))
	}
	return nil
}

// tookBackTasks reports whether r's session ended with unfinished tasks. It reads the cluster's change
// history, because another process might already have reset the wait group by starting a new round.
func (wg *WaitGroup) tookBackTasks(ctx context.Context, r *round) (bool, error) {
	via, err := wg.session.conn.pool.awaitRoute(ctx)
	if err != nil {
		return false, err
	}
	ctx, cancel := via.bind(ctx)
	defer cancel()
	history, err := coordv1.NewInspectServiceClient(via.link.cc).GetHistory(ctx, &coordv1.GetHistoryRequest{
		Kind: coordv1.Kind_KIND_WAIT_GROUP, Name: wg.ref.Name, Limit: 1_000,
	})
	if err != nil {
		return false, fmt.Errorf("read the history: %w", err)
	}
	return slices.ContainsFunc(history.GetHolds(), func(h *coordv1.PastHold) bool { return h.GetSessionId() == r.lease.id }), nil
}
