// Bulkhead limits concurrent calls to a backend across all processes, and immediately rejects calls
// over the limit.
//
//	go run ./examples/bulkhead
//
// Two frontends share a backend that can handle three calls at a time. Frontend "a" starts three
// calls, so a call from "b" is rejected. The error reports that "a" holds the permits. Frontend "a" is
// then killed with SIGKILL. Its permits are released when its 4 s lease expires.
//
// The code to copy is in bulkhead.go.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

const (
	limit = 3
	ttl   = 4 * time.Second
)

func main() {
	os.Exit(demo.Run(demo.Program{
		Name:     "bulkhead",
		Scenario: scenario,
		Roles:    map[string]demo.Role{"frontend": frontend},
		Cleanup:  []client.Ref{{Kind: client.KindSemaphore, Name: "backend"}},
	}))
}

// frontend makes a call for each of its arguments, all at the same time. An argument is the time that
// the backend needs for that call.
func frontend(ctx context.Context, p demo.Env) error {
	c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(ttl))
	if err != nil {
		return err
	}
	defer c.Close()
	b := newBulkhead(c, p)
	failed := make(chan error, len(p.Args))
	for i, arg := range p.Args {
		takes, err := time.ParseDuration(arg)
		if err != nil {
			return err
		}
		go func() { failed <- call(ctx, b, p, fmt.Sprintf("call %d", i+1), takes) }()
	}
	var errs []error
	for range p.Args {
		errs = append(errs, <-failed)
	}
	return errors.Join(errs...)
}

// call makes a call through the bulkhead and prints the result or the rejection.
func call(ctx context.Context, b *bulkhead, p demo.Env, name string, takes time.Duration) error {
	// Without a deadline, the attempt to get a permit would give the cluster only a second to answer.
	ctx, cancel := context.WithTimeout(ctx, takes+time.Minute)
	defer cancel()
	start := time.Now()
	err := b.do(ctx, func(ctx context.Context) error {
		p.Say("%s is with the backend", name)
		return demo.Work(ctx, takes)
	})
	if busy, ok := errors.AsType[*client.BusyError](err); ok {
		p.Say("%s is refused after %v: %d holders, the first is %v", name, time.Since(start).Round(time.Millisecond), len(busy.Holders), busy.Holders[0])
		return nil
	}
	if err == nil {
		p.Say("%s is answered", name)
	}
	return err
}

func scenario(ctx context.Context, s *demo.Runner) error {
	a, err := s.Start(ctx, "frontend", "a", "1h", "1h", "1h")
	if err != nil {
		return err
	}
	for range limit {
		if _, err := a.Await(ctx, "call"); err != nil {
			return err
		}
	}
	b, err := s.Start(ctx, "frontend", "b", "100ms", "100ms")
	if err != nil {
		return err
	}
	if err := b.Wait(); err != nil {
		return err
	}
	if err := a.Kill(); err != nil {
		return err
	}
	s.Say("a is killed; its lease of %v runs out, and its permits with it", ttl)

	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	start := time.Now()
	h, err := newBulkhead(c, s.Env).permits.AcquireHold(ctx, limit) // waits until all permits are free
	if err != nil {
		return err
	}
	s.Say("all %d permits are back after %v", limit, time.Since(start).Round(100*time.Millisecond))
	if err := h.Unlock(ctx); err != nil {
		return err
	}
	if b, err = s.Start(ctx, "frontend", "b2", "100ms", "100ms"); err != nil {
		return err
	}
	return b.Wait()
}
