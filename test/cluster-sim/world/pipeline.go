package world

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/client"
)

const drains = "a full cluster drains"

const (
	// lanes is the number of job queues. Together, they hold more than the largest limit.
	lanes = 4

	// Jobs are as large as possible, and shrink until even a tiny one is rejected.
	largestJob, smallestJob = 30_000, 8

	// One job in forwardOneIn sends a large job to the first lane instead of a small result.
	forwardOneIn = 15

	resultQueue = crowdPrefix + "results"
	deadLetters = crowdPrefix + "dead"
)

type jobState uint8

const (
	jobUnknown jobState = iota // it is being sent, or the outcome is unknown
	jobAccepted
	jobRejected
	jobFinished
)

// A jobLedger has the state of each job of a run, by ID.
type jobLedger struct {
	mu     sync.Mutex
	states []jobState
}

func (l *jobLedger) create(size int) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	job := make([]byte, size)
	binary.BigEndian.PutUint64(job, uint64(len(l.states)))
	l.states = append(l.states, jobUnknown)
	return job
}

// advance sets the state of a job unless it has finished. It returns false if the job is both rejected and finished.
func (l *jobLedger) advance(job []byte, to jobState) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.states[binary.BigEndian.Uint64(job)]
	both := min(*s, to) == jobRejected && max(*s, to) == jobFinished
	*s = max(*s, to)
	return !both
}

// writeOff returns the number of accepted jobs that have not finished, and stops expecting them to.
func (l *jobLedger) writeOff() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, s := range l.states {
		if s == jobAccepted {
			l.states[id], n = jobUnknown, n+1
		}
	}
	return n
}

// A pipeline has producers and workers in one client. A job gets a single attempt, so any failure that counts makes it a
// dead letter.
type pipeline struct {
	w        *world
	client   *client.Client
	upgraded bool // earlier state machine versions count a rejection as a failed attempt

	accepted, finished atomic.Int64
}

func (p *pipeline) queue(name string) *client.Chan[[]byte] {
	return client.NewChan[[]byte](p.client, name, 1<<16, client.WithCodec(client.Raw()), client.WithMaxWorkerBackoff(time.Second))
}

func laneName(i int) string { return fmt.Sprint(crowdPrefix, "jobs/", i) }

// runPipeline builds a backlog while the workers are down. They then have to drain it, although the producers keep sending.
func (w *world) runPipeline(ctx context.Context, whileFull func(context.Context)) {
	restores := w.operator.restores.Load()
	p := &pipeline{w: w, client: w.dialCrowd(ctx)}
	if p.client == nil {
		return
	}
	defer p.client.Close()
	if err := p.prepare(ctx); err != nil {
		w.notef(crowdHost, "the pipeline does not start: %v", err)
		return
	}
	var producers, workers sync.WaitGroup
	producing, stopProducers := context.WithCancel(ctx)
	full := make(chan struct{}, lanes)
	for i := range lanes {
		producers.Go(func() { p.produce(producing, laneName(i), full) })
	}
	fill, cancel := w.fillContext(ctx)
	defer cancel()
	for i := 0; i < lanes && fill.Err() == nil; i++ {
		select {
		case <-full:
		case <-fill.Done():
		}
	}
	backlog := p.accepted.Load()
	w.notef(crowdHost, "has a backlog of %d jobs", backlog)
	w.stayFull(ctx, whileFull)

	working, stopWorkers := context.WithCancel(ctx)
	p.startWorkers(working, &workers)
	for p.finished.Load() < backlog*3/4 && restores == w.operator.restores.Load() && sleep(ctx, pollInterval) {
	}
	stopProducers()
	producers.Wait()
	for !p.isEmpty(ctx) && sleep(ctx, operatorInterval) {
	}
	stopWorkers()
	workers.Wait()
	w.notef(crowdHost, "has finished %d jobs", p.finished.Load())
	if n := w.crowd.jobs.writeOff(); n > 0 && ctx.Err() == nil && restores == w.operator.restores.Load() {
		w.failf(drains, "%d jobs have disappeared.", n)
	}
}

