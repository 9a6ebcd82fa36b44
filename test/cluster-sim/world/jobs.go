package world

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"coordd.dev/client"
)

const (
	validJobsProgress = "valid jobs progress"
	validJobsSurvive  = "valid jobs do not become dead letters"

	jobCapacity    = 1000
	deadJobs       = "jobs.dead"
	dependencyDown = 2 * time.Minute

	// steadyTTL outlasts the faults of a checkpoint, so that they cost no attempts.
	steadyTTL = time.Minute
)

var errBadJob, errBrokenWorker = errors.New("the job is bad"), errors.New("the worker cannot reach its database")

// A queuedJob is the element of a jobQueue. Bad jobs have the ID 0.
type queuedJob struct{ ID int }

// A jobQueue is the channel of one drill. Its workers have the production backoff.
type jobQueue struct {
	w       *world
	name    string
	sent    int
	workers []*workerProcess

	mu       sync.Mutex
	attempts map[int]int // on which each valid job has succeeded, by ID
}

// A workerProcess runs on its own host.
type workerProcess struct {
	process
	exited atomic.Bool
}

// serveJobs runs each drill on its own queue, while another worker watches the dead letters.
func (w *world) serveJobs() {
	w.formCluster()
	w.awaitMembers()
	w.insist("procedures finish", checkUpgraded)
	dead := &jobQueue{w: w, name: deadJobs}
	defer dead.stopWorkers()
	drills := []func(*jobQueue){
		(*jobQueue).drillBurst, (*jobQueue).drillBrokenWorker, (*jobQueue).drillDependencyOutage,
		(*jobQueue).drillDeadHost, (*jobQueue).drillStopInFailover,
	}
	dead.spawn(func(ctx context.Context, p *workerProcess, logger *slog.Logger) {
		dead.work(ctx, p, logger, steadyTTL, 1, func(_ context.Context, d *client.Delivery[queuedJob]) error {
			if l := d.DeadLetter; d.Value.ID != 0 {
				w.failf(validJobsSurvive, "Job %d of %s has failed %d times: %s", d.Value.ID, l.Channel, l.Attempts, l.Reason)
			}
			return nil
		})
	})
	for _, i := range w.choices.Perm(len(drills)) {
		q := &jobQueue{w: w, name: fmt.Sprint("jobs/", i), attempts: map[int]int{}}
		w.insistWithClient(validJobsProgress, func(ctx context.Context, c *client.Client) error {
			return q.channel(c).SetRetryPolicy(ctx, client.RetryPolicy{MaxAttempts: 5, Backoff: time.Second, DeadLetter: deadJobs})
		})
		drills[i](q)
		q.stopWorkers()
	}
}

// drillBurst puts valid jobs behind many bad ones.
func (q *jobQueue) drillBurst() {
	q.w.notef("", "%s gets a burst of bad jobs", q.name)
	q.send(slices.Repeat([]queuedJob{{}}, 100))
	q.sendValid(20)
	for range oneOf(q.w.choices, 1, 3) {
		q.startWorker(oneOf(q.w.choices, 1, 16), q.runFor(10*time.Millisecond))
	}
	q.awaitValid(5)
}

// drillBrokenWorker adds a worker that fails at once to two that are always busy.
func (q *jobQueue) drillBrokenWorker() {
	q.w.notef("", "%s has a broken worker", q.name)
	q.startWorker(1, q.runFor(time.Second))
	q.startWorker(1, q.runFor(time.Second))
	q.sendValid(80)
	q.startWorker(oneOf(q.w.choices, 1, 16), func(context.Context, *client.Delivery[queuedJob]) error { return errBrokenWorker })
	q.w.injectFaults()
	q.awaitValid(5)
}

// drillDependencyOutage makes all workers fail for much longer than the retry policy's delays.
func (q *jobQueue) drillDependencyOutage() {
	q.w.notef("", "the database of %s is down for %s", q.name, short(dependencyDown))
	q.sendValid(100)
	back := time.Now().Add(dependencyDown)
	for range 4 {
		q.startWorker(oneOf(q.w.choices, 1, 16), func(ctx context.Context, d *client.Delivery[queuedJob]) error {
			if time.Now().Before(back) {
				return errBrokenWorker
			}
			return q.runFor(100*time.Millisecond)(ctx, d)
		})
	}
	q.w.injectFaults()
	q.w.pass(time.Until(back), 0)
	q.awaitValid(5)
}

// drillDeadHost cuts the power of a host with many idle workers. That may cost a job one attempt.
func (q *jobQueue) drillDeadHost() {
	const workers, gap, ttl = 8, 400 * time.Millisecond, 10 * time.Second
	host := q.spawn(func(ctx context.Context, p *workerProcess, logger *slog.Logger) {
		var all sync.WaitGroup
		for range workers { // their leases expire at different times
			all.Go(func() { q.work(ctx, p, logger, ttl, 1, q.runFor(0)) })
			time.Sleep(gap)
		}
		all.Wait()
	})
	q.awaitWaiters(workers)
	q.startWorker(1, q.runFor(0))
	q.awaitWaiters(workers + 1)
	q.w.notef(host.host, "loses its power, with %d idle workers of %s", workers, q.name)
	defer q.w.cut(between(host.host, q.w.hosts))()
	synctest.Wait()
	q.w.killProcess(&host.process)
	q.sendValid(1)
	q.awaitValid(2)
}

