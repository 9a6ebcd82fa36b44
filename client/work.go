package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/core"
)

const (
	// defaultWorkGrace leaves time to give jobs back within the 30 s after which Kubernetes kills a process.
	defaultWorkGrace = 20 * time.Second

	// maxConcurrency keeps the receives, holds and acknowledgements of a worker within the calls of a session.
	maxConcurrency = 16_384
)

var errGoexit = errors.New("the function called runtime.Goexit")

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
// 100 ms to 10 s.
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
		w.slots.Go(w.serve)
	}
	w.slots.Wait()
	defer time.AfterFunc(settleTimeout, endAnswers).Stop()
	w.acknowledgements.Wait()
	if err := w.failure.Load(); err != nil {
		return fmt.Errorf("work on %w", *err)
	}
	return nil
}

// A worker is one call of [Chan.Work]. Each of its slots is a goroutine that receives an element and works on it.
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

// serve is a slot. It returns when the worker takes no more elements.
func (w *worker[T]) serve() {
	var finished *Delivery[T]
	// A job is acknowledged right behind the next receive. Both then share a commit, and the cluster
	// does not forget an empty channel between them.
	acknowledge := func() {
		if finished != nil {
			w.acknowledge(finished)
			finished = nil
		}
	}
	s := w.channel.Load().session
	for b := new(backOff); ; {
		job, err := w.take(acknowledge)
		acknowledge()
		switch {
		case err == nil && job == nil:
		case err == nil:
			if b.reset(); w.run(job) {
				finished = job
			}
		case errors.Is(err, errUndecodableIsDead):
			s.cfg.network.logger.Warn("job cannot be decoded", "err", err)
		case errors.Is(err, errUndecodableIsBack):
			s.cfg.network.logger.Warn("job cannot be decoded", "err", err)
			w.pace.failed()
		case errors.Is(err, ErrLimit):
			s.warnOnce("a worker waits, because the cluster is at a limit", "err", err)
			s.conn.pause(w.taking, b, err)
		case errors.Is(err, ErrClientClosed): // Shutdown has its own grace period
			w.failure.CompareAndSwap(nil, &err)
			return
		default:
			if w.taking.Err() == nil && !errors.Is(err, ErrClosed) {
				w.failure.CompareAndSwap(nil, &err)
			}
			w.stop()
			return
		}
	}
}

// take waits for the next job. It returns no job if it has given one back because the worker has to pause. It
// calls sent before it waits.
func (w *worker[T]) take(sent func()) (job *Delivery[T], err error) {
	ch := w.channel.Load()
	failing := w.pace.isFailing()
	if failing {
		sent()
		if failing = w.pace.awaitTurn(w.taking, ch.session.refusal(w.taking)); failing {
			defer w.pace.endTurn()
		}
	}
	err = ch.followCapacity(func(handle *Chan[T]) error {
		if handle != ch {
			w.channel.Store(handle)
		}
		channel := handle.untypedChan
		if failing {
			channel.cfg.priority = core.FailingPriority
		}
		c := &DeliveryCase[T]{channel: &channel, worker: true}
		if _, err := selectCase(w.taking, selectOptions{sent: sent}, c); err != nil {
			return err
		}
		if job = c.Delivery; job == nil {
			return ErrClosed
		}
		return nil
	})
	if err == nil && (w.taking.Err() != nil || !w.pace.admit()) {
		ch.session.releaseUnused(job.hold)
		job = nil
	}
	return job, err
}

// run calls the function, and reports whether the job has to be acknowledged. Otherwise it has ended the delivery.
func (w *worker[T]) run(job *Delivery[T]) (succeeded bool) {
	h := job.hold
	if !h.session.beginCallback() {
		return false // Close gives the element back
	}
	defer h.session.endCallback()
	ctx := h.Context()
	defer context.AfterFunc(w.working, func() { h.cancel(context.Cause(w.working)) })()
	err, returned := errGoexit, false
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n\n%s", p, debug.Stack())
		} else if !returned {
			w.slots.Go(w.serve) // this goroutine ends
		}
		if err != nil {
			w.fail(job, err)
		}
	}()
	err, returned = w.f(ctx, job), true
	if err != nil {
		return false
	}
	w.pace.succeeded()
	ended := h.endError()
	if endedByClose(ended) { // Close waits only until this call returns
		w.acknowledge(job)
		return false
	}
	return !errors.Is(ended, ErrReleased)
}

// fail ends a job whose function has failed, unless the function has done so.
func (w *worker[T]) fail(job *Delivery[T], reason error) {
	s, log := job.hold.session, w.logger(job)
	switch ended := job.Err(); {
	case errors.Is(ended, ErrReleased):
	case ended != nil && !endedByClose(ended):
		s.release(job.hold)
		log.Warn("job lost", "err", ended)
	case w.taking.Err() != nil || s.refuses(w.taking): // the stop may be the cause, also through a signal to a child process
		ctx, cancel := context.WithTimeout(w.answering, settleTimeout)
		defer cancel()
		_ = job.Requeue(ctx) // without an answer, the lease gives the element back
		log.Info("job given back, because the worker stops", "err", reason)
	default:
		w.pace.failed()
		ctx, stop := endingAfter(w.taking, settleTimeout)
		defer stop()
		dead, _ := job.Fail(ctx, reason) // the delivery ends in any case
		log.Warn("job failed", "dead_letter", dead, "err", reason)
	}
}

// acknowledge sends the acknowledgement of a job, and logs later if it fails.
func (w *worker[T]) acknowledge(job *Delivery[T]) {
	h := job.hold
	c, err := h.session.startOnHold(w.answering, h, acknowledgeOp(), true)
	w.acknowledgements.Go(func() {
		if err == nil {
			_, err = h.awaitHandBack(w.answering, "acknowledge", c)
		}
		if err != nil {
			w.logger(job).Warn("job finished, but it may run again", "err", err)
		}
	})
}

func (w *worker[T]) logger(job *Delivery[T]) *slog.Logger {
	return job.hold.session.cfg.network.logger.With("channel", job.hold.request.ref.Name, "attempt", job.Attempt)
}
