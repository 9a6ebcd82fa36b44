package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
	"time"

	"coordd.dev/internal/rpc/retry"
)

const mayRunAgain = "job finished, but it may run again"

var errGoexit = errors.New("the function called runtime.Goexit")

// A consumer is one of a worker's goroutines. It receives and processes one job at a time.
type consumer[T any] struct {
	*worker[T]
	session *session
	receive *DeliveryCase[T]     // reused while the handle and priority are unchanged
	current atomic.Pointer[hold] // the latest job, cancelled when the grace period expires

	finished *Delivery[T] // the job whose ack has not been sent yet
	sent     *Delivery[T] // the job whose ack is in flight
	ack      *call
}

// serve processes jobs until the worker stops receiving.
func (s *consumer[T]) serve() {
	defer context.AfterFunc(s.working, s.interrupt)()
	defer s.checkAck()
	for b := new(backOff); ; {
		job, err := s.take()
		s.acknowledge()
		switch {
		case err == nil && job == nil:
		case err == nil:
			b.reset()
			s.run(job)
		case errors.Is(err, errUndecodableIsDead), errors.Is(err, errUndecodableIsBack):
			s.session.cfg.network.Logger.Warn("job cannot be decoded", "err", err)
			if errors.Is(err, errUndecodableIsBack) {
				s.pace.failed(1) // the attempt number is unknown
			}
		case errors.Is(err, ErrClientClosed): // Shutdown has its own grace period
			s.failure.CompareAndSwap(nil, new(err))
			return
		case s.loop.retry(s.taking, b, err) != nil:
			if s.taking.Err() == nil && !errors.Is(err, ErrClosed) {
				s.failure.CompareAndSwap(nil, new(err))
			}
			s.stop()
			return
		}
	}
}

// take waits for the next job. It returns nil, nil if it should be called again, for example because it has
// requeued a job that arrived during a shutdown.
func (s *consumer[T]) take() (*Delivery[T], error) {
	ch := s.channel.Load()
	if backingOff, _ := s.pace.state(); backingOff {
		s.acknowledge()
		if endTurn := s.pace.awaitTurn(s.taking, s.session.refusal(s.taking)); endTurn != nil {
			defer endTurn()
			return s.takeDuringBackoff(ch)
		}
	}
	if s.finished != nil && s.ahead.isActive() {
		s.acknowledgeAndWait() // otherwise a crash in the next job would cost this one an attempt
	}
	switch job, err := ch.nextPrefetched(s.ahead); {
	case err != nil:
		return nil, err
	case job != nil:
		return s.accept(job, s.pace.admit(job.Attempt)), nil
	}
	return s.takeAny(ch, ch.cfg.priority)
}

// takeDuringBackoff prefers a fresh job, and probes if the interval elapses without one.
func (s *consumer[T]) takeDuringBackoff(ch *Chan[T]) (*Delivery[T], error) {
	_, left := s.pace.state()
	switch job, err := ch.recvFresh(s.taking, s.request(ch, retry.FailingPriority), left); {
	case err == nil:
		return s.accept(job, true), nil
	case !errors.Is(err, errNoFreshJob):
		return nil, err
	}
	if backingOff, left := s.pace.state(); !backingOff || left > 0 { // another job has ended in the meantime
		return nil, nil
	}
	return s.takeAny(ch, retry.FailingPriority)
}

// takeAny waits for a job, whether or not it has failed before.
//
// It also acknowledges the previous job. It sends the acknowledgement immediately after requesting
// the next job, so the cluster can commit both together. The request must come first, because
// otherwise the cluster might find the channel empty and unused, and remove it.
func (s *consumer[T]) takeAny(ch *Chan[T], priority int) (*Delivery[T], error) {
	err := ch.followCapacity(func(handle *Chan[T]) error {
		if handle != ch {
			s.channel.Store(handle)
		}
		if c := s.receive; c == nil || c.channel != &handle.untypedChan || int(c.request.wait.GetPriority()) != priority {
			s.receive = &DeliveryCase[T]{channel: &handle.untypedChan, request: s.request(handle, priority)}
		}
		chosen, err := selectCase(s.taking, selectOptions{sent: func(*call) { s.acknowledge() }}, s.receive)
		if chosen != nil {
			s.loop.Establish()
		}
		if chosen != nil && err != nil { // a job that cannot be decoded must count as a probe too, or it would spin
			s.pace.admit(1)
		}
		return err
	})
	job, err := s.receive.result(err)
	if err != nil {
		return nil, err
	}
	if backingOff, _ := s.pace.state(); !backingOff {
		s.ahead.noteBacklog(s.receive.request, s.receive.backlog, s.receive.size)
	}
	return s.accept(job, s.pace.admit(job.Attempt)), nil
}

func (s *consumer[T]) request(ch *Chan[T], priority int) *acquireRequest {
	cfg := ch.cfg
	cfg.priority = priority
	r := ch.prefetchingRequest(cfg, s.ahead)
	r.worker, r.open = true, &s.open
	return r
}

