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

// To the cluster, an Add at zero begins a clean round, so that a restarted process can reuse a name. A client that has
// only lost its session must not do so by accident. It therefore remembers the rounds to which it has added, and
// after a loss asks the cluster whether its tasks were still open.

// maxRounds is the number of recent rounds that a client remembers at least. It equals the limit of one session.
const maxRounds = 10_000

// A round is immutable, so that its address tells whether the client has added to it since.
type round struct {
	lease    *lease // of the last Add
	reported bool   // an Add has returned ErrCutShort
}

// openRounds has the wait groups to which a client has added, and that it has not seen at zero since.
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

// swap replaces a round, and reports whether it was still current. nil stands for no round.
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

// addTasks adds a positive delta, and returns the session that the cluster counts it against. Unlike other calls, the
// Add does not move to the next session unchecked.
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

// checkLostRound returns ErrCutShort if an Add must not continue a round of a lost session.
func (wg *WaitGroup) checkLostRound(ctx context.Context, op string, r *round) error {
	try := &coordv1.Op{Op: &coordv1.Op_Wait{Wait: &coordv1.Wait{ // unlike Describe, it needs no further right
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
		cut, _ = wg.tookBackTasks(ctx, r) // if that is unknown, the group itself counts
	}
	if !cut {
		return nil
	}
	wg.session.rounds.swap(wg.ref.Name, r, &round{lease: r.lease, reported: true})
	return fmt.Errorf("%s: %w: this client lost its session, and the tasks that it had added; "+
		"call WaitContext to end the round, or use another name", op, ErrCutShort)
}

// endRound is called with the result of a wait that began during round r. It returns the result for the program.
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
		return opError(wg.ref, fmt.Errorf("%w: this client lost its session, and the tasks that it had added", ErrCutShort))
	case err != nil:
		return opError(wg.ref, fmt.Errorf("%w: this client lost its session, and cannot tell whether its tasks were done: %w", ErrCutShort, err))
	}
	return nil
}

// tookBackTasks asks the history whether the session of r ended with open tasks. The group itself forgets that when
// another process begins a new round.
func (wg *WaitGroup) tookBackTasks(ctx context.Context, r *round) (bool, error) {
	l, err := wg.session.conn.leader(ctx)
	if err != nil {
		return false, err
	}
	history, err := coordv1.NewInspectServiceClient(l.cc).GetHistory(ctx, &coordv1.GetHistoryRequest{
		Kind: coordv1.Kind_KIND_WAIT_GROUP, Name: wg.ref.Name, Limit: 1_000,
	})
	if err != nil {
		return false, fmt.Errorf("read the history: %w", err)
	}
	return slices.ContainsFunc(history.GetHolds(), func(h *coordv1.PastHold) bool { return h.GetSessionId() == r.lease.id }), nil
}
