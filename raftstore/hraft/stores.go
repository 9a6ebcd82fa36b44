package hraft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

// This file contains the wrappers around raft's log store: failStopLog, checksumLog and cachedLog.
// failStopStable is the equivalent of failStopLog for the stable store.

// A failStopLog stops the node on the first error from its log store. Without it, a leader would
// merely step down, and a follower would retry the write.
type failStopLog struct {
	raft.LogStore
	storeWriter
}

// IsMonotonic implements [raft.MonotonicLogStore].
func (s failStopLog) IsMonotonic() bool { return isMonotonic(s.LogStore) }

func isMonotonic(s raft.LogStore) bool {
	m, ok := s.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// GetLog implements [raft.LogStore]. raft can panic on a read error, so GetLog never returns any error
// except raft.ErrLogNotFound. For other errors, it marks the node as failed and terminates the calling
// goroutine.
func (s failStopLog) GetLog(index uint64, l *raft.Log) error {
	err := s.LogStore.GetLog(index, l)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	s.failure.report(fmt.Errorf("read log entry %d: %w", index, err))
	runtime.Goexit()
	return err
}

// StoreLog implements [raft.LogStore].
func (s failStopLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore].
func (s failStopLog) StoreLogs(logs []*raft.Log) error {
	return s.write("write log", func() error { return s.LogStore.StoreLogs(logs) })
}

// DeleteRange implements [raft.LogStore].
func (s failStopLog) DeleteRange(first, last uint64) error {
	return s.write("truncate log", func() error { return s.LogStore.DeleteRange(first, last) })
}

// A failStopStable stops the node on the first error from its stable store. From then on, it also
// terminates every goroutine that writes to the store. Otherwise, raft would panic, or continue as if
// its term or vote had been written. raft's other goroutines exit when the node shuts raft down.
type failStopStable struct {
	raft.StableStore
	storeWriter
}

// Set implements [raft.StableStore].
func (s failStopStable) Set(key, value []byte) error {
	return s.exitOnError(s.write("write stable store", func() error {
		return s.StableStore.Set(key, value)
	}))
}

// SetUint64 implements [raft.StableStore].
func (s failStopStable) SetUint64(key []byte, value uint64) error {
	return s.exitOnError(s.write("write stable store", func() error {
		return s.StableStore.SetUint64(key, value)
	}))
}

func (s failStopStable) exitOnError(err error) error {
	if err != nil {
		runtime.Goexit()
	}
	return err
}

// A storeWriter executes the writes to a node's log store and stable store.
type storeWriter struct {
	failure    *failure
	stallLimit time.Duration // timeout for one write
	times      *writeTimes

	// While a write is blocked, tolerate is called once every stallLimit. If tolerate is nil or returns false, the
	// write is treated as failed.
	tolerate func(stall error) bool
}

// write executes a write, unless the node has already failed. If the write returns an error or takes
// too long, the node fails.
func (w storeWriter) write(operation string, write func() error) error {
	if err := w.failure.get(); err != nil {
		return err
	}
	began, t := time.Now(), w.startStallTimer(operation)
	err := write()
	t.stop()
	w.times.add(time.Since(began))
	if err != nil {
		err = fmt.Errorf("%s: %w", operation, err)
		w.failure.report(err)
		return err
	}
	return w.failure.get() // the write may have taken too long
}

// A failure holds the first error after which this node cannot continue.
type failure struct {
	failed chan struct{} // closed by the first report

	mu  sync.Mutex
	err error
}

func newFailure() *failure { return &failure{failed: make(chan struct{})} }

// report stores err if it is the first error.
func (f *failure) report(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = err
		close(f.failed)
	}
}

// get returns the first error, or nil.
func (f *failure) get() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// Each entry carries a checksum in its Extensions field. The leader adds it when it creates the entry,
// and all nodes store it:
//
//	byte     version
//	uint32   CRC-32C of index, term (uint64 each), type (byte) and data, little endian
//
// raftstore's entry encoding has its own checksum, which covers only the data. This one also proves
// that the entry is at the correct position in the log.
const (
	checksumVersion = 1
	checksumSize    = 1 + crc32.Size
)

func entryChecksum(l *raft.Log) []byte {
	var head [17]byte
	binary.LittleEndian.PutUint64(head[:], l.Index)
	binary.LittleEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	table := crc32.MakeTable(crc32.Castagnoli)
	sum := crc32.Update(crc32.Checksum(head[:], table), table, l.Data)
	return binary.LittleEndian.AppendUint32([]byte{checksumVersion}, sum)
}

// verifyEntry returns ErrDamaged unless l is the entry at index and matches its checksum.
func verifyEntry(index uint64, l *raft.Log) error {
	switch {
	case l.Index != index:
		return fmt.Errorf("%w: found entry %d where entry %d was expected", ErrDamaged, l.Index, index)
	case len(l.Extensions) != checksumSize || l.Extensions[0] != checksumVersion:
		return fmt.Errorf("%w: entry %d has no checksum", ErrDamaged, index)
	case string(l.Extensions) != string(entryChecksum(l)):
		return fmt.Errorf("%w: checksum mismatch in entry %d", ErrDamaged, index)
	}
	return nil
}

// checkEntryFormat returns an error wrapping raftstore.ErrNewerFormat if the entry was created by a
// newer version of coordd.
func checkEntryFormat(l *raft.Log) error {
	if len(l.Extensions) > 0 && l.Extensions[0] > checksumVersion {
		return newerFormat(fmt.Sprintf("the checksum of log entry %d is", l.Index), l.Extensions[0], checksumVersion)
	}
	if l.Type != raft.LogCommand {
		return nil
	}
	if err := raftstore.CheckEntryVersion(l.Data); errors.Is(err, raftstore.ErrNewerFormat) {
		return fmt.Errorf("log entry %d: %w", l.Index, err)
	}
	return nil
}

