package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

// A result is the answer of a worker for the number N.
type result struct {
	N    int
	Text string
	By   string
}

func workOf(c *client.Client, p demo.Env) *client.Chan[int] {
	return client.NewChan[int](c, p.Object("work"), window)
}

// resultsOf returns the channel with the results of one worker.
func resultsOf(c *client.Client, p demo.Env, worker string) *client.Chan[result] {
	return client.NewChan[result](c, p.Object("results/"+worker), 1)
}

// work runs a worker. It acknowledges a number after it has sent the result. If it dies before
// that, another worker gets the number. If it dies between the two, there are two results.
func work(ctx context.Context, c *client.Client, p demo.Env, do func(ctx context.Context, n int) (string, error)) error {
	out := resultsOf(c, p, p.Name)
	return workOf(c, p).Work(ctx, 1, func(ctx context.Context, d *client.Delivery[int]) error {
		text, err := do(ctx, d.Value)
		if err != nil {
			return err
		}
		return out.SendContext(ctx, result{d.Value, text, p.Name})
	})
}

// fan sends the numbers from 0 to n-1 to the workers, and calls each with the results in order.
func fan(ctx context.Context, c *client.Client, p demo.Env, workers []string, n int, each func(result)) error {
	ctx, stop := context.WithCancelCause(ctx)
	ahead := make(chan struct{}, window) // has an element for each number without a result
	var out sync.WaitGroup
	out.Go(func() {
		if err := spread(ctx, workOf(c, p), n, ahead); err != nil {
			stop(fmt.Errorf("spread the work: %w", err))
		}
	})
	err := gather(ctx, c, p, workers, n, func(r result) {
		<-ahead
		each(r)
	})
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	stop(errors.New("nobody takes the results")) // if gather has failed
	out.Wait()
	return err
}

func spread(ctx context.Context, work *client.Chan[int], n int, ahead chan<- struct{}) error {
	for i := range n {
		select {
		case ahead <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := work.SendContext(ctx, i); err != nil {
			return err
		}
	}
	return work.CloseContext(ctx)
}

// gather receives results from all workers until it has n. It cannot wait for closed channels,
// because a worker that died does not close its own.
func gather(ctx context.Context, c *client.Client, p demo.Env, workers []string, n int, each func(result)) error {
	var cases []client.Case
	for _, w := range workers {
		cases = append(cases, resultsOf(c, p, w).OnRecv())
	}
	early := make(map[int]result) // fewer than window
	for next := 0; next < n; {
		got, err := client.Select(ctx, cases...)
		if err != nil {
			return err
		}
		r := got.(*client.RecvCase[result]).Value
		if r.N < next {
			continue // a second result for the same number
		}
		early[r.N] = r
		for r, ok := early[next]; ok; r, ok = early[next] {
			delete(early, next)
			each(r)
			next++
		}
	}
	return nil
}
