package retry

import (
	"cmp"
	"math"
	"time"
)

// FailingPriority is the priority that a failing worker uses to receive jobs, so that all other
// workers are served first.
const FailingPriority = math.MinInt32

// The initial backoff delay for a failing worker, and the default maximum.
const (
	MinFailurePause = 100 * time.Millisecond
	MaxFailurePause = 10 * time.Second
)

// A WorkerBackoff computes how long a worker should wait between jobs after a failure. The backoff
// continues until a job succeeds. It keeps a broken worker from rapidly using up every job's retry
// attempts.
//
// The delay doubles each time, up to a limit that depends on which jobs fail. If jobs fail on their
// first attempt, the limit grows quickly, because the worker is probably broken. If only retried jobs
// fail, the limit grows slowly, because the jobs themselves are probably bad. This keeps a backlog of
// bad jobs from stalling a healthy worker for hours.
type WorkerBackoff struct {
	Max time.Duration // maximum delay; 0 disables the backoff

	pause time.Duration // the next delay; 0 unless the worker is failing
	limit time.Duration // current upper bound on the delay; 0 until the first job has ended
}

// Succeeded resets the backoff after a job succeeds.
func (b *WorkerBackoff) Succeeded() { b.pause, b.limit = 0, MinFailurePause }

// Failed records that a job failed on the given attempt. Attempts are numbered from 1.
func (b *WorkerBackoff) Failed(attempt int) {
	limit := cmp.Or(b.limit, b.Max) // a worker that has never succeeded may have been broken from the start
	if attempt == 1 {
		limit *= 4
	}
	// Raise the limit with each attempt at the same job. Without a retry policy, a bad job is retried forever, so its
	// retries must slow down.
	limit = max(limit, time.Duration(attempt)*MinFailurePause)
	b.pause, b.limit = min(max(b.pause, MinFailurePause), b.Max), min(limit, b.Max)
}

// Pause returns the time until the next job, or 0 if the worker is not failing.
func (b *WorkerBackoff) Pause() time.Duration { return b.pause }

// Paused records that the worker has finished waiting. It doubles the next delay, up to the limit.
func (b *WorkerBackoff) Paused() { b.pause = min(2*b.pause, b.limit) }
