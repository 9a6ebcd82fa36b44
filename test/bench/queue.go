package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/client"
)

const (
	queueJobs     = 10_000
	queueWorkers  = 16
	queueAttempts = 5
	queueRuns     = 3 // of each variant in each round
	badJob        = 0 // the first in the queue
	badJobReason  = "this job always fails"
)

// A queueReport has the median times in which workers finish all good jobs of a queue.
type queueReport struct {
	WithoutBadJob time.Duration `json:"without_bad_job"`
	WithBadJob    time.Duration `json:"with_bad_job"`
}

// measureQueue measures how much one job that always fails delays the others.
func (b *bench) measureQueue(ctx context.Context) (err error) {
	d, stop, err := b.startNodes(ctx, "queue")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	c, err := client.Dial(ctx, d.Target())
	if err != nil {
		return err
	}
	defer c.Close()
	runs, times := queueRuns*b.rounds, map[bool][]time.Duration{}
	for i := range runs {
		b.progress("a queue of %d jobs, run %d of %d", queueJobs, i+1, runs)
		for _, withBad := range []bool{i%2 == 0, i%2 != 0} {
			took, err := runQueue(ctx, c, fmt.Sprint("jobs/", i, "/", withBad), withBad)
			if err != nil {
				return err
			}
			times[withBad] = append(times[withBad], took)
		}
	}
	slices.Sort(times[false])
	slices.Sort(times[true])
	r := &queueReport{times[false][runs/2], times[true][runs/2]}
	b.report.Queue = r
	t := table{texts: 1}
	t.add("queue", "ms for the good jobs", "x")
	t.add("without a bad job", formatMilliseconds(r.WithoutBadJob), "1.00")
	t.add("with a bad job", formatMilliseconds(r.WithBadJob), fmt.Sprintf("%.2f", r.WithBadJob.Seconds()/r.WithoutBadJob.Seconds()))
	fmt.Fprintf(b.text, "%d workers do %s jobs. In each run, the bad one became a dead letter after %d attempts.\n\n",
		queueWorkers, formatCount(queueJobs), queueAttempts)
	t.print(b.text)
	return nil
}

// runQueue fills a queue, and returns how long the workers need for its good jobs.
func runQueue(ctx context.Context, c *client.Client, name string, withBad bool) (took time.Duration, err error) {
	jobs := client.NewChan[int](c, name, queueJobs)
	err = jobs.SetRetryPolicy(ctx, client.RetryPolicy{MaxAttempts: queueAttempts, Backoff: time.Millisecond, DeadLetter: name + ".dead"})
	if withBad { // its priority puts each of its attempts ahead of the good jobs
		err = errors.Join(err, jobs.SendPriority(ctx, badJob, 1))
	}
	const good = queueJobs - 1
	err = errors.Join(err, inParallel(good, func(i int) error { return jobs.SendContext(ctx, i+1) }), jobs.CloseContext(ctx))
	if err != nil {
		return 0, err
	}
	var done atomic.Int64
	began := time.Now()
	err = inParallel(queueWorkers, func(int) error {
		return doJobs(ctx, jobs, func() {
			if done.Add(1) == good {
				took = time.Since(began)
			}
		})
	})
	if err == nil && done.Load() != good {
		err = fmt.Errorf("the workers did %d jobs of %d", done.Load(), good)
	}
	if err == nil && withBad {
		err = checkDeadLetter(ctx, c, name)
	}
	return took, err
}

// doJobs does jobs until the channel ends, and calls done after each good one.
func doJobs(ctx context.Context, jobs *client.Chan[int], done func()) error {
	for d, err := range jobs.Deliveries(ctx) {
		switch {
		case err != nil:
		case d.Value == badJob:
			_, err = d.Fail(ctx, errors.New(badJobReason))
		default:
			err = d.Ack(ctx)
			done()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkDeadLetter returns an error unless the bad job is in the dead-letter channel, with its reason.
func checkDeadLetter(ctx context.Context, c *client.Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, sessionTTL)
	defer cancel()
	d, err := client.NewChan[int](c, name+".dead", client.AnyCapacity).RecvAck(ctx)
	if err != nil {
		return err
	}
	want := client.DeadLetter{Channel: name, Attempts: queueAttempts, Reason: badJobReason}
	if d.Value != badJob || d.DeadLetter == nil || *d.DeadLetter != want {
		return fmt.Errorf("the dead letter is job %d with %+v, should be job %d with %+v", d.Value, d.DeadLetter, badJob, want)
	}
	return d.Ack(ctx)
}

// inParallel calls f with 0 to n-1, all at the same time.
func inParallel(n int, f func(int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
