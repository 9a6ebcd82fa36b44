package logqueue

import (
	"sync"
	"time"
)

const (
	patience     = 20 * time.Millisecond
	maxLines     = 4096
	flushTimeout = time.Second
)

// A queue holds pending lines. Each line is represented by a function that writes it.
type queue struct {
	reportDropped func(lines int64) error

	mu    sync.Mutex
	lines []func() error
	idle  chan struct{} // closed when the run goroutine exits; nil while it is not running
	// The stalled flag is set when a caller times out or the queue overflows. Callers then return without waiting
	// for their lines to be written. The flag is cleared when the queue has drained.
	stalled    bool
	dropped    int64
	unreported int64 // dropped lines that have not been reported yet
}

// add queues the given write function. If the queue is full, the function is dropped instead.
func (q *queue) add(write func() error) {
	written := make(chan struct{})
	q.mu.Lock()
	if len(q.lines) < maxLines {
		q.lines = append(q.lines, func() error { defer close(written); return write() })
	} else {
		q.dropped, q.unreported, q.stalled = q.dropped+1, q.unreported+1, true
	}
	if q.idle == nil {
		q.idle = make(chan struct{})
		go q.run()
	}
	stalled := q.stalled
	q.mu.Unlock()
	if !stalled && !await(written, patience) {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.stalled = q.idle != nil
	}
}

// run writes until the queue is empty, and then reports the lines that were dropped.
func (q *queue) run() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for works := true; len(q.lines) > 0 || works && q.unreported > 0; {
		if len(q.lines) == 0 {
			n := q.unreported
			if works = q.call(func() error { return q.reportDropped(n) }); works {
				q.unreported -= n
			}
			continue
		}
		write := q.lines[0]
		q.lines[0], q.lines = nil, q.lines[1:]
		if works = q.call(write); !works {
			q.dropped, q.unreported = q.dropped+1, q.unreported+1
		}
	}
	close(q.idle)
	q.idle, q.stalled = nil, false
}

// call runs the write function with q.mu released, and reports whether it succeeded.
func (q *queue) call(write func() error) bool {
	q.mu.Unlock()
	defer q.mu.Lock()
	return write() == nil
}

// Flush waits up to a second for all lines to be written. Call it before the program exits.
func (q *queue) Flush() {
	q.mu.Lock()
	idle := q.idle
	q.mu.Unlock()
	if idle != nil {
		await(idle, flushTimeout)
	}
}

// Dropped returns the number of lines that were not written.
func (q *queue) Dropped() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// await reports whether the done channel is closed within the time limit.
func await(done <-chan struct{}, limit time.Duration) bool {
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-done:
		return true
	case <-t.C:
		return false
	}
}
