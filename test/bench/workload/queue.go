package workload

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	indexDigits = 8

	// MinSize is the size of an element that has only its index and JSON's quotes.
	MinSize = indexDigits + 2

	// idlePause lets a worker finish a job and wait for the next one, which takes coordd up to two commits.
	idlePause = 15 * time.Millisecond
)

// A Queue is the work queue of one [Request]. It sends and receives over separate connections, and its methods return
// when the cluster has confirmed their effect.
type Queue interface {
	Put(ctx context.Context, element string) error
	PutAll(ctx context.Context, elements []string) error

	// Close says that all of the request's elements have been sent.
	Close(ctx context.Context) error

	// Work runs all jobs with the request's concurrency, and acknowledges them.
	Work(ctx context.Context, job func(element string)) error

	// Deliveries is like Work, but each job waits until the previous acknowledgement is confirmed.
	Deliveries(ctx context.Context, job func(element string)) error

	// Delete returns the number of elements that were not acknowledged, and deletes them.
	Delete(ctx context.Context) (int, error)
}

// Element returns the string with the given index whose JSON encoding has the given size.
func Element(index, size int) string {
	return fmt.Sprintf("%0*d", indexDigits, index) + strings.Repeat("x", size-MinSize)
}

// A queueRun is the state of one queue workload.
type queueRun struct {
	Request
	queue    Queue
	elements []string       // to send
	runs     []atomic.Int32 // by index; the last one counts invalid elements
	result   Result
}

// A queueWorkload says what a workload does, and whether it needs elements and must see all jobs.
type queueWorkload struct {
	run             func(*queueRun, context.Context) error
	sends, receives bool
}

func queueWorkloads() map[string]*queueWorkload {
	return map[string]*queueWorkload{
		"put":        {(*queueRun).put, true, false},
		"bulk":       {(*queueRun).bulk, true, false},
		"fill":       {closing((*queueRun).bulk), true, false},
		"work":       {(*queueRun).work, false, true},
		"deliveries": {(*queueRun).deliveries, false, true},
		"put+work":   {feeding((*queueRun).put), true, true},
		"bulk+work":  {feeding((*queueRun).bulk), true, true},
		"latency":    {(*queueRun).latency, true, true},
		"delete":     {(*queueRun).delete, false, false},
	}
}

func newQueueRun(queue Queue, r Request) *queueRun {
	return &queueRun{Request: r, queue: queue, runs: make([]atomic.Int32, r.Count+1)}
}

func (q *queueRun) measure(ctx context.Context, w *queueWorkload) (Result, error) {
	for i := 0; w.sends && i < q.Count; i++ {
		q.elements = append(q.elements, Element(i, q.Size))
	}
	began := time.Now()
	if err := w.run(q, ctx); err != nil {
		return Result{}, err
	}
	q.result.Elapsed = time.Since(began)
	if n := q.runs[q.Count].Load(); n > 0 {
		return Result{}, fmt.Errorf("%d jobs were never sent", n)
	}
	for i := 0; w.receives && i < q.Count; i++ {
		if n := q.runs[i].Load(); n != 1 {
			return Result{}, fmt.Errorf("job %d of %d ran %d times", i, q.Count, n)
		}
	}
	return q.result, nil
}

// job records that an element arrived, and uses the request's CPU time.
func (q *queueRun) job(element string) {
	index := q.Count
	if len(element) == q.Size-2 {
		if i, err := strconv.Atoi(element[:indexDigits]); err == nil && i >= 0 {
			index = min(i, q.Count)
		}
	}
	q.runs[index].Add(1)
	if q.Job > 0 {
		for end := time.Now().Add(q.Job); time.Now().Before(end); {
		}
	}
}

func (q *queueRun) put(ctx context.Context) error {
	return Repeat(ctx, q.Callers, q.Count, func(_, i int) error { return q.queue.Put(ctx, q.elements[i]) })
}

func (q *queueRun) bulk(ctx context.Context) error       { return q.queue.PutAll(ctx, q.elements) }
func (q *queueRun) work(ctx context.Context) error       { return q.queue.Work(ctx, q.job) }
func (q *queueRun) deliveries(ctx context.Context) error { return q.queue.Deliveries(ctx, q.job) }

func (q *queueRun) delete(ctx context.Context) (err error) {
	q.result.Length, err = q.queue.Delete(ctx)
	return err
}

// closing returns a workload that sends, and then closes the queue.
func closing(send func(*queueRun, context.Context) error) func(*queueRun, context.Context) error {
	return func(q *queueRun, ctx context.Context) error {
		if err := send(q, ctx); err != nil {
			return err
		}
		return q.queue.Close(ctx)
	}
}

// feeding returns a workload that sends while a worker runs.
func feeding(send func(*queueRun, context.Context) error) func(*queueRun, context.Context) error {
	return func(q *queueRun, ctx context.Context) error {
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return closing(send)(q, ctx) })
		g.Go(func() error { return q.work(ctx) })
		return g.Wait()
	}
}

func (q *queueRun) latency(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	starts := make(chan time.Time, q.Count)
	g.Go(func() error {
		return q.queue.Work(ctx, func(element string) { starts <- time.Now(); q.job(element) })
	})
	g.Go(func() error {
		for _, element := range q.elements {
			time.Sleep(idlePause)
			sent := time.Now()
			if err := q.queue.Put(ctx, element); err != nil {
				return err
			}
			select {
			case started := <-starts:
				q.result.Latencies = append(q.result.Latencies, started.Sub(sent))
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return q.queue.Close(ctx)
	})
	return g.Wait()
}
