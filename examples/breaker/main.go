// Breaker demonstrates a circuit breaker shared by several processes. When it opens in one process,
// they all stop calling the backend, and only one of them probes for recovery.
//
//	go run ./examples/breaker
//
// Three frontends call a backend, with frontend "a" sending the most traffic. When the backend goes
// down, "a" opens its breaker after three failures. Frontends "b" and "c" have not reached that
// threshold, but they open their breakers as soon as they are notified. After one second, a single
// frontend sends a probe. If the backend has recovered, all three breakers close.
//
// The code to copy is in breaker.go.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

const (
	failures = 3           // consecutive failures that open the breaker
	delay    = time.Second // before a test call
	ttl      = 4 * time.Second
)

var errIll = errors.New("the backend is ill")

func main() {
	os.Exit(demo.Run(demo.Program{
		Name:     "breaker",
		Scenario: scenario,
		Roles:    map[string]demo.Role{"frontend": frontend},
		Cleanup: []client.Ref{
			{Kind: client.KindMap, Name: "breakers"},
			{Kind: client.KindMap, Name: "health"},
		},
	}))
}

// frontend calls the backend at intervals, and prints the result when it changes.
func frontend(ctx context.Context, p demo.Env) error {
	if len(p.Args) != 1 {
		return errors.New("how often?")
	}
	every, err := time.ParseDuration(p.Args[0])
	if err != nil {
		return err
	}
	c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(ttl))
	if err != nil {
		return err
	}
	defer c.Close()
	b, stop := newBreaker(c, p)
	defer stop()
	p.Say("calls every %v", every)
	tick := time.NewTicker(every)
	defer tick.Stop()
	before := ""
	for {
		answer := "is answered"
		if err := b.do(ctx, func(ctx context.Context) error { return backend(ctx, c, p) }); err != nil {
			answer = "gets: " + err.Error()
		}
		if answer != before && ctx.Err() == nil {
			p.Say("%s", answer)
			before = answer
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// backend stands for a service on the network. It fails while an entry of a map says so, which the
// main process stores.
func backend(ctx context.Context, c *client.Client, p demo.Env) error {
	ill, _, err := client.NewMap[string, bool](c, p.Object("health")).LoadContext(ctx, "ill")
	if err == nil && ill {
		err = errIll
	}
	return err
}

func scenario(ctx context.Context, s *demo.Runner) error {
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	health := client.NewMap[string, bool](c, s.Object("health"))
	var all []*demo.Process
	for _, who := range [][2]string{{"a", "50ms"}, {"b", "400ms"}, {"c", "400ms"}} {
		p, err := s.Start(ctx, "frontend", who[0], who[1])
		if err != nil {
			return err
		}
		all = append(all, p)
	}
	await := func(says string) error {
		for _, p := range all {
			if _, err := p.Await(ctx, says); err != nil {
				return err
			}
		}
		return nil
	}
	if err := await("is answered"); err != nil {
		return err
	}
	s.Say("the backend becomes ill")
	if err := health.StoreContext(ctx, "ill", true); err != nil {
		return err
	}
	if err := await(fmt.Sprintf("gets: %v", circuitbreaker.ErrOpen)); err != nil {
		return err
	}
	s.Say("the backend is well again")
	if err := health.StoreContext(ctx, "ill", false); err != nil {
		return err
	}
	return await("is answered")
}