// A checksumLog adds checksums to the entries that this node creates, and verifies all entries that
// it stores or reads, including those from the cache. A corrupt entry is therefore never applied or
// sent, whether it was corrupted on disk or in memory.
type checksumLog struct{ raft.LogStore }

// IsMonotonic implements [raft.MonotonicLogStore].
func (s checksumLog) IsMonotonic() bool { return isMonotonic(s.LogStore) }

// GetLog implements [raft.LogStore]. It leaves the checksum in the returned entry, so that raft sends
// the checksum to the followers.
func (s checksumLog) GetLog(index uint64, l *raft.Log) error {
	if err := s.LogStore.GetLog(index, l); err != nil {
		return err // failStopLog adds the context
	}
	return verifyEntry(index, l)
}

// StoreLog implements [raft.LogStore].
func (s checksumLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore]. It does not modify the given entries, because raft owns them.
func (s checksumLog) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if len(l.Extensions) == 0 {
			continue // this node is creating the entry
		}
		if err := verifyEntry(l.Index, l); err != nil {
			return err
		}
	}
	return s.LogStore.StoreLogs(withChecksums(logs)) // failStopLog adds the context
}

// withChecksums returns the entries with checksums. It copies an entry before adding a checksum to it.
func withChecksums(logs []*raft.Log) []*raft.Log {
	out := make([]*raft.Log, len(logs))
	for i, l := range logs {
		if out[i] = l; len(l.Extensions) == 0 {
			entry := *l
			entry.Extensions = entryChecksum(l)
			out[i] = &entry
		}
	}
	return out
}

// cacheEntries limits the number of cached entries. Config.CacheBytes limits their size.
const cacheEntries = 8 << 10

// A cachedLog keeps the newest entries of a log store in memory. raft.LogCache would limit only their
// number, and a cache full of large batches could take gigabytes.
//
// It also hides deleted entries. raft-wal keeps returning them until it deletes their segment file,
// which would make the entries sent to a follower depend on file sizes.
type cachedLog struct {
	raft.LogStore

	mu          sync.RWMutex
	firstStored uint64      // entries before this index have been deleted
	ring        []*raft.Log // entry i is at i % len(ring)
	first       uint64      // the ring holds the entries from first to next-1
	next        uint64
	size        int // total size of the cached entries' data
	maxBytes    int
}

func newCachedLog(store raft.LogStore, entries, maxBytes int) (*cachedLog, error) {
	first, err := store.FirstIndex()
	if err != nil {
		return nil, fmt.Errorf("read first index of log: %w", err)
	}
	return &cachedLog{LogStore: store, firstStored: first, ring: make([]*raft.Log, entries), maxBytes: maxBytes}, nil
}

// IsMonotonic implements [raft.MonotonicLogStore].
func (c *cachedLog) IsMonotonic() bool { return isMonotonic(c.LogStore) }

// GetLog implements [raft.LogStore].
func (c *cachedLog) GetLog(index uint64, l *raft.Log) error {
	c.mu.RLock()
	hit, gone := index >= c.first && index < c.next, index < c.firstStored
	if hit {
		*l = *c.entry(index)
	}
	c.mu.RUnlock()
	switch {
	case hit:
		return nil
	case gone:
		return raft.ErrLogNotFound
	}
	return c.LogStore.GetLog(index, l)
}

// StoreLog implements [raft.LogStore].
func (c *cachedLog) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore]. It caches the entries only after they are written.
func (c *cachedLog) StoreLogs(logs []*raft.Log) error {
	if err := c.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(logs) > 0 && (c.firstStored == 0 || logs[0].Index < c.firstStored) {
		c.firstStored = logs[0].Index // the log was empty, or was deleted entirely and now starts at a lower index
	}
	for _, l := range logs {
		if l.Index != c.next {
			c.dropBefore(c.next)
			c.first, c.next = l.Index, l.Index
		}
		for c.first < c.next && (c.next-c.first == uint64(len(c.ring)) || c.size+len(l.Data) > c.maxBytes) {
			c.dropBefore(c.first + 1)
		}
		cached := *l
		c.ring[l.Index%uint64(len(c.ring))] = &cached
		c.size += len(l.Data)
		c.next++
	}
	return nil
}

// DeleteRange implements [raft.LogStore]. It evicts the entries from the cache before deleting them
// from the store. This ensures that the cache never returns a deleted entry.
func (c *cachedLog) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	if first > c.first && first < c.next { // deleting a suffix of the log
		oldFirst, oldNext := c.first, c.next
		c.first = first
		c.dropBefore(oldNext)
		c.first, c.next = oldFirst, first
	} else if last >= c.first {
		c.dropBefore(min(last+1, c.next))
	}
	if first <= c.firstStored { // deleting a prefix of the log
		c.firstStored = max(c.firstStored, last+1)
	}
	c.mu.Unlock()
	return c.LogStore.DeleteRange(first, last)
}

func (c *cachedLog) entry(index uint64) *raft.Log { return c.ring[index%uint64(len(c.ring))] }

// dropBefore removes the entries before index from the cache.
func (c *cachedLog) dropBefore(index uint64) {
	for ; c.first < index; c.first++ {
		c.size -= len(c.entry(c.first).Data)
		c.ring[c.first%uint64(len(c.ring))] = nil
	}
}
