package main

import (
	"context"
	"errors"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

const (
	numGPUs = 2

	// The budget of all processes together, in tokens of a language model.
	tokensPerSecond = 1000
	burst           = 200
	estimate        = 100 // for one job
)

// runJob runs a job of the tenant p.Name when a GPU is free and the budget allows it. The job returns
// how many tokens it has used.
func runJob(ctx context.Context, c *client.Client, p demo.Env, job func(ctx context.Context, gpu int) (int, error)) error {
	hold, err := c.Semaphore(p.Object("gpus"), numGPUs, client.WithGroup(p.Name)).AcquireHold(ctx, 1)
	if err != nil {
		return err
	}
	gpu := hold.Slots()[0]
	return hold.Do(ctx, func(ctx context.Context, _ client.Token) error {
		// The semaphore comes first: the limiter has no groups, so one tenant could fill its queue.
		budget := c.Limiter(p.Object("tokens"), tokensPerSecond, burst)
		if err := budget.WaitN(ctx, estimate); err != nil {
			return err
		}
		used, err := job(ctx, gpu)
		return errors.Join(err, budget.Adjust(ctx, used-estimate))
	})
}
