package raftstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/platform/telemetry"
)

// retryAfter is how long a leader pauses when an entry fails to commit. After the pause, it resumes
// leading in the same term.
const retryAfter = 100 * time.Millisecond

// A proposer batches a Log's commands into entries. Only its own goroutine accesses its fields.
type proposer struct {
	log    *Log
	engine Engine
	cfg    Config

	lastTerm     uint64    // the term of the last entry proposed
	lastProposed time.Time // when that entry was proposed (monotonic clock)

	batch    []command // commands in the in-flight entry
	commands [][]byte  // payloads of those commands
	calls    int       // batch size, excluding Ahead and background commands

	entryWaiter chan<- error // Log.entryWaiter for the entry in flight
	throttle    throttle
}

// run proposes entries whenever this node is the leader. It returns when ctx is cancelled.
func (p *proposer) run(ctx context.Context) {
	for ctx.Err() == nil {
		state, changed := p.engine.State()
		p.publish(state, false)
		if !state.Leader {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		err := p.lead(ctx, state, changed)
		p.stopLeading(ErrNotLeader)
		p.log.releaseReads(err)
		if err != nil && ctx.Err() == nil {
			p.publish(state, false)
			p.handOver(ctx, state.Term, err)
		}
	}
	p.stopLeading(ErrClosed)
	state, _ := p.engine.State()
	p.publish(state, false)
}

// lead appends a barrier and then proposes batches of commands. It returns nil when the node loses
// leadership or ctx is cancelled, and an error when an entry fails. Commands may still be queued when
// it returns.
func (p *proposer) lead(ctx context.Context, state State, changed <-chan struct{}) error {
	term := state.Term
	if err := p.appendBarrier(ctx, term); err != nil {
		return fmt.Errorf("append barrier: %w", err)
	}
	failpoint.Here(failpoint.LeadershipBegun)
	if !p.startLeading() {
		return nil // the log was closed
	}
	stopRounds := p.log.startRounds(ctx, term)
	defer stopRounds()
	p.publish(state, true)
	var g gatherer
	expected, gather := 0, time.NewTimer(0)
	defer gather.Stop()
	for {
		select {
		case <-changed:
			state, changed = p.engine.State()
			if !state.Leader || state.Term != term {
				return nil
			}
			p.publish(state, true)
		default:
		}
		if !p.fillBatch(expected) {
			select {
			case <-p.log.wake:
			case <-gather.C:
				expected = 0
			case <-p.throttle.ready:
				p.throttle.ready = nil
			case <-changed:
			case <-ctx.Done():
				return nil
			}
			continue
		}
		gather.Stop()
		took, missed, err := p.commitBatch(ctx, term)
		if err != nil {
			return err
		}
		var limit time.Duration
		if expected, limit = g.next(p.calls, missed, took); expected > 0 {
			gather.Reset(limit)
		}
	}
}

func (p *proposer) appendBarrier(ctx context.Context, term uint64) error {
	if p.cfg.Barrier != nil {
		if data := p.cfg.Barrier.Command(ctx); data != nil {
			p.batch = append(p.batch, command{data: data})
		}
	}
	_, _, err := p.appendEntry(ctx, term)
	p.batch = p.batch[:0]
	return err
}

// fillBatch moves queued commands into the batch and reports whether an entry should be proposed now.
// It returns false if there is nothing to propose (neither a command nor a clock tick), or if
// Log.queue holds fewer commands than the given minimum. In both cases, it leaves the queue unchanged
// and arranges for the proposer to be woken when more commands arrive.
func (p *proposer) fillBatch(atLeast int) bool {
	l := p.log
	l.mu.Lock()
	defer l.mu.Unlock()
	waiting := l.queue.len()
	if p.throttle.delays() {
		waiting, atLeast = 0, 0
	}
	if l.phase == phaseClosed || waiting < atLeast || waiting+l.ahead.len() == 0 && !l.tickRequested {
		l.asleep, l.wakeAt = true, atLeast
		return false
	}
	l.tickRequested, l.asleep, l.appending = false, false, true
	p.entryWaiter, l.entryWaiter = l.entryWaiter, nil
	p.batch = l.ahead.take(p.batch, 0, p.cfg.MaxEntryBytes)
	ahead := len(p.batch)
	if l.ahead.len() == 0 && waiting > 0 {
		p.batch = p.throttle.take(&l.queue, p.batch, p.cfg.MaxEntryBytes)
	}
	p.calls = len(p.batch) - ahead
	p.batch = append(p.batch, l.background.take(nil, 0, 0)...) // at most one
	return true
}

// commitBatch appends the batch as one entry and delivers each command's result. It returns the commit
// latency and the number of commands left in Log.queue when the commit finished.
func (p *proposer) commitBatch(ctx context.Context, term uint64) (took time.Duration, missed int, err error) {
	entry, results, err := p.appendEntry(ctx, term)
	failpoint.Here(failpoint.EntryApplied)
	if err == nil { // a failed entry may be committed, so it blocks reads until the rounds have stopped
		p.log.releaseReads(nil)
	}
	if p.entryWaiter != nil {
		p.entryWaiter <- err // buffered, so this never blocks
	}
	size := 0
	for i := range p.batch {
		size += p.batch[i].size()
	}
	p.log.mu.Lock()
	p.log.uncommittedBytes -= size
	missed = p.log.queue.len()
	p.log.mu.Unlock()
	for i := range p.batch {
		var result any
		if err == nil {
			result = results[i]
		}
		p.batch[i].answer(&entry, result, err)
		failpoint.Here(failpoint.EntryAnswered)
	}
	clear(p.batch)
	p.batch = p.batch[:0]
	return entry.ReturnedAt.Sub(entry.ProposedAt), missed, err
}

// appendEntry appends the batch, which may be empty, as one entry.
func (p *proposer) appendEntry(ctx context.Context, term uint64) (telemetry.Entry, []any, error) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.AppendTimeout)
	defer cancel()
	size := 0
	p.commands = p.commands[:0]
	for _, c := range p.batch {
		p.commands = append(p.commands, c.data)
		size += len(c.data)
	}
	data := AppendEntry(make([]byte, 0, maxEntrySize(len(p.batch), size)),
		Entry{Term: term, Increment: p.increment(term), Commands: p.commands})
	clear(p.commands)
	e := telemetry.Entry{Commands: len(p.batch), ProposedAt: time.Now()}
	failpoint.Here(failpoint.EntryMade)
	index, results, err := p.engine.Append(ctx, data)
	e.ReturnedAt = time.Now()
	if err == nil && len(results) != len(p.batch) {
		err = fmt.Errorf("%w: the engine returned %d results for %d commands", ErrUnknown, len(results), len(p.batch))
	}
	if err == nil {
		e.Index = index
		p.log.telemetry.RecordCommit(e)
	}
	return e, results, err
}

