package client

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

const (
	// prefetchWork is the most work that a worker requests ahead. It covers a few commits. A worker whose jobs take
	// longer does not prefetch, because it would gain little.
	prefetchWork = 10 * time.Millisecond

	// longestSample caps a job's duration in the moving average, so that a rare slow job is soon forgotten.
	longestSample = 2 * prefetchWork

	// maxPrefetchWait is how long a job may wait in a batch, where no other worker can get it.
	maxPrefetchWait = 40 * time.Millisecond

	// maxAckDelay is how long an acknowledgement waits for the next prefetch, whose commit it can share.
	maxAckDelay = prefetchWork

	// maxTransfer is how long a window may take to arrive, unless it has at most minWindowBytes. On a slow network, larger
	// batches would keep jobs from other workers, and delay the renewals behind them.
	maxTransfer    = 250 * time.Millisecond
	minWindowBytes = 2 * core.MaxElement

	minBacklog    = 8 // for a shorter backlog, the extra requests cost more than they save
	firstPrefetch = 16
)

// WithoutPrefetch makes [Chan.Work] and [Chan.Deliveries] receive each job only when they can start it. Use it if a job
// with a higher priority must not wait behind a few milliseconds of others. Short jobs then run much more slowly,
// because each one needs its own commit.
func WithoutPrefetch() HandleOption {
	return handleOption{"WithoutPrefetch", kinds(KindChan), func(c *handleConfig) { c.noPrefetch = true }}
}

// A prefetcher requests batches of jobs before a worker needs them, so that short jobs share commits. It is idle until
// an ordinary receive reports a backlog. The cluster applies a session's calls in order, so the batches and the
// ordinary receives get the jobs in the order of the channel.
type prefetcher struct {
	session     *session
	ctx         context.Context //nolint:containedctx // scoped to one worker; jobs inherit its values
	concurrency int
	open        *counter     // counts the batches until the cluster has ended them
	jobTime     atomic.Int64 // moving average, in nanoseconds; 0 until a job has finished

	// These fields are guarded by session.mu.
	request  *acquireRequest // the ordinary receive that reported the backlog
	backlog  int             // the cluster's latest estimate, minus what has been requested since
	queue    []*batch        // batches with jobs that have not started, oldest first
	waiting  int             // number of those jobs
	fitting  int             // how many jobs like the latest ones may be in transit
	limit    int             // on waiting; doubles whenever a consumer has to wait, so that little is requeued
	finished []*batch        // batches with acknowledgements that have not been sent
	ackTimer *time.Timer     // sends them
}

// register lets the session's other calls on the channel find p, until unregister is called.
func (p *prefetcher) register(channel string) (unregister func()) {
	all := p.session.prefetchers
	p.locked(func() { all[channel] = append(all[channel], p) })
	return func() {
		p.locked(func() {
			if all[channel] = slices.DeleteFunc(all[channel], func(other *prefetcher) bool { return other == p }); len(all[channel]) == 0 {
				delete(all, channel)
			}
		})
	}
}

// catchUpPrefetchers hides prefetching from the program's own call on a channel. The call follows the delayed
// acknowledgements, so finished jobs count against neither the length nor the capacity. A receive also follows the return
// of the prefetched jobs, so it gets the next one. The caller must hold s.mu, and then enqueue the call.
func (s *session) catchUpPrefetchers(body *coordv1.Op, c *call) {
	if len(s.prefetchers) == 0 {
		return
	}
	catchUp := func(kind coordv1.Kind, name string, receives bool) {
		for _, p := range s.prefetchers[name] {
			switch {
			case kind != coordv1.Kind_KIND_CHAN:
			case receives:
				p.jobTime.Store(int64(longestSample)) // as after a slow job, in case each job receives
				p.requeue()
			default:
				p.sendAcks()
			}
		}
	}
	catchUp(body.GetDescribe().GetKind(), body.GetDescribe().GetName(), false)
	if h := c.hold; h != nil && !h.request.worker && h.request.ahead == nil {
		for _, a := range body.GetWait().GetArms() {
			catchUp(a.GetKind(), a.GetName(), a.GetSide() == coordv1.Side_SIDE_RECEIVE)
		}
	}
	s.applyEvents()
}