func (p *pipeline) prepare(ctx context.Context) error {
	ctx, cancel := p.w.fillContext(ctx)
	defer cancel()
	conn := p.w.connectCrowd(crowdHost, "")
	defer conn.Close()
	p.upgraded = checkUpgraded(ctx, conn) == nil
	for i := range lanes {
		if err := p.queue(laneName(i)).SetRetryPolicy(ctx, client.RetryPolicy{MaxAttempts: 1, Backoff: time.Second, DeadLetter: deadLetters}); err != nil {
			return err
		}
	}
	return nil
}

// produce keeps a lane as full as the cluster allows. It sends to full the first time that a tiny job is rejected.
func (p *pipeline) produce(ctx context.Context, lane string, full chan<- struct{}) {
	for size := largestJob; ctx.Err() == nil; {
		switch err := p.send(ctx, lane, size, 2); {
		case err == nil:
			size = min(8*size, largestJob)
		case isRejection(err) && size > smallestJob:
			size = max(size/8, smallestJob)
		case isRejection(err) && full != nil:
			p.w.reach(rejectedForCapacity)
			full <- struct{}{}
			full = nil
		default:
			sleep(ctx, 2*operatorInterval)
		}
	}
}

// send sends n jobs in one batch.
func (p *pipeline) send(ctx context.Context, lane string, size, n int) error {
	jobs := make([][]byte, n)
	for i := range jobs {
		jobs[i] = p.w.crowd.jobs.create(size)
	}
	sent, err := p.queue(lane).SendAll(ctx, slices.Values(jobs))
	p.accepted.Add(int64(sent))
	for i, job := range jobs {
		if i < sent {
			p.advance(job, jobAccepted)
		} else if isRejection(err) && !errors.Is(err, client.ErrUnknown) {
			p.advance(job, jobRejected)
		}
	}
	return err
}

func (p *pipeline) advance(job []byte, to jobState) {
	if !p.w.crowd.jobs.advance(job, to) {
		p.w.failf("a rejection has no effect", "Job %d was rejected, but a worker has received it.", binary.BigEndian.Uint64(job))
	}
	if to == jobFinished {
		p.finished.Add(1)
	}
}

func (p *pipeline) startWorkers(ctx context.Context, workers *sync.WaitGroup) {
	start := func(name string, process func(context.Context, *client.Delivery[[]byte]) error) {
		workers.Go(func() {
			if err := p.queue(name).Work(ctx, 4, process); ctx.Err() == nil {
				p.w.failf("loops keep running", "Chan.Work has returned for %s: %v", name, err)
			}
		})
	}
	for lane := range lanes {
		start(laneName(lane), p.process)
	}
	start(resultQueue, func(context.Context, *client.Delivery[[]byte]) error { return nil })
	start(deadLetters, p.bury)
}

// process finishes a job. A small result must fit. A large one may be rejected, which must not cost the job its attempt.
func (p *pipeline) process(ctx context.Context, d *client.Delivery[[]byte]) (err error) {
	if len(d.Value) == largestJob && binary.BigEndian.Uint64(d.Value)%forwardOneIn == 0 {
		if err = p.send(ctx, laneName(0), largestJob, 1); isRejection(err) {
			p.w.reach(jobPostponed)
		}
	} else if err = p.queue(resultQueue).SendContext(ctx, []byte("ok")); isRejection(err) && p.w.crowd.strict.Load() {
		p.w.failf(drains, "A worker cannot store its result: %v", err)
	}
	if err == nil {
		p.advance(d.Value, jobFinished)
	}
	return err
}

// bury accepts a dead letter only if a fault can explain it.
func (p *pipeline) bury(_ context.Context, d *client.Delivery[[]byte]) error {
	if reason := d.DeadLetter.Reason; p.w.crowd.strict.Load() || p.upgraded && strings.Contains(reason, client.ErrLimit.Error()) {
		p.w.failf(validJobsSurvive, "Job %d has failed: %s", binary.BigEndian.Uint64(d.Value), reason)
	}
	p.advance(d.Value, jobFinished)
	return nil
}

// isEmpty reports whether no job is left. It visits the queues in the order in which jobs move through them.
func (p *pipeline) isEmpty(ctx context.Context) bool {
	for _, name := range []string{laneName(3), laneName(2), laneName(1), laneName(0), deadLetters, resultQueue} {
		if d, err := p.client.Describe(ctx, client.KindChan, name); err != nil && !errors.Is(err, client.ErrNotFound) || err == nil && d.Held > 0 {
			return false
		}
	}
	return true
}