// increment returns how far the next entry advances the cluster clock. This is the time since the
// previous entry was proposed, or 0 for the first entry of a term. If an entry is lost, so is its
// increment. The cluster clock then falls behind real time, which is safe.
func (p *proposer) increment(term uint64) time.Duration {
	now := readClock()
	since := now.Sub(p.lastProposed)
	if p.lastTerm != term {
		since = 0
	}
	p.lastTerm, p.lastProposed = term, now
	return since
}

// readClock is the leader's only time source for the cluster clock. It is a separate function so that
// tests can build nodes with a faulty clock.
func readClock() time.Time { return time.Now() }

// startLeading makes the log accept commands. It returns false if the log is closed.
func (p *proposer) startLeading() bool {
	l := p.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.phase == phaseClosed {
		return false
	}
	l.phase = phaseLeading
	return true
}

// stopLeading makes the Log reject new commands, and fails all queued commands with err. The queued
// commands have not been written to the log, so they never take effect.
func (p *proposer) stopLeading(err error) {
	l := p.log
	l.mu.Lock()
	if l.phase == phaseLeading {
		l.phase = phaseFollowing
	}
	waiting := l.queue.take(l.ahead.take(nil, 0, math.MaxInt), math.MaxInt)
	waiting = l.background.take(waiting, 0, math.MaxInt)
	l.uncommittedBytes, l.tickRequested, l.asleep = 0, false, false
	if l.phase == phaseClosed {
		err = ErrClosed
	}
	l.mu.Unlock()
	for i := range waiting {
		waiting[i].answer(nil, nil, err)
	}
}

// handOver gives another node the chance to take over after an entry fails to commit. Usually no
// action is needed, because this node has already lost leadership or is about to step down. However,
// if the leader's disk has stalled, the leader keeps sending heartbeats, so no follower starts an
// election.
//
// For this reason, handOver requests a leadership transfer if the entry's outcome is unknown. If the
// transfer fails, this node resumes leading in the same term.
func (p *proposer) handOver(ctx context.Context, term uint64, cause error) {
	state, changed := p.engine.State()
	if !state.Leader || state.Term != term {
		return
	}
	if errors.Is(cause, ErrUnknown) {
		ctx, cancel := context.WithTimeout(ctx, p.cfg.AppendTimeout)
		_ = p.engine.Transfer(ctx, "") // the proposer's run loop learns the outcome from Engine.State
		cancel()
	}
	sleep.Until(ctx, changed, retryAfter)
}

func (p *proposer) publish(state State, leading bool) {
	p.log.leadership.Set(Leadership{Term: state.Term, LeaderID: state.LeaderID, Leading: leading})
}
