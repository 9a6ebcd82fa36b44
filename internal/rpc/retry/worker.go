package retry

import (
	"errors"
	"math"
	"time"
)

// FailingPriority is the priority of a probe, so that all other workers are served first.
const FailingPriority = math.MinInt32

// The initial backoff interval of a failing worker, and the default maximum.
const (
	MinFailurePause = 100 * time.Millisecond
	MaxFailurePause = 10 * time.Second
)

// If a worker succeeds and then fails only a few jobs, those are probably bad, and their retries should finish soon.
// A success therefore earns trust, and the interval of a trusted worker grows slowly. Only first and second attempts
// cost trust, so that the cost reflects the number of jobs. Second attempts must count, because in an outage, another
// worker may have failed all fresh jobs.
const (
	fullTrust         = 24
	firstAttemptCost  = 8
	secondAttemptCost = 1
)

// ErrNotWithdrawn is the error in the client's warning that it has stopped without the cluster's confirmation.
// coordctl prints that warning.
var ErrNotWithdrawn = errors.New("the cluster has not confirmed that this receiver has stopped")

// FreshKey is the context key under which coordctl passes a time.Duration to client.Chan.RecvAck. The call then
// waits that long for a fresh job, and fails if there is none.
type FreshKey struct{}

// A WorkerBackoff limits how often a failing worker retries jobs. A worker cannot tell whether it is broken or its
// jobs are bad. In either case, it is safe to run each job once, but not to use up the remaining attempts.
//
// A failed job starts the backoff, and a successful one ends it. In between, the worker makes one receive at a time:
//
//  1. It waits for a fresh job, which is one that has never failed, for the time that Left returns.
//  2. If there is none and the interval has elapsed, it receives any job with FailingPriority. This is the probe.
//
// New jobs therefore never wait for the backoff, and a worker that only fails retries one job per interval.
//
// A WorkerBackoff is not safe for concurrent use.
type WorkerBackoff struct {
	Max time.Duration // maximum interval; 0 disables the backoff

	interval time.Duration // 0 unless the worker is backing off
	start    time.Time     // of the current interval
	trust    int           // while positive, the interval grows by 5% instead of doubling
}

// Active reports whether the worker is backing off.
func (b *WorkerBackoff) Active() bool { return b.interval > 0 }

// Left returns the time until the worker may probe, or 0 if it may do so now.
func (b *WorkerBackoff) Left() time.Duration { return max(0, b.interval-time.Since(b.start)) }

// Succeeded ends the backoff.
func (b *WorkerBackoff) Succeeded() { b.interval, b.trust = 0, fullTrust }

// Failed records that a job failed on the given attempt. Attempts are numbered from 1.
func (b *WorkerBackoff) Failed(attempt int) {
	switch attempt {
	case 1:
		b.trust -= firstAttemptCost
	case 2:
		b.trust -= secondAttemptCost
	}
	switch {
	case !b.Active():
		b.restart(MinFailurePause)
	case attempt > 1: // if first attempts restarted the interval too, steady arrivals would starve the retries
		b.restart(b.interval)
	}
}

// Admit reports whether the worker may run a job from a receive that was not limited to fresh jobs. If not, the
// worker must requeue it. Such a job can arrive during the interval, because its receive might have been sent
// earlier. Once the interval has elapsed, the job counts as the probe, and the interval grows.
func (b *WorkerBackoff) Admit(attempt int) bool {
	if b.Left() > 0 {
		return attempt == 1
	}
	switch {
	case !b.Active():
	case b.trust > 0:
		b.restart(b.interval + b.interval/20)
	default:
		b.restart(2 * b.interval)
	}
	return true
}

func (b *WorkerBackoff) restart(interval time.Duration) {
	b.interval, b.start = min(interval, b.Max), time.Now()
}
