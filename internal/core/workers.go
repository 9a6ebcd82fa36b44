package core

import (
	"cmp"
	"math"
	"time"
)

// FailingPriority is the priority with which a failing worker receives, so that all others go first.
const FailingPriority = math.MinInt32

// The shortest and the longest pause of a failing worker.
const (
	MinFailurePause = 100 * time.Millisecond
	MaxFailurePause = 10 * time.Second
)

// A WorkerBackoff computes the delay between a failing worker's jobs. The delay applies from a failure
// until the next success. Without it, a broken worker would always be available for the next job, and
// would exhaust every job's attempts. The zero value represents a new worker.
//
// The delay doubles up to a limit. The limit depends on how likely it is that the worker is broken. If
// a job has failed before, another failure suggests a bad job rather than a broken worker, so the
// limit stays low. This matters because retries of bad jobs accumulate at the end of a queue. If each
// retry caused the maximum delay, a healthy worker might not reach new jobs for hours.
type WorkerBackoff struct {
	pause time.Duration // 0 unless the worker is failing
	limit time.Duration // 0 until the first job has ended
}

// Succeeded ends the pauses.
func (b *WorkerBackoff) Succeeded() { *b = WorkerBackoff{limit: MinFailurePause} }

// Failed notes that an attempt at a job has failed. Attempts count from 1.
func (b *WorkerBackoff) Failed(attempt int) {
	limit := cmp.Or(b.limit, MaxFailurePause) // a worker that has never succeeded may be broken from its start
	if attempt == 1 {
		limit *= 4
	}
	limit = max(limit, time.Duration(attempt)*MinFailurePause) // without a retry policy, a bad job is retried forever
	b.pause, b.limit = max(b.pause, MinFailurePause), min(limit, MaxFailurePause)
}

// Pause returns the time until the next job, or 0 if the worker is not failing.
func (b *WorkerBackoff) Pause() time.Duration { return b.pause }

// Paused notes that a pause is over, and makes the next one longer.
func (b *WorkerBackoff) Paused() { b.pause = min(2*b.pause, b.limit) }
