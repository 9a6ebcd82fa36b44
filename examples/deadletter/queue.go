package main

import (
	"context"
	"errors"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

// openQueue returns the channel of the jobs, and stores its policy. Each process may do this.
func openQueue(ctx context.Context, c *client.Client, p demo.Env) (*client.Chan[int], error) {
	jobs := client.NewChan[int](c, p.Object("jobs"), 100)
	return jobs, jobs.SetRetryPolicy(ctx, client.RetryPolicy{
		MaxAttempts: 2, Backoff: 100 * time.Millisecond, DeadLetter: p.Object("jobs.dead"),
	})
}

// work does jobs until the channel is closed and none of them can come back.
func work(ctx context.Context, jobs *client.Chan[int], p demo.Env, do func(*client.Delivery[int]) error) error {
	for d, err := range jobs.Deliveries(ctx) {
		if err != nil {
			return err
		}
		p.Say("begins job %d, attempt %d", d.Value, d.Attempt)
		if reason := do(d); reason != nil {
			p.Say("job %d failed: %v", d.Value, reason)
			_, err = d.Fail(ctx, reason)
		} else if err = d.Ack(ctx); err == nil {
			p.Say("did job %d", d.Value)
		}
		if err != nil && !errors.Is(err, client.ErrLost) { // the cluster retries a lost job by itself
			return err
		}
	}
	return nil
}

// showDeadLetter waits for a dead letter, prints it, and leaves it in its channel.
func showDeadLetter(ctx context.Context, c *client.Client, p demo.Env) error {
	d, err := client.NewChan[int](c, p.Object("jobs.dead"), client.AnyCapacity).RecvAck(ctx)
	if err != nil {
		return err
	}
	p.Say("job %d is dead after %d attempts: %s", d.Value, d.DeadLetter.Attempts, d.DeadLetter.Reason)
	return d.Nack(ctx)
}
