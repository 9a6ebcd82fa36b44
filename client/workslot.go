package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync/atomic"

	"coordd.dev/internal/core"
)

var errGoexit = errors.New("the function called runtime.Goexit")

// A slot is a goroutine of a worker. It receives an element, works on it, and receives the next one.
type slot[T any] struct {
	*worker[T]
	session *session
	receive *DeliveryCase[T]     // for the handle and the priority of the last receive
	current atomic.Pointer[hold] // of the last job, whose context the end of the grace period ends

	finished *Delivery[T] // its acknowledgement has yet to be sent
	sent     *Delivery[T] // its acknowledgement is answer
	answer   *call
}

// serve returns when the worker takes no more elements.
func (s *slot[T]) serve() {
	defer context.AfterFunc(s.working, s.interrupt)()
	defer s.checkAnswer()
	for b := new(backOff); ; {
		job, err := s.take()
		s.acknowledge()
		switch {
		case err == nil && job == nil:
		case err == nil:
			b.reset()
			s.run(job)
		case errors.Is(err, errUndecodableIsDead), errors.Is(err, errUndecodableIsBack):
			s.session.cfg.network.logger.Warn("job cannot be decoded", "err", err)
			if errors.Is(err, errUndecodableIsBack) {
				s.pace.failed(1) // the error does not tell the attempt
			}
		case errors.Is(err, ErrLimit):
			s.session.conn.pause(s.taking, b, err)
		case errors.Is(err, ErrClientClosed): // Shutdown has its own grace period
			s.failure.CompareAndSwap(nil, new(err))
			return
		default:
			if s.taking.Err() == nil && !errors.Is(err, ErrClosed) {
				s.failure.CompareAndSwap(nil, new(err))
			}
			s.stop()
			return
		}
	}
}

// take waits for the next job. It returns no job if it has given one back, because the worker has to pause or stop.
//
// The last job is acknowledged right behind the receive. Both then share a commit, and the cluster does not
// forget an empty channel between them.
func (s *slot[T]) take() (job *Delivery[T], err error) {
	ch := s.channel.Load()
	priority := ch.cfg.priority
	if s.pace.isFailing() {
		s.acknowledge()
		if s.pace.awaitTurn(s.taking, s.session.refusal(s.taking)) {
			defer s.pace.endTurn()
			priority = core.FailingPriority
		}
	}
	err = ch.followCapacity(func(handle *Chan[T]) error {
		if handle != ch {
			s.channel.Store(handle)
		}
		if c := s.receive; c == nil || c.channel != &handle.untypedChan || int(c.request.wait.GetPriority()) != priority {
			cfg := handle.cfg
			cfg.priority = priority
			s.receive = &DeliveryCase[T]{channel: &handle.untypedChan, request: handle.deliveryRequest(cfg)}
			s.receive.request.worker = true
		}
		_, err := selectCase(s.taking, selectOptions{sent: func(*call) { s.acknowledge() }}, s.receive)
		return err
	})
	switch job = s.receive.Delivery; {
	case err != nil:
		return nil, err
	case job == nil:
		return nil, ErrClosed
	case s.taking.Err() != nil || !s.pace.admit():
		s.session.releaseUnused(job.hold)
		job = nil
	}
	return job, nil
}

// run calls the function. If that succeeds, it leaves the job to acknowledge.
func (s *slot[T]) run(job *Delivery[T]) {
	if !s.session.beginCallback() {
		return // Close gives the element back
	}
	defer s.session.endCallback()
	ctx := job.Context()
	if s.current.Store(job.hold); s.working.Err() != nil {
		s.interrupt()
	}
	err, returned := errGoexit, false
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n\n%s", p, debug.Stack())
		} else if !returned {
			s.startSlot() // this goroutine ends
		}
		if job.failed.Load() {
			s.pace.failed(job.Attempt)
		} else if err != nil {
			s.fail(job, err)
		}
	}()
	if err, returned = s.f(ctx, job), true; err != nil || job.failed.Load() {
		return
	}
	s.pace.succeeded()
	ended := job.hold.endError()
	if !errors.Is(ended, ErrReleased) {
		s.finished = job
	}
	if ended != nil { // Close waits only until this call returns
		s.acknowledge()
	}
}

// interrupt ends the context of the job that runs.
func (s *slot[T]) interrupt() {
	if h := s.current.Load(); h != nil {
		h.cancel(context.Cause(s.working))
	}
}

// fail ends a job whose function has failed, unless the function has done so.
func (s *slot[T]) fail(job *Delivery[T], reason error) {
	switch ended := job.Err(); {
	case errors.Is(ended, ErrReleased):
	case ended != nil && !endedByClose(ended):
		s.session.release(job.hold)
		s.logger(job).Warn("job lost", "err", ended)
	case s.taking.Err() != nil || s.session.refuses(s.taking): // the stop may be the cause, also through a signal to a child process
		ctx, cancel := context.WithTimeout(s.answering, settleTimeout)
		defer cancel()
		_ = job.Requeue(ctx) // without an answer, the lease gives the element back
		s.logger(job).Info("job given back, because the worker stops", "err", reason)
	default:
		s.pace.failed(job.Attempt)
		ctx, stop := endingAfter(s.taking, settleTimeout)
		defer stop()
		dead, _ := job.Fail(ctx, reason) // the delivery ends in any case
		s.logger(job).Warn("job failed", "dead_letter", dead, "err", reason)
	}
}

// acknowledge sends the acknowledgement of the finished job, if there is one. It does not wait for the answer.
func (s *slot[T]) acknowledge() {
	job := s.finished
	if job == nil {
		return
	}
	s.checkAnswer()
	c, err := s.session.startOnHold(s.answering, job.hold, acknowledgeOp(), true)
	s.finished, s.sent, s.answer = nil, job, c
	s.warnIfUnacknowledged(job, err)
}

// checkAnswer logs if the last acknowledgement has failed. If its answer is still to come, a goroutine does that.
func (s *slot[T]) checkAnswer() {
	job, c := s.sent, s.answer
	if s.sent, s.answer = nil, nil; c == nil {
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

func (s *slot[T]) warnIfUnacknowledged(job *Delivery[T], err error) {
	if err != nil {
		s.logger(job).Warn("job finished, but it may run again", "err", err)
	}
}

func (s *slot[T]) logger(job *Delivery[T]) *slog.Logger {
	return s.session.cfg.network.logger.With("channel", job.hold.request.ref.Name, "attempt", job.Attempt)
}
