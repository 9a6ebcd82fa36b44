package replica

import (
	"slices"

	"coordd.dev/internal/core/machine"
)

// Each watcher has its own queue of changes. The queue saves the watcher from scanning the journal, and
// prevents changes to other objects from evicting the changes that a slow reader still needs. Its size is
// limited, because it retains strings that the journal may have dropped. When the queue is full, the
// watcher falls back to scanning the journal, like a new watcher.
const (
	maxQueuedChanges = 1_024

	// minQueuedBytes is the amount that a watcher can always queue. Beyond that, Journal.maxQueuedBytes
	// applies.
	minQueuedBytes = 1 << 10

	// changeOverhead is the in-memory size of a change, excluding its strings. The encoded size is smaller.
	changeOverhead = 192
)

func sizeOf(c *machine.Change) int { return changeOverhead + ChangeTextBytes(c) }

// A Watcher delivers the changes for one watch. It must be read by a single goroutine.
type Watcher struct {
	journal *Journal
	On      machine.Filter
	Ready   chan struct{} // signaled when there may be changes to take

	// Guarded by the journal's mutex.
	seen        uint64 // all matching changes up to this revision have been returned
	behind      bool   // the queue is empty, and the journal has changes that the watcher has not examined
	queue       []machine.Change
	queuedBytes int
}

// Watch returns a Watcher for all changes after the given revision, or nil if the node has too many
// watches. The caller must close the Watcher.
func (j *Journal) Watch(on machine.Filter, after uint64) *Watcher {
	w := &Watcher{journal: j, On: on, Ready: make(chan struct{}, 1), seen: after, behind: true}
	w.Ready <- struct{}{}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.watchers.size == MaxWatches {
		return nil
	}
	j.watchers.add(w)
	return w
}

// Close ends the watch.
func (w *Watcher) Close() {
	j := w.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	w.dequeue(len(w.queue))
	j.watchers.remove(w)
}

// push queues a change for the watcher. The caller must hold the journal's mutex.
func (w *Watcher) push(c *machine.Change) {
	if w.behind || c.Revision <= w.seen {
		return
	}
	if len(w.queue) == 0 {
		w.seen = c.Revision - 1
	}
	j, size := w.journal, sizeOf(c)
	if len(w.queue) == maxQueuedChanges || w.queuedBytes+size > minQueuedBytes && j.queuedBytes+size > j.maxQueuedBytes() {
		w.fallBehind()
		return
	}
	w.queue = append(w.queue, *c)
	w.queuedBytes += size
	j.queuedBytes += size
	w.wake()
}

// dequeue removes the first n changes. The caller must hold the journal's mutex.
func (w *Watcher) dequeue(n int) {
	for i := range n {
		size := sizeOf(&w.queue[i])
		w.queuedBytes -= size
		w.journal.queuedBytes -= size
	}
	if w.queue = slices.Delete(w.queue, 0, n); len(w.queue) < cap(w.queue)/2 {
		w.queue = append([]machine.Change(nil), w.queue...) // frees the unused capacity
	}
}

// fallBehind drops the queue, so that the watcher falls back to scanning the journal. The caller
// must hold the journal's mutex.
func (w *Watcher) fallBehind() {
	w.dequeue(len(w.queue))
	w.behind = true
	w.wake()
}

func (w *Watcher) wake() {
	select {
	case w.Ready <- struct{}{}:
	default:
	}
}

// A Batch is a run of consecutive changes for a watch.
type Batch struct {
	Changes []machine.Change
	After   uint64
	UpTo    uint64
	Skipped uint64

	room int // bytes left; negative if the batch holds a single oversized change
}

// add appends a change to the batch if it fits, and reports whether it did. The first change is always
// added.
func (b *Batch) add(c *machine.Change) bool {
	size := sizeOf(c)
	if size > b.room && len(b.Changes) > 0 {
		return false
	}
	b.Changes, b.room = append(b.Changes, *c), b.room-size
	return true
}

// Take returns the next changes, up to maxBytes. A change that exceeds maxBytes is returned in its
// own batch, whose UpTo is the same for all watchers. If there may be more changes, Take signals
// Ready. Take does not block.
func (w *Watcher) Take(maxBytes int) Batch {
	j := w.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	b := Batch{After: w.seen, room: maxBytes}
	if w.behind {
		w.scan(&b)
	} else {
		w.takeQueued(&b)
	}
	if b.UpTo = w.seen; b.room < 0 {
		b.UpTo = b.Changes[0].Revision
	}
	return b
}

// takeQueued fills b from the watcher's queue. The caller must hold the journal's mutex.
func (w *Watcher) takeQueued(b *Batch) {
	n := 0
	for n < len(w.queue) && b.add(&w.queue[n]) {
		n++
	}
	if w.dequeue(n); len(w.queue) == 0 {
		w.seen = max(w.seen, w.journal.last)
		return
	}
	w.seen = w.queue[0].Revision - 1
	w.wake()
}

// scan fills b from the journal. The caller must hold the journal's mutex.
func (w *Watcher) scan(b *Batch) {
	j := w.journal
	if first := j.first(); w.seen+1 < first {
		b.Skipped = first - w.seen - 1
		w.seen = first - 1
	}
	for end := min(j.last, w.seen+maxScannedChanges); w.seen < end; w.seen++ {
		if c := j.slotOf(w.seen + 1); w.On.Matches(c.On) && !b.add(&c.Change) {
			break
		}
	}
	if w.behind = w.seen < j.last; w.behind {
		w.wake()
	}
}

// SkipTo skips the changes up to and including the given revision. Use it when the reader already
// has the state at that revision.
func (w *Watcher) SkipTo(after uint64) {
	j := w.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	w.seen = max(w.seen, after)
	n := 0
	for n < len(w.queue) && w.queue[n].Revision <= after {
		n++
	}
	w.dequeue(n)
}

// Rewind resumes the watch after an earlier revision. Use it when the reader has discarded a batch.
func (w *Watcher) Rewind(after uint64) {
	j := w.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	w.seen = after
	w.fallBehind()
}
