// Workerpool distributes jobs from one channel to several processes, one of which crashes.
//
//	go run ./examples/workerpool
//
// Three workers receive jobs and acknowledge each on completion. Worker w1 gets stuck on the first
// job and is killed with SIGKILL. When its 4 s lease expires, the job returns to the front of the
// channel and another worker processes it. The channel is closed after the last job is sent, and the
// workers exit once all jobs have been acknowledged.
//
// The code to copy is in worker.go.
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
	jobs     = 12
	capacity = 4 // unacknowledged jobs, after which feed waits
	ttl      = 4 * time.Second
	takes    = 300 * time.Millisecond
)

func main() {
	os.Exit(demo.Run(demo.Program{
		Name:     "workerpool",
		Scenario: scenario,
		Roles:    map[string]demo.Role{"worker": workerRole},
		Cleanup: []client.Ref{
			{Kind: client.KindChan, Name: "jobs"},
			{Kind: client.KindMap, Name: "done"},
		},
	}))
}

// workerRole is the main function of a worker. Its argument is the time that it needs for a job.
func workerRole(ctx context.Context, p demo.Env) error {
	if len(p.Args) != 1 {
		return errors.New("how slow?")
	}
	slow, err := time.ParseDuration(p.Args[0])
	if err != nil {
		return err
	}
	c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(ttl))
	if err != nil {
		return err
	}
	defer c.Close()
	p.Say("looks for work")
	return work(ctx, c, p, func(ctx context.Context, _ job) error {
		return demo.Work(ctx, slow)
	})
}

func scenario(ctx context.Context, s *demo.Runner) error {
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	fed := make(chan error, 1)
	go func() { fed <- feed(ctx, c, s.Env, jobs) }()
	var workers []*demo.Process
	for _, who := range [][3]string{{"w1", "1h", "begins job 1,"}, {"w2", takes.String(), "looks"}, {"w3", takes.String(), "looks"}} {
		w, err := s.Start(ctx, "worker", who[0], who[1])
		if err != nil {
			return err
		}
		if _, err := w.Await(ctx, who[2]); err != nil {
			return err
		}
		workers = append(workers, w)
	}
	if err := workers[0].Kill(); err != nil {
		return err
	}
	s.Say("w1 is killed in the middle of its job; its lease of %v runs out", ttl)
	if err := errors.Join(<-fed, workers[1].Wait(), workers[2].Wait()); err != nil {
		return err
	}
	return sum(ctx, c, s.Env)
}

// sum prints how many jobs each worker did.
func sum(ctx context.Context, c *client.Client, p demo.Env) error {
	by := make(map[string]int)
	done := 0
	for e, err := range client.NewMap[int, string](c, p.Object("done")).All(ctx) {
		if err != nil {
			return err
		}
		by[e.Value]++
		done++
	}
	left, err := client.NewChan[job](c, p.Object("jobs"), client.AnyCapacity).LenContext(ctx)
	if err != nil {
		return err
	}
	if done != jobs || left != 0 {
		return fmt.Errorf("%d of %d jobs are done and %d are left", done, jobs, left)
	}
	p.Say("all %d jobs are done, each acknowledged once: w1 did %d, w2 %d, w3 %d", done, by["w1"], by["w2"], by["w3"])
	return nil
}
