package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"coordd.dev/client"
)

const (
	workConcurrency = 1_000
	workJobs        = 50_000    // of one run; they fit into the channel
	longRunJobs     = 1_000_000 // of the run that measures memory
	heapSamples     = 10
)

// A workerReport compares Chan.Work with loops over Chan.Deliveries.
type workerReport struct {
	Work  float64  `json:"work"`  // jobs a second
	Loops float64  `json:"loops"` // of as many loops
	Heap  []uint64 `json:"heap"`  // live bytes of this process, at even steps through the long run
}

// measureWorker measures the speed of Chan.Work, and whether its memory grows.
func (b *bench) measureWorker(ctx context.Context) (err error) {
	d, stop, err := b.startNodes(ctx, "worker")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	c, err := client.Dial(ctx, d.Target())
	if err != nil {
		return err
	}
	defer c.Close()
	rates := map[bool][]float64{}
	for i := range b.rounds {
		b.progress("Work beside loops, round %d of %d", i+1, b.rounds)
		for _, loops := range []bool{i%2 == 0, i%2 != 0} {
			rate, err := rateOfJobs(ctx, client.NewChan[int](c, fmt.Sprint("jobs/", i, "/", loops), workJobs), loops)
			if err != nil {
				return err
			}
			rates[loops] = append(rates[loops], rate)
		}
	}
	slices.Sort(rates[false])
	slices.Sort(rates[true])
	r := &workerReport{Work: rates[false][b.rounds/2], Loops: rates[true][b.rounds/2]}
	b.report.Worker = r
	b.progress("Work on %d jobs", longRunJobs)
	if r.Heap, err = heapOfWorker(ctx, client.NewChan[int](c, "jobs/long", workJobs)); err != nil {
		return err
	}
	t := table{texts: 1}
	t.add(formatCount(workConcurrency)+" jobs at a time", "jobs/s", "x")
	t.add("loops over Deliveries", formatCount(r.Loops), "1.00")
	t.add("Work", formatCount(r.Work), fmt.Sprintf("%.2f", r.Work/r.Loops))
	t.print(b.text)
	fmt.Fprintf(b.text, "Live heap of worker and senders in each tenth of %s jobs, in MiB:", formatCount(longRunJobs))
	for _, bytes := range r.Heap {
		fmt.Fprintf(b.text, " %.1f", float64(bytes)/(1<<20))
	}
	fmt.Fprint(b.text, "\n\n")
	return nil
}

// fill sends n jobs, and closes the channel.
func fill(ctx context.Context, jobs *client.Chan[int], n int) error {
	err := inParallel(workConcurrency, func(int) (err error) {
		for i := 0; i < n/workConcurrency && err == nil; i++ {
			err = jobs.SendContext(ctx, badJob+1)
		}
		return err
	})
	return errors.Join(err, jobs.CloseContext(ctx))
}

// rateOfJobs fills a channel, and returns how many of its jobs Work does in a second, or as many loops.
func rateOfJobs(ctx context.Context, jobs *client.Chan[int], loops bool) (float64, error) {
	err := fill(ctx, jobs, workJobs)
	if err != nil {
		return 0, err
	}
	var done atomic.Int64
	began := time.Now()
	if loops {
		err = inParallel(workConcurrency, func(int) error { return doJobs(ctx, jobs, func() { done.Add(1) }) })
	} else {
		err = jobs.Work(ctx, workConcurrency, func(context.Context, *client.Delivery[int]) error { done.Add(1); return nil })
	}
	if err == nil && done.Load() != workJobs {
		err = fmt.Errorf("%d jobs of %d were done", done.Load(), workJobs)
	}
	return workJobs / time.Since(began).Seconds(), err
}

// heapOfWorker returns the live heap in the middle of each tenth of a long run.
func heapOfWorker(ctx context.Context, jobs *client.Chan[int]) ([]uint64, error) {
	const step = longRunJobs / heapSamples
	var done atomic.Int64
	heap, filled := make([]uint64, heapSamples), make(chan error, 1)
	go func() { filled <- fill(ctx, jobs, longRunJobs) }()
	err := jobs.Work(ctx, workConcurrency, func(context.Context, *client.Delivery[int]) error {
		if n := done.Add(1); n%step == step/2 && n < longRunJobs {
			var stats runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&stats)
			heap[n/step] = stats.HeapAlloc
		}
		return nil
	})
	if err == nil && done.Load() != longRunJobs {
		err = fmt.Errorf("%d jobs of %d were done", done.Load(), longRunJobs)
	}
	if err != nil {
		return nil, err
	}
	return heap, <-filled
}
