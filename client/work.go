package client

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// defaultWorkGrace leaves time to requeue jobs within Kubernetes' default 30 s termination grace
	// period.
	defaultWorkGrace = 20 * time.Second

	// maxConcurrency is low enough that a worker cannot exceed the per-session call limit, which
	// includes pending receives, holds and acknowledgements.
	maxConcurrency = 16_384
)

// Work processes ch as a job queue, calling f for each element. The concurrency argument, from 1 to
// 16,384, limits how many calls run at once. Elements are processed at least once, so f should be
// idempotent.
//
// If f returns nil, Work acknowledges the job. If f returns an error or panics, Work logs the failure
// and calls [Delivery.Fail], and the channel's [RetryPolicy] determines what happens next. f may also
// end the delivery itself, for example with [Delivery.Reject].
//
// The context passed to f is cancelled if the delivery is lost. Work itself keeps running through lost
// deliveries and cluster outages.
//
// After a failure, Work backs off. Otherwise a broken worker could quickly use up the retry attempts
// of jobs that a healthy worker would complete. While backing off, Work starts only one job per
// interval and lets other waiting receivers go first. The first success restores full speed.
//
// The backoff interval starts at 100 ms and doubles up to a maximum of 10 s. If a worker has completed
// jobs before and is now failing only on retried jobs, the jobs are probably at fault. In that case
// Work uses a shorter interval.
//
// When ctx is done, Work shuts down gracefully. It stops receiving and gives running jobs a grace
// period to finish ([WithGrace], 20 s by default). It then cancels their contexts and waits for them
// to return. Successful jobs are acknowledged. The rest are requeued, which does not count as a failed
// attempt.
//
// Work returns nil after a graceful shutdown, or once ch is closed and drained. If the client is
// closed or the cluster reports a permanent error such as [ErrForbidden], Work shuts down in the same
// way and returns that error.
func (ch *Chan[T]) Work(ctx context.Context, concurrency int, f func(ctx context.Context, job *Delivery[T]) error) error {
	if concurrency < 1 || concurrency > maxConcurrency {
		return fmt.Errorf("work on %s: %w: concurrency %d is not between 1 and %d", ch.ref, ErrInvalid, concurrency, maxConcurrency)
	}
	grace := defaultWorkGrace
	if ch.cfg.hasGrace {
		grace = ch.cfg.grace
	}
	w := &worker[T]{f: f, pace: newPacer()}
	w.channel.Store(ch)
	w.taking, w.stop = context.WithCancel(ctx)
	defer w.stop()
	var endWork, endAnswers context.CancelFunc
	w.working, endWork = withGrace(w.taking, grace)
	defer endWork()
	w.answering, endAnswers = context.WithCancel(context.WithoutCancel(ctx))
	defer endAnswers()

	for range concurrency {
		w.startConsumer()
	}
	w.consumers.Wait()
	defer time.AfterFunc(settleTimeout, endAnswers).Stop()
	w.acknowledgements.Wait()
	if err := w.failure.Load(); err != nil {
		return fmt.Errorf("work on %w", *err)
	}
	return nil
}

// A worker is the state of one [Chan.Work] call, shared by its consumer goroutines.
type worker[T any] struct {
	f       func(context.Context, *Delivery[T]) error
	channel atomic.Pointer[Chan[T]] // a handle with the capacity that the cluster last accepted
	pace    *pacer

	// A graceful shutdown cancels these contexts in order.
	taking, working, answering context.Context    //nolint:containedctx // scoped to one Work call
	stop                       context.CancelFunc // cancels taking

	consumers, acknowledgements sync.WaitGroup
	failure                     atomic.Pointer[error] // the first fatal error
}

func (w *worker[T]) startConsumer() {
	w.consumers.Go((&consumer[T]{worker: w, session: w.channel.Load().session}).serve)
}
