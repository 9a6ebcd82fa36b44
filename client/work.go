package client

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// defaultWorkGrace leaves time to give jobs back within the 30 s after which Kubernetes kills a process.
	defaultWorkGrace = 20 * time.Second

	// maxConcurrency keeps the receives, holds and acknowledgements of a worker within the calls of a session.
	maxConcurrency = 16_384
)

// Work calls f for each element of ch, in up to concurrency goroutines (1 to 16,384). Use it for a service that
// works through a queue. Each element is processed at least once, so make f harmless to repeat.
//
// If f returns nil, Work acknowledges the element. If f returns an error or panics, Work logs that and calls
// [Delivery.Fail]; the [RetryPolicy] of the channel decides about the next attempt. f may also end the delivery
// itself, for example with [Delivery.Reject]. The context of f ends if the element is lost. Work goes on after
// that, and through any outage of the cluster.
//
// A worker that only fails would use up the attempts of sound jobs. So after a failure, and until one of its jobs
// succeeds, Work begins only one job after each pause, and only if no other receiver waits. The pause doubles from
// 100 ms to 10 s. It stays shorter if the worker has succeeded before, and the jobs that fail now are retries.
//
// When ctx ends, Work stops in order: it takes no new element, and lets running jobs finish for the grace period
// ([WithGrace], 20 s by default). Then it ends their contexts, and waits until f has returned. It acknowledges the
// jobs that have succeeded, and gives the others back without counting an attempt.
//
// Work returns nil after such a stop, and when ch is closed and no element is left. It stops in the same way and
// returns an error if the cluster refuses it for good, as with [ErrForbidden], or if the client is closed.
func (ch *Chan[T]) Work(ctx context.Context, concurrency int, f func(ctx context.Context, job *Delivery[T]) error) error {
	if concurrency < 1 || concurrency > maxConcurrency {
		return fmt.Errorf("work on %s: %w: concurrency %d is not within 1 to %d", ch.ref, ErrInvalid, concurrency, maxConcurrency)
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
		w.startSlot()
	}
	w.slots.Wait()
	defer time.AfterFunc(settleTimeout, endAnswers).Stop()
	w.acknowledgements.Wait()
	if err := w.failure.Load(); err != nil {
		return fmt.Errorf("work on %w", *err)
	}
	return nil
}

// A worker is one call of [Chan.Work]. Its slots do the work.
type worker[T any] struct {
	f       func(context.Context, *Delivery[T]) error
	channel atomic.Pointer[Chan[T]] // a handle with the capacity that the cluster has accepted last
	pace    *pacer

	// The steps of a stop end these contexts one after the other.
	taking, working, answering context.Context    //nolint:containedctx // they belong to the call of Work
	stop                       context.CancelFunc // ends taking

	slots, acknowledgements sync.WaitGroup
	failure                 atomic.Pointer[error] // the first one that ends the call
}

func (w *worker[T]) startSlot() {
	w.slots.Go((&slot[T]{worker: w, session: w.channel.Load().session}).serve)
}
