package main

import (
	"context"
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
func work(ctx context.Context, jobs *client.Chan[int], p demo.Env, do func(context.Context, *client.Delivery[int]) error) error {
	return jobs.Work(ctx, 1, func(ctx context.Context, d *client.Delivery[int]) error {
		p.Say("begins job %d, attempt %d", d.Value, d.Attempt)
		if err := do(ctx, d); err != nil {
			p.Say("job %d failed: %v", d.Value, err)
			return err
		}
		p.Say("did job %d", d.Value)
		return nil
	})
}

// showDeadLetter waits for a dead letter, prints it, and leaves it in its channel.
func showDeadLetter(ctx context.Context, c *client.Client, p demo.Env) error {
	d, err := client.NewChan[int](c, p.Object("jobs.dead"), client.AnyCapacity).RecvAck(ctx)
	if err != nil {
		return err
	}
	p.Say("job %d is dead after %d attempts: %s", d.Value, d.DeadLetter.Attempts, d.DeadLetter.Reason)
	return d.Requeue(ctx)
}
