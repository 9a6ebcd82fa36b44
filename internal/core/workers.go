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

// A WorkerBackoff gives the pauses of a worker from a failure until its next success. Without them, a broken worker
// would always be free for the next job, and use up the attempts of all jobs. The zero value is for a new worker.
//
// The pause doubles up to a limit, which follows the evidence against the worker. A job that fails again is weak
// evidence: the retries of bad jobs gather at the end of a queue, and with the longest pause for each they would keep
// a sound worker from new jobs for hours.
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
	limit = max(limit, time.Duration(attempt)*MinFailurePause) // without a retry policy, a bad job comes back for ever
	b.pause, b.limit = max(b.pause, MinFailurePause), min(limit, MaxFailurePause)
}

// Pause returns the time until the next job, or 0 if the worker is not failing.
func (b *WorkerBackoff) Pause() time.Duration { return b.pause }

// Paused notes that a pause is over, and makes the next one longer.
func (b *WorkerBackoff) Paused() { b.pause = min(2*b.pause, b.limit) }
