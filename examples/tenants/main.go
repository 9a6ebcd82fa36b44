// Tenants shows how jobs from several tenants can share two GPUs and a token budget.
//
//	go run ./examples/tenants
//
// A process acquires both GPUs and hangs. Tenant "big" then queues eight jobs, and tenant "small"
// queues one. The hung process is killed with SIGKILL. When its lease expires, each tenant gets one
// GPU, even though "small" arrived last.
//
// The code to copy is in job.go.
package main

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

const (
	bigJobs = 8
	ttl     = 4 * time.Second
	takes   = 50 * time.Millisecond
)

func main() {
	os.Exit(demo.Run(demo.Program{
		Name:     "tenants",
		Scenario: scenario,
		Roles: map[string]demo.Role{
			"stuck": tenant(numGPUs, time.Hour), "big": tenant(bigJobs, takes), "small": tenant(1, takes),
		},
		Cleanup: []client.Ref{{Kind: client.KindSemaphore, Name: "gpus"}, {Kind: client.KindLimiter, Name: "tokens"}},
	}))
}

// tenant returns the main function of a process that starts n jobs at once.
func tenant(n int, takes time.Duration) demo.Role {
	return func(ctx context.Context, p demo.Env) error {
		c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(ttl))
		if err != nil {
			return err
		}
		defer c.Close()
		errs := make([]error, n)
		var jobs sync.WaitGroup
		for i := range n {
			jobs.Go(func() {
				errs[i] = runJob(ctx, c, p, func(ctx context.Context, gpu int) (int, error) {
					p.Say("runs a job on GPU %d", gpu)
					return 60 + 10*i, demo.Work(ctx, takes)
				})
			})
		}
		jobs.Wait()
		return errors.Join(errs...)
	}
}

func scenario(ctx context.Context, s *demo.Runner) error {
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	var processes []*demo.Process
	var gpus *client.Description
	for _, t := range []struct {
		name  string
		calls int // that hold or wait once this process has started its jobs
	}{{"stuck", numGPUs}, {"big", numGPUs + bigJobs}, {"small", numGPUs + bigJobs + 1}} {
		p, err := s.Start(ctx, t.name, t.name)
		if err != nil {
			return err
		}
		processes = append(processes, p)
		if gpus, err = awaitCalls(ctx, c, s.Object("gpus"), t.calls); err != nil {
			return err
		}
	}
	var queue []string
	for _, w := range gpus.Waiters {
		queue = append(queue, w.Group)
	}
	s.Say("the queue is %v", queue)
	s.Say("stuck is killed; its lease of %v runs out", ttl)
	if err := processes[0].Kill(); err != nil {
		return err
	}
	return errors.Join(processes[1].Wait(), processes[2].Wait())
}

// awaitCalls describes a semaphore once n calls hold it or wait for it. It polls, because watches do
// not report waits.
func awaitCalls(ctx context.Context, c *client.Client, name string, n int) (*client.Description, error) {
	for {
		d, err := c.Describe(ctx, client.KindSemaphore, name)
		if err != nil && !errors.Is(err, client.ErrNotFound) || err == nil && len(d.Holders)+len(d.Waiters) == n {
			return d, err
		}
		if err := demo.Work(ctx, takes); err != nil {
			return d, err
		}
	}
}
