package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	batchQueue    = "batch/jobs"
	batchCapacity = 200
	batchSend     = 40 // jobs per bulk send

	// slowBatchJob outlasts the time for which a worker keeps the jobs behind it.
	slowBatchJob = 60 * time.Millisecond
)

// batchWorkload runs Chan.Work on a backlog of short jobs, so that the workers prefetch.
//
//	send     a bulk send of the jobs ID/0, ID/1 and so on; N of them were confirmed
//	work     one call of Work; N is its concurrency; Session is empty if the session may have been lost
//	run      Value is the job; N is the attempt; Token; LastValid; Session identifies the hold; Key is how the
//	         job ends: done, fail, requeue or ack
//	drained  Found if the channel is empty after the run
func batchWorkload() Workload {
	return Workload{
		Name: "batch", Threads: 2, TTL: time.Second,
		About: "Workers prefetch short jobs in batches, and often stop. A few jobs fail, are requeued or are slow. No job may be " +
			"lost, run twice at a time, come again after its acknowledgement, or lose an attempt without having started.",
		Run: func(ctx context.Context, w *Worker) {
			w.repeat(ctx, func(ctx context.Context) {
				ctx, cancel := context.WithTimeout(ctx, 2*w.Pace+w.randomTime(20*w.Pace))
				defer cancel()
				if w.Rand.IntN(3) == 0 {
					w.sendBatch(ctx)
				} else {
					w.workOnBatches(ctx, 1+3*w.Rand.IntN(2))
				}
			})
		},
		Final: drainBatches,
		Check: checkBatches,
	}
}

func (w *Worker) batchQueue() *client.Chan[string] {
	return client.NewChan[string](w.Client, batchQueue, batchCapacity)
}

func batchJob(send history.ID, i int) string { return fmt.Sprint(send, "/", i) }

func (w *Worker) sendBatch(ctx context.Context) {
	_, _ = w.recordCautiously(history.Op{Object: batchQueue, Verb: "send"}, func(o *history.Op) error {
		jobs := make([]string, batchSend)
		for i := range jobs {
			jobs[i] = batchJob(o.ID, i)
		}
		sent, err := w.batchQueue().SendAll(ctx, slices.Values(jobs))
		o.N = int64(sent)
		return err
	})
}

func (w *Worker) workOnBatches(ctx context.Context, concurrency int) {
	_, _ = w.recordInSession(ctx, history.Op{Object: batchQueue, Verb: "work", N: int64(concurrency)}, func(*history.Op) error {
		return w.batchQueue().Work(ctx, concurrency, w.runBatchJob)
	})
}

// runBatchJob decides by the job's token what to do, because several jobs run at once and Worker.Rand has no lock.
func (w *Worker) runBatchJob(ctx context.Context, job *client.Delivery[string]) (result error) {
	o := history.Op{Object: batchQueue, Verb: "run", Value: job.Value, N: int64(job.Attempt), Token: uint64(job.Token()), Key: "done"}
	if holds := client.LineageFrom(ctx); len(holds) > 0 {
		o.Session = string(holds[0])
	}
	choice := o.Token % 53
	if choice < 3 {
		o.Key = []string{"fail", "requeue", "ack"}[choice]
	}
	_, _ = w.recordCautiously(o, func(o *history.Op) error {
		if choice == 20 {
			sleep(ctx, slowBatchJob)
		}
		o.LastValid = timeIfValid(job)
		ctx, cancel := w.releaseContext(ctx)
		defer cancel()
		switch o.Key {
		case "fail":
			result = errors.New("the job has failed")
		case "requeue":
			result = job.Requeue(ctx)
		case "ack":
			result = job.Ack(ctx)
			return result
		}
		return nil
	})
	return result
}

func drainBatches(ctx context.Context, w *Worker) error {
	for ctx.Err() == nil {
		drained, _ := w.record(history.Op{Object: batchQueue, Verb: "drained"}, func(o *history.Op) error {
			o.Found = w.isEmpty(ctx, batchQueue)
			return nil
		})
		if drained.Found {
			return nil
		}
		wait, cancel := context.WithTimeout(ctx, w.TTL)
		w.workOnBatches(wait, 4)
		cancel()
	}
	return fmt.Errorf("drain %s: %w", batchQueue, context.Cause(ctx))
}

// senderOf returns the ID of the operation that sent a job.
func senderOf(job string) history.ID {
	return history.ID(job[:max(strings.LastIndexByte(job, '/'), 0)])
}
