package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"coordd.dev/client"
)

// A replica runs the job while it leads.
type replica struct {
	name  string
	every time.Duration
	// job gets a ctx that ends if the leadership is lost. It passes the term, which is a fencing
	// token, to each system that it changes, first with its reads, so that a write of an old leader is refused.
	job func(ctx context.Context, term client.Token) error
	say func(string)
}

// run campaigns and leads, again and again, until ctx ends because the program shall stop.
//
// If a job may be interrupted by ctx, use [client.Election.Run] instead. Here a job that has begun
// is finished, so it gets only the ctx of the leadership.
func (r *replica) run(ctx context.Context, c *client.Client) error {
	e := c.Election("cronleader")
	var watching sync.WaitGroup
	defer watching.Wait()
	watch, stop := context.WithCancel(ctx)
	defer stop() // run can return an error before ctx ends
	watching.Go(func() { r.watch(watch, e) })
	for {
		l, err := e.Campaign(ctx, r.name)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if err := r.lead(ctx, l); err != nil {
			return err
		}
	}
}

// lead runs the job at intervals until l is lost or ctx ends. It resigns only when no job is
// running.
func (r *replica) lead(ctx context.Context, l *client.Leadership) error {
	tick := time.NewTicker(r.every)
	defer tick.Stop()
	for ctx.Err() == nil && l.Err() == nil {
		select {
		case <-tick.C:
			if err := r.job(l.Context(), l.Token()); err != nil {
				r.say("job failed: " + err.Error())
			}
		case <-ctx.Done():
		case <-l.Lost():
		}
	}
	err := l.Resign(context.WithoutCancel(ctx)) // returns when the cluster has accepted it
	if errors.Is(err, client.ErrLost) {
		return nil // run campaigns again
	}
	if err == nil {
		r.say("resigned")
	}
	return err
}

// watch prints who leads, and each change.
func (r *replica) watch(ctx context.Context, e *client.Election) {
	for l, err := range e.Observe(ctx) {
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			r.say("watch: " + err.Error())
		case l.Vacant:
			r.say("nobody leads")
		default:
			r.say(fmt.Sprintf("%s leads, term %v", l.Value, l.Term))
		}
	}
}
