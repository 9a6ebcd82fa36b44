package client

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// defaultWorkGrace is the default grace period for running jobs. It leaves enough time to requeue
	// unfinished jobs before Kubernetes kills the pod, which by default happens after 30 s.
	defaultWorkGrace = 20 * time.Second

	// maxConcurrency keeps a worker within the limit on open calls per session. Pending receives,
	// running jobs and pending acknowledgements all count against that limit.
	maxConcurrency = 16_384
)

// Work processes ch as a job queue, calling f for each element. The concurrency argument limits how
// many calls run at once, and must be between 1 and 16,384. Elements are processed at least once, so f
// should be idempotent.
//
// If f returns nil before its context is cancelled, Work acknowledges the job. If f returns an error,
// panics or calls [runtime.Goexit], Work logs the failure and calls [Delivery.Fail]. The channel's
// [RetryPolicy] then determines what happens to the job. Alternatively, f can report the outcome itself,
// for example by calling [Delivery.Reject].
//
// The context passed to f is cancelled if the delivery is lost. Work itself keeps running through lost
// deliveries, cluster outages, exhausted quotas and temporary loss of permission.
//
// If ch has a backlog of short jobs, Work prefetches about 10 ms of them, so that they share commits. It
// requeues any that it has not started after 40 ms. See [WithoutPrefetch].
//
// After a failure, Work backs off until a job succeeds. It lets other waiting receivers go first, and
// retries only one failed job per interval. This keeps a broken worker from exhausting the attempts of
// valid jobs. The interval starts at 100 ms and doubles up to a maximum ([WithMaxWorkerBackoff], 10 s by
// default). It grows more slowly while only a few jobs have failed since a success. Jobs that have not
// failed yet are not delayed, unless the policy allows only one attempt. A rejected job neither starts nor
// ends the backoff.
//
// When ctx is done, Work shuts down gracefully. It stops receiving and gives running jobs a grace
// period to finish ([WithGrace], 20 s by default). It then cancels their contexts and waits for them
// to return. Jobs that fail or are cancelled are requeued, which does not count as a failed attempt.
// That includes a cancelled job that returns nil. If such a job has finished its work, it can call
// [Delivery.Ack] itself. Finally, Work waits for the cluster to confirm the shutdown, as [Client.Close]
// does for receives and jobs.
//
// Work returns nil after a graceful shutdown, or once ch is closed and drained. Work also shuts down
// if the client is closed or the cluster reports a permanent error, such as [ErrForbidden] at startup.
// In those cases, it follows the same steps but returns the error.
func (ch *Chan[T]) Work(ctx context.Context, concurrency int, f func(ctx context.Context, job *Delivery[T]) error) error {
	if concurrency < 1 || concurrency > maxConcurrency {
		return fmt.Errorf("work on %s: %w: concurrency %d is not between 1 and %d", ch.ref, ErrInvalid, concurrency, maxConcurrency)
	}
	grace := defaultWorkGrace
	if ch.cfg.hasGrace {
		grace = ch.cfg.grace
	}
	w := &worker[T]{
		f: f, loop: ch.session.newLoop("work on " + ch.ref.String()),
		pace: newPacer(ch.cfg.maxWorkerBackoff, ch.session.cfg.network.Logger.With("channel", ch.ref.Name)),
	}
	w.channel.Store(ch)
	w.taking, w.stop = context.WithCancel(ctx)
	defer w.stop()
	w.ahead = &prefetcher{session: ch.session, ctx: w.taking, concurrency: concurrency, open: &w.open}
	defer w.ahead.register(ch.ref.Name)()
	defer context.AfterFunc(w.taking, w.ahead.stop)()
	var endWork, endAnswers context.CancelFunc
	w.working, endWork = withGrace(w.taking, grace)
	defer endWork()
	w.answering, endAnswers = context.WithCancel(context.WithoutCancel(ctx))
	defer endAnswers()

	for range concurrency {
		w.startConsumer()
	}
	w.consumers.Wait()
	w.ahead.stop()
	defer time.AfterFunc(withdrawTimeout, endAnswers).Stop()
	ch.session.awaitWithdrawal(w.answering, &w.open)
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
	ahead   *prefetcher
	loop    *loop
	open    counter // receives and jobs that the cluster has not ended yet

	// A graceful shutdown cancels these contexts in order.
	taking, working, answering context.Context    //nolint:containedctx // scoped to one Work call
	stop                       context.CancelFunc // cancels taking

	consumers, acknowledgements sync.WaitGroup
	failure                     atomic.Pointer[error] // the first fatal error
}

func (w *worker[T]) startConsumer() {
	w.consumers.Go((&consumer[T]{worker: w, session: w.channel.Load().session}).serve)
}
