package hraft

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/internal/trigger"
)

// A position identifies a log entry.
type position struct{ index, term uint64 }

// An fsm applies committed entries to the state machine. raft calls its methods from a single
// goroutine.
//
// It implements raft.BatchingFSM only so that raft also passes it configuration entries and counts
// them as applied. As a result, even an idle cluster can include those entries in a snapshot.
type fsm struct {
	machine      raftstore.Machine
	log          raft.LogStore // source of the data that lazyLog omits
	failure      *failure
	onApplied    func(int64)     // called with the size of the applied entries
	unthrottled  <-chan struct{} // closed when snapshots must be written at full speed
	isUrgent     func() bool     // see throttledWriter
	onPersisted  func()          // called after a snapshot is written, before raft compacts the log
	onUnreadable func(error)     // called if a snapshot cannot be restored

	// finishing is a semaphore that blocks Restore while raft finalizes a local snapshot. Without it,
	// the local snapshot could replace a newer one from the leader (fault 18).
	finishing chan struct{}
	restores  atomic.Uint64 // number of Restore calls

	mu    sync.Mutex
	last  position       // the last entry that was applied or skipped
	grown trigger.Growth // log growth since a snapshot was last started or restored
}

func newFSM(machine raftstore.Machine, f *failure) *fsm {
	return &fsm{
		machine: machine, failure: f, finishing: make(chan struct{}, 1),
		onApplied: func(int64) {}, onPersisted: func() {}, onUnreadable: func(error) {},
	}
}

// An applyResult carries the outcome of applying an entry back to Engine.Append.
type applyResult struct {
	results []any
	err     error
}

func (f *fsm) position() position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

func (f *fsm) growth() trigger.Growth {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.grown
}

// advance records that the entries up to last were applied.
func (f *fsm) advance(last position, size int64, took time.Duration) {
	f.mu.Lock()
	f.grown.Entries += last.index - f.last.index
	f.grown.Bytes += size
	f.grown.ApplyTime += took
	f.last = last
	f.mu.Unlock()
	f.onApplied(size)
}

// resetGrowth records that a snapshot at the given position matches the current state.
func (f *fsm) resetGrowth(at position) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last, f.grown = at, trigger.Growth{}
}

// Apply implements [raft.FSM].
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements [raft.BatchingFSM]. Once the node has failed, it applies no more entries.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	results := make([]any, len(logs))
	size, began := int64(0), time.Now()
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		// The entry is still in the log, because raft deletes it only after a snapshot includes it.
		loaded, err := loadEntry(f.log, l)
		if err != nil {
			f.failure.report(err)
		}
		if err := f.failure.get(); err != nil {
			results[i] = applyResult{err: err}
			continue
		}
		size += int64(len(loaded.Data))
		results[i] = f.apply(loaded)
	}
	if f.failure.get() == nil {
		last := logs[len(logs)-1]
		f.advance(position{last.Index, last.Term}, size, time.Since(began))
	}
	return results
}

func (f *fsm) apply(l *raft.Log) applyResult {
	entry, err := raftstore.DecodeEntry(l.Data)
	if err == nil && entry.Term != l.Term {
		return applyResult{err: errOtherTerm}
	}
	var results []any
	if err == nil {
		results, err = f.machine.Apply(l.Index, entry)
	}
	if err != nil {
		err = fmt.Errorf("apply entry %d of term %d: %w", l.Index, l.Term, err)
		f.failure.report(err)
		return applyResult{err: err}
	}
	return applyResult{results: results}
}

// Snapshot implements [raft.FSM]. It returns an error if the node has failed. A failed node stops
// applying entries while raft continues to count them as applied, so the snapshot would have the wrong
// index.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.failure.get(); err != nil {
		return nil, err
	}
	if raftstore.IsLoading(f.machine) {
		return nil, raft.ErrNothingNewToSnapshot // Engine.takeSnapshots retries when loading has finished
	}
	f.resetGrowth(f.position())
	return &machineSnapshot{fsm: f, state: f.machine.Snapshot(), restores: f.restores.Load()}, nil
}

// Restore implements [raft.FSM]. If the state machine rejects the snapshot, raft continues with the
// old state.
func (f *fsm) Restore(source io.ReadCloser) error {
	if err := f.failure.get(); err != nil {
		return err
	}
	f.finishing <- struct{}{}
	f.restores.Add(1)
	<-f.finishing
	at := positionOf(source)
	if err := f.machine.Restore(newFrameReader(source)); err != nil {
		err = fmt.Errorf("restore snapshot at entry %d: %w", at.index, err)
		f.onUnreadable(err)
		if errors.Is(err, raftstore.ErrNewerFormat) {
			f.failure.report(err) // otherwise the leader would resend the snapshot forever
		}
		return err
	}
	failpoint.Here(failpoint.SnapshotRestored)
	f.resetGrowth(at)
	f.onApplied(0)
	return nil
}

var errSuperseded = errors.New("superseded by a newer snapshot from the leader")

// A machineSnapshot writes a snapshot of the Machine to raft's snapshot store.
//
// raft treats the most recently finished snapshot as the newest, even if it installed a later one from the leader
// while the local one was being written (fault 18). To prevent this, Persist fails if Restore has been called since
// the snapshot began. If Persist succeeds, Restore blocks until raft releases the snapshot.
type machineSnapshot struct {
	fsm      *fsm
	state    raftstore.Snapshot
	restores uint64 // fsm.restores when the snapshot began
	written  bool   // the snapshot is written and holds the fsm.finishing semaphore
}

// Persist implements [raft.FSMSnapshot]. It leaves the sink open, because raft closes the sink on
// success and cancels it on failure.
func (s *machineSnapshot) Persist(sink raft.SnapshotSink) error {
	w := newFrameWriter(&throttledWriter{w: sink, unthrottled: s.fsm.unthrottled, isUrgent: s.fsm.isUrgent, busySince: time.Now()})
	if err := s.state.Persist(w); err != nil {
		return fmt.Errorf("persist snapshot: %w", cmp.Or(w.err, err)) // prefer w.err, because the Machine's error may repeat it many times
	}
	if err := w.finish(); err != nil {
		return fmt.Errorf("persist snapshot: %w", err)
	}
	s.fsm.onPersisted()
	s.fsm.finishing <- struct{}{}
	s.written = true
	if s.fsm.restores.Load() != s.restores {
		return errSuperseded
	}
	return nil
}

// Release implements [raft.FSMSnapshot]. raft calls it after it has recorded the snapshot and truncated the log.
func (s *machineSnapshot) Release() {
	if s.written {
		<-s.fsm.finishing
	}
}
