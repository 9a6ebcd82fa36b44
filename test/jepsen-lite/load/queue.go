package load

import (
	"context"
	"errors"
	"fmt"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	queueCapacity = 8
	deadCapacity  = 1 // so that dead letters often wait aside
	queueAttempts = 3
	queueBackoff  = 100 * time.Millisecond

	// redrivenQueue gets its dead letters back. The history does not show which, so only plainQueue can be
	// checked for the order of attempts.
	redrivenQueue = "queue/redriven"
	plainQueue    = "queue/plain"
)

// queueWorkload uses channels with a retry policy. The Object is the queue, also for its dead letters.
//
//	policy        no other fields
//	send          N is the delay in nanoseconds; the job is the ID of the operation
//	recvack       Value is the job; N is the attempt; Token; Overdue. A dead letter has one of Entries,
//	              with its channel as Key, its reason as Value, and its attempts as N
//	ack, nack     Parent is the recvack; LastValid
//	fail, reject  the same; the reason is the ID of the operation; Found if the job is dead now
//	redrive       N is the number of jobs that moved
//	drained       Found if both channels are empty after the run
func queueWorkload() Workload {
	return Workload{
		Name: "queue", Threads: 2, TTL: time.Second,
		About: "Workers send jobs, some with a delay, let many attempts fail, and receive or redrive the dead letters. No job may " +
			"be lost, come early, or come again after its acknowledgement. After its last attempt it must be a dead letter with the reason.",
		Run: func(ctx context.Context, w *Worker) {
			queues := []*queueUser{newQueueUser(w, plainQueue), newQueueUser(w, redrivenQueue)}
			w.repeat(ctx, func(ctx context.Context) { queues[w.Rand.IntN(len(queues))].step(ctx) })
		},
		Final: func(ctx context.Context, w *Worker) error {
			return errors.Join(newQueueUser(w, plainQueue).drain(ctx), newQueueUser(w, redrivenQueue).drain(ctx))
		},
		Check: checkQueues,
	}
}

// A queueUser has a worker's handles of a queue and of its dead-letter channel.
type queueUser struct {
	w          *Worker
	name       string
	jobs, dead *client.Chan[string]
	hasPolicy  bool
}

func deadLettersOf(queue string) string { return queue + ".dead" }

func newQueueUser(w *Worker, name string) *queueUser {
	return &queueUser{
		w: w, name: name,
		jobs: client.NewChan[string](w.Client, name, queueCapacity),
		dead: client.NewChan[string](w.Client, deadLettersOf(name), deadCapacity),
	}
}

func (u *queueUser) record(o history.Op, call func(o *history.Op) error) *history.Op {
	o.Object = u.name
	done, _ := u.w.record(o, call)
	return done
}

func (u *queueUser) step(ctx context.Context) {
	w := u.w
	wait, cancel := context.WithTimeout(ctx, 2*w.Pace+w.randomTime(10*w.Pace))
	defer cancel()
	switch n := w.Rand.IntN(30); {
	case !u.hasPolicy:
		u.hasPolicy = u.record(history.Op{Verb: "policy"}, func(*history.Op) error { return u.setPolicy(ctx) }).Outcome == history.OK
	case n < 5:
		u.record(history.Op{Verb: "send"}, func(o *history.Op) error { return u.jobs.SendContext(wait, string(o.ID)) })
	case n < 10:
		delay := w.randomTime(4 * queueBackoff)
		u.record(history.Op{Verb: "send", N: int64(delay)}, func(o *history.Op) error { return u.jobs.SendAfter(wait, string(o.ID), delay) })
	case n < 12 && u.name == redrivenQueue:
		u.record(history.Op{Verb: "redrive"}, func(o *history.Op) error {
			moved, err := u.jobs.Redrive(wait, 1)
			o.N = int64(moved)
			return err
		})
	default:
		if d, received := u.receive(wait, w.Rand.IntN(3) == 0); d != nil {
			verbs := []string{"ack", "ack", "ack", "ack", "nack", "fail", "fail", "fail", "fail", "reject"}
			if d.DeadLetter != nil {
				verbs = []string{"ack", "ack", "ack", "nack"}
			}
			u.settle(ctx, verbs[w.Rand.IntN(len(verbs))], d, received)
		}
	}
}

// setPolicy first gives the dead-letter channel a policy of its own, which creates it with its small capacity.
func (u *queueUser) setPolicy(ctx context.Context) error {
	if err := u.dead.SetRetryPolicy(ctx, client.RetryPolicy{Backoff: time.Millisecond, MaxBackoff: time.Millisecond}); err != nil {
		return err
	}
	return u.jobs.SetRetryPolicy(ctx, client.RetryPolicy{MaxAttempts: queueAttempts, Backoff: queueBackoff, DeadLetter: deadLettersOf(u.name)})
}

// receive receives a job, or with orDead a job or a dead letter. The delivery is nil if the call failed.
func (u *queueUser) receive(ctx context.Context, orDead bool) (d *client.Delivery[string], received *history.Op) {
	job, dead := u.jobs.OnRecvAck(), u.dead.OnRecvAck()
	cases := []client.Case{job}
	if orDead {
		cases = append(cases, dead)
	}
	received = u.record(history.Op{Verb: "recvack"}, func(o *history.Op) error {
		chosen, err := client.Select(ctx, cases...)
		if err != nil {
			return err
		}
		if d = job.Delivery; chosen == dead {
			d, o.Entries = dead.Delivery, make([]history.Pair, 1) // an empty entry is a violation
		}
		if l := d.DeadLetter; l != nil {
			o.Entries = []history.Pair{{Key: l.Channel, Value: l.Reason, N: int64(l.Attempts)}}
		}
		u.w.describeDelivery(o, d)
		return nil
	})
	return d, received
}

// settle keeps a delivery for a while, and ends it as the verb says.
func (u *queueUser) settle(ctx context.Context, verb string, d *client.Delivery[string], received *history.Op) {
	lastValid := keep(ctx, d, u.w.randomTime(2*u.w.Pace))
	ctx, cancel := u.w.releaseContext(ctx)
	defer cancel()
	u.record(history.Op{Verb: verb, Parent: received.ID, LastValid: lastValid}, func(o *history.Op) (err error) {
		switch reason := errors.New(string(o.ID)); verb {
		case "ack":
			err = d.Ack(ctx)
		case "nack":
			err = d.Nack(ctx)
		case "fail":
			o.Found, err = d.Fail(ctx, reason)
		case "reject":
			err = d.Reject(ctx, reason)
			o.Found = err == nil
		}
		return err
	})
}

// drain acknowledges all jobs and dead letters, also those that are delayed or wait aside.
func (u *queueUser) drain(ctx context.Context) error {
	for ctx.Err() == nil {
		drained := u.record(history.Op{Verb: "drained"}, func(o *history.Op) error {
			o.Found = u.w.isEmpty(ctx, u.name) && u.w.isEmpty(ctx, deadLettersOf(u.name)) // in the order in which jobs move
			return nil
		})
		if drained.Found {
			return nil
		}
		wait, cancel := context.WithTimeout(ctx, u.w.TTL)
		if d, received := u.receive(wait, true); d != nil {
			u.settle(ctx, "ack", d, received)
		}
		cancel()
	}
	return fmt.Errorf("drain %s: %w", u.name, context.Cause(ctx))
}

// isEmpty returns false if the cluster does not answer.
func (w *Worker) isEmpty(ctx context.Context, channel string) bool {
	d, err := w.Client.Describe(ctx, client.KindChan, channel)
	return errors.Is(err, client.ErrNotFound) || err == nil && d.Held == 0
}
