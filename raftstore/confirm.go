package raftstore

import (
	"context"
	"fmt"
)

// A Confirmer is an Engine that can confirm its leadership without an entry.
type Confirmer interface {
	// Confirm returns nil if no later term had a leader when the call began. It relies only on answers to
	// requests that it sends itself, never on a clock, and it writes nothing. It may wait for answers until
	// ctx ends.
	//
	// The caller must have seen that this node applied an entry as the leader of term.
	Confirm(ctx context.Context, term uint64) error
}

// Confirm returns nil if this node still led in term at some moment after the call began, so that no other
// leader can have committed anything before the call. This is the check of Raft's ReadIndex (Ongaro's
// dissertation, section 6.4). A read is linearizable if it takes these steps in order:
//
//  1. See that Leadership is Leading, and keep its Term.
//  2. Read the machine.
//  3. Call Confirm with the term, and use what was read only if the result is nil.
//
// The error wraps ErrNotLeader, ErrClosed, or the cause of the end of ctx.
//
// Callers share rounds: one round is in flight, and all calls that begin meanwhile wait for the next. If the
// engine is a Confirmer, a round takes one round trip and writes nothing. Otherwise it takes an entry.
func (l *Log) Confirm(ctx context.Context, term uint64) error {
	if ctx.Err() != nil {
		return fmt.Errorf("confirm leadership: %w", context.Cause(ctx))
	}
	r, err := l.joinRound(term)
	if err == nil {
		select {
		case <-r.done:
			err = r.err
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("confirm leadership: %w", err)
	}
	return nil
}

// A round is one confirmation by the engine, for all calls of Confirm that began before it.
type round struct {
	done chan struct{}
	err  error // set before done is closed
}

// A roundQueue passes the rounds of one leadership to the goroutine that runs them.
type roundQueue struct {
	term uint64
	wake chan struct{} // holds one value while next is set
	next *round        // has callers and has not begun; guarded by Log.mu
}

// joinRound returns the next round. A caller must never join the round in flight, whose answers may be older
// than the call.
func (l *Log) joinRound(term uint64) (*round, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.rounds
	switch {
	case l.phase == phaseClosed:
		return nil, ErrClosed
	case q == nil || q.term != term:
		return nil, ErrNotLeader
	case q.next == nil:
		q.next = &round{done: make(chan struct{})}
		q.wake <- struct{}{} // does not block: the last value was received before next was cleared
	}
	return q.next, nil
}

// startRounds lets Confirm succeed for a leadership. stop fails the calls that wait, and waits for the goroutine
// that runs the rounds.
func (l *Log) startRounds(ctx context.Context, term uint64) (stop func()) {
	q := &roundQueue{term: term, wake: make(chan struct{}, 1)}
	l.mu.Lock()
	l.rounds = q
	l.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		l.runRounds(ctx, q)
	}()
	return func() {
		l.mu.Lock()
		l.rounds = nil
		l.mu.Unlock()
		cancel()
		<-ended
		if r := l.takeRound(q); r != nil {
			l.finishRound(r, context.Canceled)
		}
	}
}

// runRounds runs one round after the other until ctx ends.
func (l *Log) runRounds(ctx context.Context, q *roundQueue) {
	for {
		select {
		case <-q.wake:
			r := l.takeRound(q)
			l.finishRound(r, l.askEngine(ctx, q.term))
		case <-ctx.Done():
			return
		}
	}
}

// takeRound returns the next round, or nil. Later callers get another one.
func (l *Log) takeRound(q *roundQueue) *round {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := q.next
	q.next = nil
	return r
}

// finishRound answers the callers of a round. Their error does not wrap the cause, which may be ErrUnknown or
// the error of a context that is not theirs.
func (l *Log) finishRound(r *round, cause error) {
	defer close(r.done)
	if cause == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	r.err = ErrClosed
	if l.phase != phaseClosed {
		r.err = fmt.Errorf("%w: %s", ErrNotLeader, cause.Error())
	}
}

// askEngine has the engine confirm the leadership. For an engine that is no Confirmer, it waits for an entry
// that is proposed after the call began.
func (l *Log) askEngine(ctx context.Context, term uint64) error {
	ctx, cancel := context.WithTimeout(ctx, l.cfg.AppendTimeout)
	defer cancel()
	if c, ok := l.engine.(Confirmer); ok {
		return c.Confirm(ctx, term)
	}
	appended := make(chan error, 1)
	l.mu.Lock()
	l.entryWaiter = appended
	l.mu.Unlock()
	l.Tick()
	select {
	case err := <-appended:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
