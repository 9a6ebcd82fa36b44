package hraft

import (
	"math"
	"sync"

	"github.com/hashicorp/raft"
)

// An overlappedLog lets the leader write entries to disk while it replicates them to followers. This
// reduces commit latency (Ongaro's dissertation, section 10.2.1).
//
// As soon as StoreLogs returns, raft assumes that the leader has stored the entry. However, this
// implementation returns before the write is durable. Three rules prevent an entry from being
// committed too early:
//
//   - With two or more voters, an entry cannot be committed until a follower acknowledges it.
//     checkedTransport withholds the follower's response from raft until the leader's own write
//     completes (awaitWritten).
//   - Writes are synchronous if there is only one voter or the entry is a configuration change. The
//     whole log is therefore on disk whenever the number of voters changes.
//   - A node completes its pending writes before responding to another node (awaitAllWritten).
type overlappedLog struct {
	raft.LogStore
	failure   *failure   // the node's fatal error; set if a write fails
	numVoters func() int // number of voters in the latest configuration

	writes chan []*raft.Log // feeds the writer goroutine
	ended  chan struct{}    // closed when the writer goroutine exits

	mu      sync.Mutex
	pending []*raft.Log   // entries being written, in log order; retained after a failure
	written chan struct{} // closed when pending is written

	last     uint64        // index of the last entry passed to StoreLogs
	appended chan struct{} // closed when last changes; nil if no goroutine is waiting
}

// newOverlappedLog returns an overlappedLog and starts its writer goroutine. Call close to stop it.
func newOverlappedLog(log raft.LogStore, f *failure, numVoters func() int) *overlappedLog {
	o := &overlappedLog{LogStore: log, failure: f, numVoters: numVoters, writes: make(chan []*raft.Log), ended: make(chan struct{})}
	go o.write()
	return o
}

func (o *overlappedLog) write() {
	defer close(o.ended)
	for logs := range o.writes {
		if o.LogStore.StoreLogs(logs) != nil {
			continue // the node has failed
		}
		o.mu.Lock()
		o.pending = nil
		close(o.written)
		o.mu.Unlock()
	}
}

// close waits for the last write to finish. It must be called after raft has shut down.
func (o *overlappedLog) close() {
	close(o.writes)
	<-o.ended
}

// awaitAllWritten is like awaitWritten, but waits for all pending entries.
func (o *overlappedLog) awaitAllWritten() error { return o.awaitWritten(math.MaxUint64) }

// awaitWritten blocks until all entries up to index are on disk. It returns an error if the node fails
// first.
func (o *overlappedLog) awaitWritten(index uint64) error {
	o.mu.Lock()
	isPending, written := len(o.pending) > 0 && o.pending[0].Index <= index, o.written
	o.mu.Unlock()
	if !isPending {
		return nil
	}
	select {
	case <-written:
		return nil
	case <-o.failure.failed:
		return o.failure.get()
	}
}

// endsAt reports whether index is the most recently appended entry. If so, the returned channel is
// closed by the next append.
func (o *overlappedLog) endsAt(index uint64) (appended <-chan struct{}, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.appended == nil {
		o.appended = make(chan struct{})
	}
	return o.appended, o.last == index
}

func (o *overlappedLog) announce(last uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.appended != nil {
		close(o.appended)
	}
	o.last, o.appended = last, nil
}

// IsMonotonic implements [raft.MonotonicLogStore].
func (o *overlappedLog) IsMonotonic() bool { return isMonotonic(o.LogStore) }

// GetLog implements [raft.LogStore].
func (o *overlappedLog) GetLog(index uint64, l *raft.Log) error {
	o.mu.Lock()
	if len(o.pending) > 0 && index >= o.pending[0].Index && index-o.pending[0].Index < uint64(len(o.pending)) {
		*l = *o.pending[index-o.pending[0].Index]
		o.mu.Unlock()
		return nil
	}
	o.mu.Unlock()
	return o.LogStore.GetLog(index, l)
}

// StoreLog implements [raft.LogStore].
func (o *overlappedLog) StoreLog(l *raft.Log) error { return o.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore].
func (o *overlappedLog) StoreLogs(logs []*raft.Log) error {
	if err := o.awaitAllWritten(); err != nil {
		return err
	}
	if len(logs) > 0 {
		o.announce(logs[len(logs)-1].Index)
	}
	for _, l := range logs {
		if l.Type != raft.LogCommand || len(l.Extensions) > 0 { // an entry that already has a checksum came from another node
			return o.LogStore.StoreLogs(logs)
		}
	}
	if o.numVoters() < 2 {
		return o.LogStore.StoreLogs(logs)
	}
	pending := withChecksums(logs)
	o.mu.Lock()
	o.pending, o.written = pending, make(chan struct{})
	o.mu.Unlock()
	o.writes <- pending
	return nil
}

// DeleteRange implements [raft.LogStore].
func (o *overlappedLog) DeleteRange(first, last uint64) error {
	if err := o.awaitAllWritten(); err != nil {
		return err
	}
	return o.LogStore.DeleteRange(first, last)
}

// LastIndex implements [raft.LogStore].
func (o *overlappedLog) LastIndex() (uint64, error) {
	if err := o.awaitAllWritten(); err != nil {
		return 0, err
	}
	return o.LogStore.LastIndex()
}
