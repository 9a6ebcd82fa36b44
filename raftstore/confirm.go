package raftstore

import (
	"context"
	"fmt"
	"sync"
)

// A Confirmer is an [Engine] that can confirm its leadership without appending an entry.
type Confirmer interface {
	// Confirm returns nil if it can prove that no newer leader had been elected when the call began.
	// The proof must be based only on responses to requests sent during the call. Confirm must not
	// rely on a clock or write anything. It may block until ctx is done.
	//
	// Call Confirm only after this node has applied an entry as the leader in the given term.
	Confirm(ctx context.Context, term uint64) error
}

// Confirm returns nil if this node was still the leader in the given term at some point during the
// call. Success proves that no newer leader committed an entry before the call. This is the leadership
// check in Raft's ReadIndex protocol (Ongaro's dissertation, section 6.4).
//
// Use Confirm to validate a read after the fact. Most reads should use [Log.ReadBarrier] instead.
//
//  1. Call [Log.Leadership], check that Leading is true, and save Term.
//  2. Read from the state machine.
//  3. Call Confirm with the saved term. If it fails, discard the result of the read.
//
// Any error wraps [ErrNotLeader], [ErrClosed] or context.Cause(ctx).
//
// Concurrent calls are batched into rounds. Only one round is in flight at a time, and calls that
// arrive in the meantime share the next one. If the engine is a [Confirmer], a round costs one network
// round trip and no writes. Otherwise, it costs one log entry.
func (l *Log) Confirm(ctx context.Context, term uint64) error {
	if ctx.Err() != nil {
		return fmt.Errorf("confirm leadership: %w", context.Cause(ctx))
	}
	r, err := l.joinRound(term)
	if err == nil {
		err = r.wait(ctx)
	}
	if err != nil {
		return fmt.Errorf("confirm leadership: %w", err)
	}
	return nil
}

// ReadBarrier blocks until this node's state machine reflects every entry that any node had applied when the call
// began. A read that follows it is linearizable. It works only on the leader, appends no entry if the engine is a
// [Confirmer], and returns the same errors as [Log.Confirm].
//
// Besides confirming the leadership, ReadBarrier waits for the entry in flight. A follower can apply that entry before
// the leader does, and a client that has seen its effect there must not get an older state from the leader.
func (l *Log) ReadBarrier(ctx context.Context) error {
	now, _ := l.Leadership()
	l.mu.Lock()
	if l.appending && l.inFlight == nil {
		l.inFlight = &round{done: make(chan struct{})}
	}
	entry := l.inFlight
	l.mu.Unlock()
	if err := l.Confirm(ctx, now.Term); err != nil || entry == nil {
		return err
	}
	if err := entry.wait(ctx); err != nil {
		return fmt.Errorf("await the entry in flight: %w", err)
	}
	return nil
}

// releaseReads passes the outcome of the entry in flight to the ReadBarrier calls that wait for it.
func (l *Log) releaseReads(cause error) {
	l.mu.Lock()
	entry := l.inFlight
	l.appending, l.inFlight = false, nil
	l.mu.Unlock()
	if entry != nil {
		l.finishRound(entry, cause)
	}
}

// A round is a round trip whose result several callers share: a leadership check, or the replication of an entry.
type round struct {
	done chan struct{}
	err  error // set before done is closed
}

func (r *round) wait(ctx context.Context) error {
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// A roundQueue passes rounds to the goroutine that runs them. Each period of leadership has its own queue.
type roundQueue struct {
	term uint64
	wake chan struct{} // contains one signal whenever the next field is not nil
	next *round        // the round that callers are joining, which has not started yet; guarded by Log.mu
}

// joinRound returns the next round of leadership checks. A caller must never join a round that is already in
// progress. The other nodes might have responded to that round before the call began, and then elected a new leader.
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
		q.wake <- struct{}{} // never blocks, because the previous signal was received before q.next was cleared
	}
	return q.next, nil
}

// startRounds starts a goroutine that serves Confirm calls during the given term. The returned
// function fails all pending calls and waits for the goroutine to exit.
func (l *Log) startRounds(ctx context.Context, term uint64) (stop func()) {
	q := &roundQueue{term: term, wake: make(chan struct{}, 1)}
	l.mu.Lock()
	l.rounds = q
	l.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { l.runRounds(ctx, q) })
	return func() {
		l.mu.Lock()
		l.rounds = nil
		l.mu.Unlock()
		cancel()
		running.Wait()
		if r := l.takeRound(q); r != nil {
			l.finishRound(r, context.Canceled)
		}
	}
}

// runRounds runs rounds, one at a time, until ctx is cancelled.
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

// takeRound removes and returns the next round, or nil. Later callers join a new round.
func (l *Log) takeRound(q *roundQueue) *round {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := q.next
	q.next = nil
	return r
}

// finishRound delivers a round's result to its callers. If the round failed, the error includes the cause as text
// instead of wrapping it. A wrapped cause would mislead callers, because errors.Is could then match ErrUnknown or
// context.Canceled.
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

// askEngine asks the engine to confirm that this node is still the leader. If the engine does not
// implement Confirmer, askEngine confirms leadership by waiting for a new entry to commit.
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