// observe records the duration of a job.
func (p *prefetcher) observe(d time.Duration) {
	mean, weight := p.jobTime.Load(), int64(8)
	if mean == 0 {
		weight = 1
	}
	p.jobTime.Store(max(1, mean+(int64(min(d, longestSample))-mean)/weight))
}

// numFitting returns how many jobs may be in transit, given the count, total size and transfer time of the latest ones.
func numFitting(n, size int, took time.Duration) int {
	budget := min(max(float64(size)*float64(maxTransfer)/float64(took+1), minWindowBytes), core.MaxPrefetchBytes)
	return int(budget) * n / (size + 1)
}

// noteBacklog starts to prefetch if the ordinary receive r has reported a long enough backlog. The size is that of the
// element that r received.
func (p *prefetcher) noteBacklog(r *acquireRequest, backlog, size int) {
	if backlog < minBacklog || r.ahead == nil {
		return
	}
	p.locked(func() {
		if len(p.queue) == 0 {
			p.request, p.backlog, p.limit = r, backlog, max(p.limit, firstPrefetch, p.concurrency)
			p.fitting = numFitting(1, size, maxTransfer)
			p.refill()
		}
	})
}

// refill requests a batch once half of the prefetched jobs have started. The caller must hold session.mu, and then
// call applyEvents.
func (p *prefetcher) refill() {
	s, mean := p.session, p.jobTime.Load()
	if p.backlog <= 0 || mean == 0 {
		return
	}
	window := min(int(int64(prefetchWork)/mean)*p.concurrency, p.limit, core.MaxBatch, p.fitting)
	if window == 0 || p.waiting > window/2 || s.isDraining || s.unusable != nil || p.ctx.Err() != nil {
		return
	}
	r := *p.request
	r.wait, r.open = proto.CloneOf(r.wait), p.open
	b := &batch{hold: newHold(s, &r, origin{ctx: p.ctx}), ahead: p, arrived: make(chan struct{}), asked: time.Now()}
	b.size = min(window-p.waiting, p.backlog)
	r.wait.Try, r.wait.Arms[0].Prefetch, b.hold.batch = true, int32(b.size), b
	b.hold.call.finished = func(clientsession.Event) { p.arrive(b, nil) } // in case nothing was granted
	p.queue, p.waiting, p.backlog = append(p.queue, b), p.waiting+b.size, p.backlog-b.size
	s.enqueue(clientsession.ClassWait, r.op(false, &origin{}), &b.hold.call)
	p.sendAcks()
	s.wakeSender()
}

// delayAcks records that a batch has a new acknowledgement to send. The caller must hold session.mu.
func (p *prefetcher) delayAcks(b *batch) {
	if p.finished = append(p.finished, b); len(p.finished) == 1 {
		p.ackTimer = time.AfterFunc(maxAckDelay, func() { p.locked(p.sendAcks) })
	}
}

// sendAcks sends the delayed acknowledgements. The caller must hold session.mu, and then call applyEvents.
func (p *prefetcher) sendAcks() {
	for _, b := range p.finished {
		b.sendAcks()
		p.ackTimer.Stop()
	}
	p.finished = nil
}

// locked calls f with session.mu held, and then applies the resulting events.
func (p *prefetcher) locked(f func()) {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	f()
	p.session.applyEvents()
}

