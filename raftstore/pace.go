package raftstore

import "time"

// A Pacer is an [Engine] whose storage can fill faster than it is reclaimed. The [Log] then delays queued
// commands. It never delays ticks, background commands or those with urgency [Ahead], so leases can still be
// renewed and data can still be deleted.
type Pacer interface {
	// Pace returns the number of bytes per second that the engine can store, or 0 if there is no limit. It also
	// returns the storage overhead per entry, in bytes. It does not block.
	Pace() (bytesPerSecond, entryOverhead int64)
}

const (
	// pacedEntriesPerSecond is the target number of entries per second while a Pacer limits the write rate. Each
	// entry may contain the allowed bytes per second divided by this number. Small entries keep the delays between
	// entries short.
	pacedEntriesPerSecond = 20

	// maxPaceDelay limits the delay that follows a single large command, because the delay stalls all other sources
	// too.
	maxPaceDelay = 5 * time.Second
)

// A throttle limits the proposer to the write rate that the engine's Pacer allows. The zero value imposes no limit.
type throttle struct {
	pacer Pacer            // nil if the engine is not a Pacer
	ready <-chan time.Time // fires when the current delay ends; nil if there is no delay
}

// take is like fairQueue.take, but takes only as many commands as the rate limit allows. It then starts the delay
// that must pass before the next batch.
func (t *throttle) take(q *fairQueue, batch []command, limit int) []command {
	var rate, size int64
	if t.pacer != nil {
		rate, size = t.pacer.Pace()
	}
	if rate <= 0 {
		return q.take(batch, limit)
	}
	before, allowed := len(batch), max(int(rate/pacedEntriesPerSecond), q.nextLoad())
	for i := range batch {
		allowed += batch[i].load()
	}
	batch = q.take(batch, min(limit, allowed))
	for _, c := range batch[before:] {
		size += int64(len(c.data))
	}
	t.ready = time.After(min(time.Duration(size)*time.Second/time.Duration(rate), maxPaceDelay))
	return batch
}

// delays reports whether queued commands have to wait.
func (t *throttle) delays() bool {
	select {
	case <-t.ready:
		t.ready = nil
	default:
	}
	return t.ready != nil
}
