package replica

import (
	"sync"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// Limits of the journal.
const (
	// maxChanges is the number of changes that are retained. They take at most 25 MB, not counting their
	// strings. Even under the heaviest load they cover several seconds, so that an interrupted watch can
	// resume without a gap.
	maxChanges = 1 << 17

	// pageChanges is the number of changes in one 6 KB page. The journal uses pages because a single slice would
	// have to be copied each time it grew, which would stall the log.
	pageChanges = 32

	// maxTextBytes limits the total size of the changes' strings. Without it, 4 KiB notes could take
	// half a gigabyte.
	maxTextBytes = 24 << 20

	// MaxJournalBytes is the size of a journal with maxChanges and maxTextBytes.
	MaxJournalBytes = 48 << 20

	// maxSpareBytes limits the amount of spare memory that the journal can use (see SetSpareMemory). It is enough to
	// fill one watcher's queue with values of the maximum size.
	maxSpareBytes = maxQueuedChanges * core.MaxValue

	// MaxWatches limits the number of watches on a node.
	MaxWatches = 200_000

	// maxScannedChanges limits how many changes are scanned before the mutex is released, because holding the mutex
	// blocks Apply.
	maxScannedChanges = 4_096
)

// A KeptChange is a change with the local time at which it was applied, and the term of its entry.
type KeptChange struct {
	machine.Change
	appliedAt time.Time
	term      uint64
}

// TextBytes returns the total size of the change's strings.
func (c *KeptChange) TextBytes() int { return ChangeTextBytes(&c.Change) }

// ChangeTextBytes returns the total size of a change's strings.
func ChangeTextBytes(c *machine.Change) int {
	return len(c.On.Name) + len(c.Metadata) + len(c.Note) + len(c.Key) + len(c.Value) + len(c.Trace)
}

// A Journal holds the most recent state changes, in order and without gaps. It serves watches and
// object history. Apply appends to it and never waits for a watch.
type Journal struct {
	maxChanges   uint64
	maxTextBytes int

	mu          sync.Mutex
	ring        [][]KeptChange // pages, allocated on demand
	numCutShort []uint8        // number of ChangeCutShort changes in each page
	numKept     uint64
	textBytes   int    // total size of the retained changes' strings
	start       uint64 // revision of the first change since the last reset; it is stored in slot 0
	last        uint64 // revision of the latest change
	watchers    watcherIndex
	queuedBytes int // total size of all watchers' queues
	spareBytes  int // see SetSpareMemory
}

func newJournal(changes uint64, textBytes int) *Journal {
	return &Journal{maxChanges: changes, maxTextBytes: textBytes, watchers: newWatcherIndex()}
}

// append adds changes to the end of the journal, and wakes the watchers of the affected objects.
func (j *Journal) append(changes []machine.Change, at time.Time, term uint64) {
	if len(changes) == 0 {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for i := range changes {
		j.keep(KeptChange{changes[i], at, term})
	}
	if j.watchers.size == 0 {
		return
	}
	for i := range changes {
		for w := range j.watchers.matching(changes[i].On) {
			w.push(&changes[i])
		}
	}
}

func (j *Journal) keep(c KeptChange) {
	if len(j.ring) == 0 {
		j.start = c.Revision
	}
	if j.numKept == j.maxChanges {
		j.dropOldest()
	}
	page := j.slot(c.Revision) / pageChanges
	if page == uint64(len(j.ring)) {
		j.ring, j.numCutShort = append(j.ring, nil), append(j.numCutShort, 0)
	}
	if j.ring[page] == nil {
		j.ring[page] = make([]KeptChange, pageChanges)
	}
	if c.Type == machine.ChangeCutShort {
		j.numCutShort[page]++
	}
	*j.slotOf(c.Revision) = c
	j.last = c.Revision
	j.numKept++
	j.textBytes += c.TextBytes()
	j.trim()
}

func (j *Journal) trim() {
	for j.textBytes > j.maxTextBytes+j.spareBytes {
		j.dropOldest()
	}
}

// SetSpareMemory raises the size limits of both the journal and its watchers' queues by the given
// number of bytes, so that a slow watch survives a burst of large values. If the amount is lower
// than before, the excess is freed immediately.
func (j *Journal) SetSpareMemory(bytes int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.spareBytes = int(min(max(bytes, 0), maxSpareBytes))
	j.trim()
	for w := range j.watchers.all() {
		if j.queuedBytes <= j.maxQueuedBytes() {
			break
		}
		if w.queuedBytes > minQueuedBytes {
			w.fallBehind()
		}
	}
}

// maxQueuedBytes returns the limit on the total size of all watchers' queues. The caller must hold mu.
func (j *Journal) maxQueuedBytes() int { return j.maxTextBytes/4 + j.spareBytes }

// dropOldest removes the oldest change.
func (j *Journal) dropOldest() {
	slot, oldest := j.slot(j.first()), j.slotOf(j.first())
	j.textBytes -= oldest.TextBytes()
	j.numKept--
	if oldest.Type == machine.ChangeCutShort {
		j.numCutShort[slot/pageChanges]--
	}
	*oldest = KeptChange{} // let the garbage collector free its strings
	if (slot+1)%pageChanges == 0 && j.numKept+pageChanges <= j.maxChanges {
		j.ring[slot/pageChanges] = nil // the page is empty, because the newest changes have not wrapped around into it
	}
}

// slotOf returns a pointer to the slot for the given revision.
func (j *Journal) slotOf(revision uint64) *KeptChange {
	slot := j.slot(revision)
	return &j.ring[slot/pageChanges][slot%pageChanges]
}

func (j *Journal) slot(revision uint64) uint64 { return (revision - j.start) % j.maxChanges }

// first returns the revision of the oldest change, or last + 1 if there is none.
func (j *Journal) first() uint64 { return j.last - j.numKept + 1 }

// reset removes all changes after the state has been replaced. The argument is the last revision of the new state.
func (j *Journal) reset(revision uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ring, j.numCutShort, j.numKept, j.textBytes, j.last = nil, nil, 0, 0, revision
	for w := range j.watchers.all() {
		w.fallBehind()
	}
}

// LastRevision returns the revision of the latest change.
func (j *Journal) LastRevision() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.last
}

// History returns an object's most recently ended holds, newest first. For a wait group, it returns
// the sessions that ended with unfinished tasks. If session is not zero, History returns only that
// session's holds.
func (j *Journal) History(on core.Object, session core.SessionID, limit int) []KeptChange {
	var out []KeptChange
	j.mu.Lock()
	next := j.last
	j.mu.Unlock()
	for len(out) < limit && next > 0 {
		j.mu.Lock()
		stop := max(j.first(), next-min(next, maxScannedChanges)+1)
		for ; next >= stop && len(out) < limit; next-- {
			// For a wait group, skip the pages without a ChangeCutShort. This search must be cheap, because
			// after an outage, every client with unfinished tasks reads its wait group's history.
			if slot := j.slot(next); on.Kind == core.WaitGroup && j.numCutShort[slot/pageChanges] == 0 {
				next -= slot % pageChanges
				continue
			}
			c := j.slotOf(next)
			if (c.Type == machine.ChangeEnded || c.Type == machine.ChangeCutShort) && (session == 0 || c.ID.Session == session) && c.On == on {
				out = append(out, *c)
			}
		}
		done := next < j.first()
		j.mu.Unlock()
		if done {
			break
		}
	}
	return out
}
