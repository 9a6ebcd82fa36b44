// Pipeline runs three stages in separate processes, connected by bounded channels.
//
//	go run ./examples/pipeline
//
// The first stage generates numbers, the second squares them, and the third slowly sums them. As the
// channels fill up, backpressure keeps the first stage at most five numbers ahead of the third. When
// the first stage finishes, it closes its output channel. The second stage drains that channel and
// closes its own output, which lets the third stage exit.
//
// The code to copy is in stages.go.
package main

import (
	"context"
	"errors"
	"os"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

const (
	count    = 12
	capacity = 2 // of each channel
	takes    = 200 * time.Millisecond
)

func main() {
	os.Exit(demo.Run(demo.Program{
		Name:     "pipeline",
		Scenario: scenario,
		Roles: map[string]demo.Role{
			"generate": process(func(ctx context.Context, c *client.Client, p demo.Env) error { return generate(ctx, c, p, count) }),
			"square":   process(square),
			"add":      process(addSlowly),
		},
		Cleanup: []client.Ref{
			{Kind: client.KindChan, Name: "numbers"},
			{Kind: client.KindChan, Name: "squares"},
		},
	}))
}

// process returns a role that runs a stage of the pipeline.
func process(run func(context.Context, *client.Client, demo.Env) error) demo.Role {
	return func(ctx context.Context, p demo.Env) error {
		c, err := client.Dial(ctx, "", client.WithName(p.Name))
		if err != nil {
			return err
		}
		defer c.Close()
		return run(ctx, c, p)
	}
}

func addSlowly(ctx context.Context, c *client.Client, p demo.Env) error {
	total, err := add(ctx, c, p, func(ctx context.Context, e element) error {
		p.Say("got %d", e.Value)
		return demo.Work(ctx, takes)
	})
	if err == nil {
		p.Say("the sum is %d", total)
	}
	return err
}

func scenario(ctx context.Context, s *demo.Runner) error {
	var all []*demo.Process
	for _, name := range []string{"add", "square", "generate"} {
		p, err := s.Start(ctx, name, name)
		if err != nil {
			return err
		}
		all = append(all, p)
	}
	var errs []error
	for _, p := range all {
		errs = append(errs, p.Wait())
	}
	return errors.Join(errs...)
}
