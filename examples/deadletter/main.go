// Deadletter shows how a work queue survives a poison job, which crashes every worker that processes
// it.
//
//	go run ./examples/deadletter
//
// Two workers are killed with SIGKILL while processing job 1. The cluster counts each crash as an
// attempt and moves the job to the dead-letter channel. Meanwhile, a third worker processes the
// remaining jobs. One of those jobs fails once and is retried with backoff. Finally, the example
// returns job 1 to the queue, as you would after fixing the bug.
//
// The code to copy is in queue.go.
package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

const (
	numJobs = 5
	ttl     = 3 * time.Second
)

func main() {
	os.Exit(demo.Run(demo.Program{
		Name:     "deadletter",
		Scenario: scenario,
		Roles:    map[string]demo.Role{"worker": workerRole},
		Cleanup:  []client.Ref{{Kind: client.KindChan, Name: "jobs"}, {Kind: client.KindChan, Name: "jobs.dead"}},
	}))
}

// workerRole is the main function of a worker. With the argument "hang", it never finishes a job.
func workerRole(ctx context.Context, p demo.Env) error {
	quiet := client.WithLogger(slog.New(slog.DiscardHandler)) // the example reports failed jobs itself
	c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(ttl), quiet)
	if err != nil {
		return err
	}
	defer c.Close()
	jobs, err := openQueue(ctx, c, p)
	if err != nil {
		return err
	}
	return work(ctx, jobs, p, func(ctx context.Context, d *client.Delivery[int]) error {
		switch {
		case slices.Contains(p.Args, "hang"):
			return demo.Work(ctx, time.Hour)
		case d.Value == 3 && d.Attempt == 1:
			return errors.New("the mail server is busy")
		}
		return nil
	})
}

func scenario(ctx context.Context, s *demo.Runner) error {
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	jobs, err := openQueue(ctx, c, s.Env)
	if err != nil {
		return err
	}
	if err := errors.Join(jobs.SendContext(ctx, 1), crash(ctx, s, "w1"), crash(ctx, s, "w2")); err != nil {
		return err
	}
	w, err := s.Start(ctx, "worker", "w3")
	if err != nil {
		return err
	}
	for id := 2; id <= numJobs; id++ {
		if err := jobs.SendContext(ctx, id); err != nil {
			return err
		}
	}
	if err := showDeadLetter(ctx, c, s.Env); err != nil {
		return err
	}
	n, err := jobs.Redrive(ctx, 0)
	if err != nil {
		return err
	}
	s.Say("%d job was sent back", n)
	if err := jobs.CloseContext(ctx); err != nil {
		return err
	}
	return w.Wait()
}

// crash starts a worker, and kills it when it has begun job 1.
func crash(ctx context.Context, s *demo.Runner, name string) error {
	w, err := s.Start(ctx, "worker", name, "hang")
	if err != nil {
		return err
	}
	if _, err := w.Await(ctx, "begins job 1,"); err != nil {
		return err
	}
	s.Say("%s is killed; its lease of %v runs out", name, ttl)
	return w.Kill()
}
