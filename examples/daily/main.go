// Daily writes a daily report on one of three hosts, and recovers when the first host crashes partway
// through.
//
//	go run ./examples/daily
//
// Host h1 starts the report and is killed with SIGKILL. When its lease expires, a second host starts
// over with a higher fencing token. The third host sees that the report has already been written.
//
// The code to copy is writeReport. The shell equivalents are coordctl once and coordctl cron.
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
	day = "2027-01-31" // a scheduler would pass the day for which it fires
	ttl = 4 * time.Second
)

func main() {
	os.Exit(demo.Run(demo.Program{
		Name:     "daily",
		Scenario: scenario,
		Roles:    map[string]demo.Role{"slow": host(time.Hour), "fast": host(50 * time.Millisecond)},
		Cleanup:  []client.Ref{{Kind: client.KindOnce, Name: "report/" + day}},
	}))
}

// writeReport returns when this or another host has written the report of the day. The cluster
// remembers that for two days, which is longer than any host can be late.
func writeReport(ctx context.Context, c *client.Client, p demo.Env, takes time.Duration) error {
	once := c.Once(p.Object("report/"+day), client.WithKeep(48*time.Hour))
	return once.DoContext(ctx, func(ctx context.Context, token client.Token) error {
		p.Say("begins the report with token %d", token)
		return demo.Work(ctx, takes)
	})
}

// host returns the main function of a host that needs this time for the report.
func host(takes time.Duration) demo.Role {
	return func(ctx context.Context, p demo.Env) error {
		c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(ttl))
		if err != nil {
			return err
		}
		defer c.Close()
		if err := writeReport(ctx, c, p, takes); err != nil {
			return err
		}
		p.Say("knows that the report is written")
		return nil
	}
}

func scenario(ctx context.Context, s *demo.Runner) error {
	h1, err := s.Start(ctx, "slow", "h1")
	if err != nil {
		return err
	}
	if _, err := h1.Await(ctx, "begins"); err != nil {
		return err
	}
	h2, err2 := s.Start(ctx, "fast", "h2")
	h3, err3 := s.Start(ctx, "fast", "h3")
	if err := errors.Join(err2, err3, h1.Kill()); err != nil {
		return err
	}
	s.Say("h1 is killed; its lease of %v runs out", ttl)
	return errors.Join(h2.Wait(), h3.Wait())
}