// accept returns job if it may run. Otherwise it requeues the job and returns nil.
func (s *consumer[T]) accept(job *Delivery[T], admitted bool) *Delivery[T] {
	if admitted && s.taking.Err() == nil {
		return job
	}
	s.session.releaseUnused(job.hold)
	return nil
}

// run calls the user's function. On success, it stores the job in s.finished to be acknowledged. A function
// that returns nil after its context was cancelled might have stopped early, so that is not a success.
func (s *consumer[T]) run(job *Delivery[T]) {
	if !s.session.beginCallback(job.hold) {
		return // Close requeues the job
	}
	defer s.session.endCallback()
	ctx := job.Context()
	job.hold.jobRuns.Store(true)
	if s.current.Store(job.hold); s.working.Err() != nil {
		s.interrupt()
	} else if ctx.Err() != nil { // it was lost just now
		job.hold.watchJob()
	}
	err, returned, began := errGoexit, false, time.Now()
	defer func() {
		job.hold.jobRuns.Store(false)
		s.ahead.observe(time.Since(began))
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n\n%s", p, debug.Stack())
		} else if !returned {
			s.startConsumer() // replace this goroutine, which called runtime.Goexit
		}
		if !returned && job.isSettled() {
			s.logger(job).Error("job crashed after it reported its outcome", "err", err)
		}
		if job.failed.Load() {
			s.pace.failed(job.Attempt)
		} else if err != nil && !job.isSettled() {
			s.fail(job, err)
		}
	}()
	if err, returned = s.f(ctx, job), true; err != nil || job.failed.Load() {
		return
	}
	if !job.isSettled() {
		if err = context.Cause(ctx); err != nil {
			return
		}
		s.finished = job
	}
	if s.finished != nil || job.acknowledged.Load() { // a rejected or requeued job says nothing about the worker
		s.pace.succeeded()
	}
	// Close stops waiting when run returns. Other acknowledgements follow the next receive, unless there may be none.
	if job.hold.endError() != nil || job.hold.member.batch != nil {
		s.acknowledge()
	}
}

// interrupt cancels the running job's context.
func (s *consumer[T]) interrupt() {
	if h := s.current.Load(); h != nil {
		h.cancel(context.Cause(s.working))
		h.watchJob()
	}
}

// fail reports a failed or interrupted job to the cluster.
func (s *consumer[T]) fail(job *Delivery[T], reason error) {
	switch ended := job.Err(); {
	case ended != nil && !endedByClose(ended):
		s.session.release(job.hold)
		s.logger(job).Warn("job lost", "err", ended)
	case s.taking.Err() != nil || s.session.refuses(s.taking): // shutdown may have caused the failure, for example by signalling a child process
		ctx, cancel := context.WithTimeout(s.answering, settleTimeout)
		defer cancel()
		_ = job.Requeue(ctx) // on failure, the job is redelivered when the lease expires
		s.logger(job).Info("job requeued because the worker is shutting down", "err", reason)
	default:
		s.pace.failed(job.Attempt)
		ctx, stop := endingAfter(s.taking, settleTimeout)
		defer stop()
		dead, _ := job.Fail(ctx, reason) // the delivery ends in any case
		s.logger(job).Warn("job failed", "dead_letter", dead, "err", reason)
	}
}

// acknowledge acknowledges the finished job, if any, without waiting for the cluster's response.
func (s *consumer[T]) acknowledge() {
	job := s.finished
	if job == nil {
		return
	}
	if job.hold.member.batch != nil {
		s.finished = nil
		s.warnIfUnacknowledged(job, s.session.acknowledgeMember(job.hold))
		return
	}
	s.checkAck()
	c, err := s.session.startOnHold(s.answering, job.hold, acknowledgeOp(), true)
	s.finished, s.sent, s.ack = nil, job, c
	s.warnIfUnacknowledged(job, err)
}

// acknowledgeAndWait is like acknowledge, but waits for the response unless the worker stops receiving.
func (s *consumer[T]) acknowledgeAndWait() {
	if s.acknowledge(); s.ack == nil {
		return
	}
	if e, interrupted := s.session.awaitUntil(s.taking, "acknowledge", s.ack, waitTimers{}); interrupted == nil {
		s.ack.complete(e) // for checkAck
	}
}

// checkAck logs a warning if the previous job could not be acknowledged. If the cluster has not
// responded yet, checkAck starts a goroutine to wait for the response.
func (s *consumer[T]) checkAck() {
	job, c := s.sent, s.ack
	if s.sent, s.ack = nil, nil; c == nil {
		return
	}
	check := func() {
		_, err := job.hold.awaitHandBack(s.answering, "acknowledge", c)
		s.warnIfUnacknowledged(job, err)
	}
	if len(c.done) > 0 {
		check()
	} else {
		s.acknowledgements.Go(check)
	}
}

func (s *consumer[T]) warnIfUnacknowledged(job *Delivery[T], err error) {
	if err != nil {
		s.logger(job).Warn(mayRunAgain, "err", err)
	}
}

func (s *consumer[T]) logger(job *Delivery[T]) *slog.Logger {
	return s.session.cfg.network.Logger.With("channel", job.hold.request.ref.Name, "attempt", job.Attempt)
}
