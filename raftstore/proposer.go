package raftstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"coordd.dev/internal/failpoint"
	"coordd.dev/internal/telemetry"
)

// retryAfter is how long a leader waits after a failed entry before it begins another leadership in
// the same term.
const retryAfter = 100 * time.Millisecond

// A proposer turns the commands of a Log into entries. Its fields belong to its goroutine.
type proposer struct {
	log    *Log
	engine Engine
	cfg    Config

	lastTerm     uint64    // the term of the last entry proposed
	lastProposed time.Time // when that was, by the monotonic clock

	batch    []command // the commands of the entry in flight
	commands [][]byte  // their data
	calls    int       // how many of them are neither Ahead nor of ProposeBackground

	entryWaiter chan<- error // Log.entryWaiter for the entry in flight
}

// run leads whenever the engine does, until ctx ends.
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
		if err != nil && ctx.Err() == nil {
			p.publish(state, false)
			p.handOver(ctx, state.Term, err)
		}
	}
	p.stopLeading(ErrClosed)
	state, _ := p.engine.State()
	p.publish(state, false)
}

// lead proposes entries for one leadership. It returns nil if the engine lost the leadership or ctx
// ended, and otherwise the error of the entry that failed. Commands may still wait when it returns.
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

// fillBatch moves waiting commands to the batch if an entry is due: Log.queue has at least atLeast commands, and any
// command or tick waits. Otherwise it returns false, and the command or tick that makes an entry due wakes the proposer.
func (p *proposer) fillBatch(atLeast int) bool {
	l := p.log
	l.mu.Lock()
	defer l.mu.Unlock()
	waiting := l.queue.len()
	if l.phase == phaseClosed || waiting < atLeast || waiting+l.ahead.len() == 0 && !l.tickRequested {
		l.asleep, l.wakeAt = true, atLeast
		return false
	}
	l.tickRequested, l.asleep = false, false
	p.entryWaiter, l.entryWaiter = l.entryWaiter, nil
	p.batch = l.ahead.take(p.batch, 0, p.cfg.MaxEntryBytes)
	if l.ahead.len() == 0 {
		p.batch = l.queue.take(p.batch, p.cfg.MaxEntryBytes)
	}
	p.calls = waiting - l.queue.len()
	p.batch = append(p.batch, l.background.take(nil, 0, 0)...) // at most one
	return true
}

// commitBatch appends the batch as an entry and answers its commands. It returns how long the engine
// took, and how many commands were in Log.queue then.
func (p *proposer) commitBatch(ctx context.Context, term uint64) (took time.Duration, missed int, err error) {
	entry, results, err := p.appendEntry(ctx, term)
	failpoint.Here(failpoint.EntryApplied)
	if p.entryWaiter != nil {
		p.entryWaiter <- err // it has room for one value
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

// increment returns the time since the previous entry of the term was proposed, or 0 for the first one.
// If the previous entry was lost, the cluster clock loses its increment and falls behind, which is
// harmless.
func (p *proposer) increment(term uint64) time.Duration {
	now := readClock()
	since := now.Sub(p.lastProposed)
	if p.lastTerm != term {
		since = 0
	}
	p.lastTerm, p.lastProposed = term, now
	return since
}

// readClock returns the time by which the leader advances the cluster clock. It is the only such call,
// so that tests can build nodes with a wrong clock.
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

// stopLeading makes the log refuse commands, and answers all that wait with err. They were never
// written.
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

// handOver is called after an entry failed. Usually the engine has lost the term, or will notice soon.
// If it still leads after an unknown outcome, handOver asks it to transfer the leadership: a disk that
// stalls does not stop the heartbeats of a leader, so that no other node would take over by itself. If
// that fails as well, run tries the same term again.
func (p *proposer) handOver(ctx context.Context, term uint64, cause error) {
	state, changed := p.engine.State()
	if !state.Leader || state.Term != term {
		return
	}
	if errors.Is(cause, ErrUnknown) {
		ctx, cancel := context.WithTimeout(ctx, p.cfg.AppendTimeout)
		_ = p.engine.Transfer(ctx, "") // the state shows whether it succeeded
		cancel()
	}
	retry := time.NewTimer(retryAfter)
	defer retry.Stop()
	select {
	case <-changed:
	case <-retry.C:
	case <-ctx.Done():
	}
}

func (p *proposer) publish(state State, leading bool) {
	p.log.leadership.Set(Leadership{Term: state.Term, LeaderID: state.LeaderID, Leading: leading})
}