// drillStopInFailover stops a worker that has no leader for a few seconds. That must not cost an attempt.
func (q *jobQueue) drillStopInFailover() {
	w := q.w
	p := q.startWorker(2, func(ctx context.Context, _ *client.Delivery[queuedJob]) error {
		<-ctx.Done()
		return ctx.Err()
	})
	q.sendValid(w.choices.IntN(2))
	q.awaitWaiters(2 - q.sent)
	w.notef(p.host, "gets SIGTERM while the leader fails")
	reconnect := w.cut(between(p.host, w.hosts))
	if leader := w.leader(); leader != nil {
		w.killNode(leader, true, w.choices)
	}
	p.terminate()
	w.pass(3*time.Second, 0)
	reconnect()
	q.stopWorkers()
	w.awaitMembers()
	q.sendValid(1)
	q.startWorker(1, q.runFor(0))
	q.awaitValid(1)
}

func (q *jobQueue) channel(c *client.Client) *client.Chan[queuedJob] {
	return client.NewChan[queuedJob](c, q.name, jobCapacity, client.WithGrace(0))
}

func (q *jobQueue) send(jobs []queuedJob) {
	q.w.insistWithClient(validJobsProgress, func(ctx context.Context, c *client.Client) error {
		n, err := q.channel(c).SendAll(ctx, slices.Values(jobs))
		jobs = jobs[n:]
		return err
	})
}

func (q *jobQueue) sendValid(n int) {
	jobs := make([]queuedJob, n)
	for i := range jobs {
		q.sent++
		jobs[i].ID = q.sent
	}
	q.send(jobs)
}

type jobFunc = func(context.Context, *client.Delivery[queuedJob]) error

// runFor returns the function of a healthy worker.
func (q *jobQueue) runFor(d time.Duration) jobFunc {
	return func(_ context.Context, job *client.Delivery[queuedJob]) error {
		if job.Value.ID == 0 {
			return errBadJob
		}
		time.Sleep(d)
		q.mu.Lock()
		defer q.mu.Unlock()
		q.attempts[job.Value.ID] = job.Attempt
		return nil
	}
}

func (q *jobQueue) spawn(main func(context.Context, *workerProcess, *slog.Logger)) *workerProcess {
	p := &workerProcess{process: process{host: fmt.Sprint("worker-", len(q.w.workers)+1)}}
	q.workers, q.w.workers = append(q.workers, p), append(q.w.workers, p)
	q.w.spawn(&p.process, func(ctx context.Context, logger *slog.Logger) {
		defer p.exited.Store(true)
		main(ctx, p, logger)
	})
	return p
}

func (q *jobQueue) startWorker(concurrency int, f jobFunc) *workerProcess {
	return q.spawn(func(ctx context.Context, p *workerProcess, logger *slog.Logger) {
		q.work(ctx, p, logger, steadyTTL, concurrency, f)
	})
}

// work runs a worker with its own session until ctx is cancelled.
func (q *jobQueue) work(ctx context.Context, p *workerProcess, logger *slog.Logger, ttl time.Duration, concurrency int, f jobFunc) {
	c, err := q.w.dialCluster(ctx, &p.process, logger, client.WithTTL(q.w.allow(ttl)), client.WithLazyConnect())
	if err == nil {
		defer c.Close()
		err = q.channel(c).Work(ctx, concurrency, f)
	}
	if ctx.Err() == nil {
		q.w.failf("loops keep running", "Chan.Work has returned for %s: %v", q.name, err)
	}
}

func (q *jobQueue) stopWorkers() {
	for _, p := range q.workers {
		p.terminate()
	}
	q.w.eventually("clients end", func() error {
		if i := slices.IndexFunc(q.workers, func(p *workerProcess) bool { return p.alive() && !p.exited.Load() }); i >= 0 {
			return fmt.Errorf("%s has not shut down", q.workers[i].host)
		}
		return nil
	})
}

func (q *jobQueue) awaitWaiters(n int) {
	q.w.insistWithClient(validJobsProgress, func(ctx context.Context, c *client.Client) error {
		d, err := c.Describe(ctx, client.KindChan, q.name)
		if err == nil && d.Waiting != n {
			return fmt.Errorf("%s has %d receivers instead of %d", q.name, d.Waiting, n)
		}
		return err
	})
}

// awaitValid waits until each valid job has succeeded, which it must do on the given attempt at the latest.
func (q *jobQueue) awaitValid(maxAttempt int) {
	q.w.eventually(validJobsProgress, func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		for id := 1; id <= q.sent; id++ {
			switch attempt := q.attempts[id]; {
			case attempt == 0:
				return fmt.Errorf("only %d of the %d valid jobs of %s have succeeded", len(q.attempts), q.sent, q.name)
			case attempt > maxAttempt:
				q.w.failf("jobs keep their attempts", "Job %d of %s has lost %d attempts without running.", id, q.name, attempt-1)
			}
		}
		return nil
	})
}
