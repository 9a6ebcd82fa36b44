// Sagaevents processes an order with three services that react to each other's events, without a
// coordinator.
//
//	go run ./examples/sagaevents
//
// The order service accepts an order, the payment service charges for it, and the stock service takes
// the goods from inventory. If the stock service rejects the order, the payment is refunded and the
// order is cancelled. If a service is killed, another instance takes over: it receives the
// unacknowledged events and checks which steps have already been completed.
//
// This approach takes less code than an orchestrator (see examples/sagaorchestrated), but you must
// query every service to determine an order's state. Use it for short workflows that rarely change.
//
// The code to copy is in service.go and rules.go.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

// lease is short, so that the example does not wait long after a process was killed.
const lease = 4 * time.Second

func main() { os.Exit(demo.Run(play())) }

func play() demo.Program {
	p := demo.Program{Name: "sagaevents", Scenario: scenario, Roles: map[string]demo.Role{"customer": customer}}
	for name := range services() {
		p.Roles[name] = func(ctx context.Context, p demo.Env) error { return serve(ctx, p, name) }
		p.Cleanup = append(p.Cleanup, client.Ref{Kind: client.KindMap, Name: name + "/done"})
	}
	return p
}

func serve(ctx context.Context, p demo.Env, name string) error {
	c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(lease))
	if err != nil {
		return err
	}
	defer c.Close()
	return newService(c, p, name).run(ctx)
}

// customer places the order in its argument and prints how it ended.
func customer(ctx context.Context, p demo.Env) error {
	c, err := client.Dial(ctx, "", client.WithName(p.Name))
	if err != nil {
		return err
	}
	defer c.Close()
	var count int
	if _, err := fmt.Sscanf(strings.Join(p.Args, " "), "%d lamps", &count); err != nil {
		return fmt.Errorf("read the order: %w", err)
	}
	p.Say("orders %d lamps", count)
	end, err := place(ctx, c, p, count)
	if err != nil {
		return err
	}
	p.Say("it is %s", end)
	return nil
}

// place sends an order and waits until the order service has completed or cancelled it.
func place(ctx context.Context, c *client.Client, p demo.Env, count int) (event, error) {
	of := newService(c, p, "order")
	if err := of.events.SendContext(ctx, event{Order: p.Name, What: placed, Count: count}); err != nil {
		return event{}, fmt.Errorf("place order: %w", err)
	}
	for {
		for e, err := range of.done.Watch(ctx, 0) {
			switch {
			case errors.Is(err, client.ErrSkipped): // restart the watch from the current state
			case err != nil:
				return event{}, fmt.Errorf("await the end of the order: %w", err)
			case e.Value.Order == p.Name && (e.Value.What == completed || e.Value.What == cancelled):
				return e.Value, nil
			}
		}
	}
}

// scenario places three orders, and kills the payment service while it processes the third.
func scenario(ctx context.Context, s *demo.Runner) error {
	started := map[string]*demo.Process{}
	for name := range services() {
		p, err := s.Start(ctx, name, name)
		if err != nil {
			return err
		}
		started[name] = p
	}
	for _, o := range [][2]string{{"ann", "2 lamps"}, {"bob", "9 lamps"}} {
		p, err := s.Start(ctx, "customer", o[0], o[1])
		if err != nil {
			return err
		}
		if err := p.Wait(); err != nil {
			return err
		}
	}
	eve, err := s.Start(ctx, "customer", "eve", "8 lamps")
	if err != nil {
		return err
	}
	if _, err := started["payment"].Await(ctx, "eve: charged"); err != nil {
		return err
	}
	s.Say("payment is killed, and payment-2 started")
	if err := started["payment"].Kill(); err != nil {
		return err
	}
	if _, err := s.Start(ctx, "payment", "payment-2"); err != nil {
		return err
	}
	return eve.Wait()
}