// arrive handles the cluster's response to a prefetch. The caller must hold session.mu.
func (p *prefetcher) arrive(b *batch, out *coordv1.Outcome) {
	n := len(out.GetBatch())
	if !slices.Contains(p.queue, b) {
		return
	}
	if n == 0 { // an ordinary receive reports the reason
		b.requeueRest()
		p.drop(b)
		p.backlog = 0
		return
	}
	p.waiting += n - b.size
	b.outcome, b.size, b.open, b.members = out, n, n, make([]*hold, 0, n)
	p.backlog, p.fitting = int(out.GetBacklog()), numFitting(n, out.SizeVT(), time.Since(b.asked))
	b.overdue = time.AfterFunc(maxPrefetchWait, p.stop)
	close(b.arrived)
}

// drop removes a batch from the queue. The caller must hold session.mu.
func (p *prefetcher) drop(b *batch) {
	p.queue = slices.DeleteFunc(p.queue, func(other *batch) bool { return other == b })
	p.waiting -= b.size - len(b.members)
	if b.outcome == nil {
		close(b.arrived)
	} else {
		b.overdue.Stop()
	}
}

// isActive reports whether next will probably return a job.
func (p *prefetcher) isActive() (active bool) {
	p.locked(func() {
		p.refill()
		active = len(p.queue) > 0
	})
	return active
}

// next starts the oldest prefetched job, and waits for it if it is still in flight. It returns a nil hold if there is
// none, or if the worker or the client is shutting down.
func (p *prefetcher) next() (h *hold, data []byte, attempt int) {
	s := p.session
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.applyEvents()
	for p.refill(); len(p.queue) > 0; {
		switch b := p.queue[0]; {
		case s.isDraining || p.ctx.Err() != nil, b.outcome != nil && !b.hold.lease.validAt(s.clock.now()):
			p.requeue()
		case b.outcome == nil:
			if !b.awaited {
				b.awaited, p.limit = true, min(2*p.limit, core.MaxBatch)
			}
			s.applyEvents()
			s.mu.Unlock()
			select {
			case <-b.arrived:
			case <-p.ctx.Done():
			case <-s.draining:
			}
			s.mu.Lock()
		default:
			h, data, attempt = b.startMember()
			if p.waiting--; len(b.members) == b.size {
				p.drop(b)
			}
			return h, data, attempt
		}
	}
	p.sendAcks() // there is no prefetch to wait for
	return nil, nil, 0
}

// requeue returns all prefetched jobs to their positions in the channel, without counting an attempt. Prefetching
// resumes when an ordinary receive reports a backlog. The caller must hold session.mu, and then call applyEvents.
func (p *prefetcher) requeue() {
	p.sendAcks()
	for p.backlog, p.limit = 0, 0; len(p.queue) > 0; {
		b := p.queue[0]
		p.drop(b)
		b.requeueRest()
	}
}

// requeuePrefetched must be called before a job returns to its channel. The job might keep its position, so the jobs
// behind it must not start first. The caller must hold session.mu.
func (h *hold) requeuePrefetched() {
	if p := h.request.ahead; p != nil && h.lease != nil {
		p.requeue()
	}
}

// stop is like requeue, but locks session.mu itself.
func (p *prefetcher) stop() { p.locked(p.requeue) }

// withdraw is like stop, but waits for the cluster to confirm.
func (p *prefetcher) withdraw() {
	p.stop()
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTimeout)
	defer cancel()
	p.session.awaitWithdrawal(ctx, p.open)
}

// prefetchingRequest returns the ordinary receive of a worker that uses p.
func (ch *untypedChan) prefetchingRequest(cfg handleConfig, p *prefetcher) *acquireRequest {
	r := ch.deliveryRequest(cfg)
	if !cfg.noPrefetch && r.lockDelay() == 0 {
		r.ahead = p
	}
	return r
}

// nextPrefetched is like RecvAck, but takes the job from p. It returns nil, nil if p has none.
func (ch *Chan[T]) nextPrefetched(p *prefetcher) (*Delivery[T], error) {
	h, data, attempt := p.next()
	if h == nil {
		return nil, nil
	}
	span := startWaitSpan(p.ctx, []*arm{{request: h.request}})
	d, err := newDelivery[T](ch.codec, h, data, attempt)
	return d, span.end(nil, nil, err)
}
