// Budget propagates a caller's deadline through three processes. If a request cannot finish in time,
// it is rejected early.
//
//	go run ./examples/budget
//
// A user calls the shop service, which calls the price service, which calls the tax service. Each
// service does 150 ms of work and waits up to 100 ms for the next service to accept the request. With
// a 2 s budget, the request succeeds. With 700 ms, the tax service rejects it because too little time
// is left. With 300 ms, the shop service rejects it. No service keeps working after the user has
// stopped waiting.
//
// The code to copy is in step.go.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

const takes = 150 * time.Millisecond

// chain returns the steps in order. Each one asks the next.
func chain() []step {
	return []step{{"shop", "price", takes}, {"price", "tax", takes}, {"tax", "", takes}}
}

func main() {
	os.Exit(demo.Run(demo.Program{Name: "budget", Scenario: scenario, Roles: map[string]demo.Role{"step": process}}))
}

func process(ctx context.Context, p demo.Env) error {
	c, err := client.Dial(ctx, "", client.WithName(p.Name))
	if err != nil {
		return err
	}
	defer c.Close()
	for _, s := range chain() {
		if s.name == p.Name {
			p.Say("serves")
			return s.serve(ctx, c, p, demo.Work)
		}
	}
	return fmt.Errorf("no step is named %s", p.Name)
}

func scenario(ctx context.Context, s *demo.Runner) error {
	for _, step := range chain() {
		p, err := s.Start(ctx, "step", step.name)
		if err != nil {
			return err
		}
		if _, err := p.Await(ctx, "serves"); err != nil {
			return err
		}
	}
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, budget := range []time.Duration{2 * time.Second, 700 * time.Millisecond, 300 * time.Millisecond} {
		s.Say("the user has %v", budget)
		start := time.Now()
		err := func() error {
			ctx, cancel := context.WithTimeout(ctx, budget)
			defer cancel()
			return ask(ctx, c, s.Env, "shop")
		}()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err == nil {
			s.Say("the answer is there after %v", time.Since(start).Round(10*time.Millisecond))
		} else {
			s.Say("after %v: %v", time.Since(start).Round(10*time.Millisecond), err)
		}
	}
	return nil
}
