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

// A WorkerBackoff computes how long a worker should wait between jobs after a failure. The backoff
// continues until a job succeeds. It keeps a broken worker from rapidly using up every job's retry
// attempts. The zero value is ready to use.
//
// The delay doubles each time, up to a limit. If the worker fails new jobs, it is probably broken, so
// the limit grows quickly. If the worker fails only retried jobs, the jobs are probably bad, so the
// limit grows slowly. This keeps a backlog of bad jobs from stalling a healthy worker for hours.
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
