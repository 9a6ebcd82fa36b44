package hraft

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

var errStalled = errors.New("the disk has not responded")

// stallSteps is the number of consecutive timers that must expire before a write counts as stalled. Using several
// timers keeps a suspended process from being mistaken for a stalled disk. A suspension, such as SIGSTOP or a virtual
// machine migration, expires only one timer, no matter how long it lasts.
const stallSteps = 4

// A stallTimer reports a failure if a write takes too long. raft keeps sending heartbeats while a write
// hangs, so a leader would otherwise keep its leadership without being able to commit anything. The
// write cannot be cancelled; only Engine.Close waits for it.
type stallTimer struct {
	storeWriter
	operation string

	mu        sync.Mutex
	timer     *time.Timer
	stepsLeft int // 0 if the write has stalled or returned
}

func (w storeWriter) startStallTimer(operation string) *stallTimer {
	w.stallLimit = w.times.extend(w.stallLimit)
	s := &stallTimer{storeWriter: w, operation: operation, stepsLeft: stallSteps}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer = time.AfterFunc(s.stallLimit/stallSteps, s.tick) // cancelled by stop
	return s
}

func (s *stallTimer) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stepsLeft == 0 {
		return
	}
	if s.stepsLeft--; s.stepsLeft == 0 {
		stall := fmt.Errorf("%s: %w for %v", s.operation, errStalled, s.stallLimit)
		if s.tolerate == nil || !s.tolerate(stall) {
			s.failure.report(stall)
			return
		}
		s.stepsLeft = stallSteps
	}
	s.timer.Reset(s.stallLimit / stallSteps)
}

// stop is called when the write has returned.
func (s *stallTimer) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stepsLeft = 0
	s.timer.Stop()
}

// writeTimes holds the durations of the latest writes. The zero value is ready to use.
type writeTimes struct {
	mu     sync.Mutex
	latest [3]time.Duration
}

func (w *writeTimes) add(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.latest = [...]time.Duration{d, w.latest[0], w.latest[1]}
}

// typical returns the median write duration, which a single slow write does not affect.
func (w *writeTimes) typical() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	sorted := w.latest
	slices.Sort(sorted[:])
	return sorted[1]
}

// extend returns the stall limit for the next write, raised if recent writes were slow. Most writes sync once, but
// starting a segment or truncating the log takes several syncs. On a consistently slow disk, such a write must not
// count as a stall.
func (w *writeTimes) extend(limit time.Duration) time.Duration {
	return min(max(limit, (10*w.typical()).Round(time.Millisecond)), 3*limit)
}
