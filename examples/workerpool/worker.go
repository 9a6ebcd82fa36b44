package main

import (
	"context"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

type job struct{ ID int }

// feed sends n jobs and closes the channel.
func feed(ctx context.Context, c *client.Client, p demo.Env, n int) error {
	jobs := client.NewChan[job](c, p.Object("jobs"), capacity)
	for id := range n {
		if err := jobs.SendContext(ctx, job{id + 1}); err != nil {
			return err
		}
	}
	return jobs.CloseContext(ctx)
}

// work does jobs until there are no more, or until ctx ends because the worker shall stop. It then
// finishes the job that it has begun.
func work(ctx context.Context, c *client.Client, p demo.Env, do func(context.Context, job) error) error {
	done := client.NewMap[int, string](c, p.Object("done"))
	return client.NewChan[job](c, p.Object("jobs"), capacity).Work(ctx, 1, func(ctx context.Context, d *client.Delivery[job]) error {
		p.Say("begins job %d, attempt %d", d.Value.ID, d.Attempt)
		if err := do(ctx, d.Value); err != nil { // this ctx ends if d is lost, and another worker may have the job
			return err
		}
		// If the worker dies here, another one does the job again. The effect of a job must
		// therefore be the same if it is done twice: only the first result is stored.
		_, again, err := done.LoadOrStoreContext(ctx, d.Value.ID, p.Name)
		if err == nil && !again {
			p.Say("did job %d", d.Value.ID)
		}
		return err
	})
}
