package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

// A replica serves requests, some of them with the new version.
type replica struct {
	part     demo.Env
	client   *client.Client
	rollouts *client.Map[string, rollout]
	counts   *client.Map[string, count]
	canary   func(rollout) error // serves a request with the new version

	mu   sync.Mutex
	now  rollout // the latest state that the watch has delivered
	seen count   // counts for the current stage
}

func newReplica(c *client.Client, p demo.Env, canary func(rollout) error) *replica {
	return &replica{
		part:     p,
		client:   c,
		rollouts: client.NewMap[string, rollout](c, p.Object("rollouts")),
		counts:   client.NewMap[string, count](c, p.Object("counts")),
		canary:   canary,
	}
}

// start watches the rollout and reports counts until stop is called.
func (r *replica) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var busy sync.WaitGroup
	for _, f := range []func(context.Context) error{r.follow, r.report} {
		busy.Go(func() {
			if err := f(ctx); err != nil && ctx.Err() == nil {
				r.part.Say("serves with what it knows: %v", err)
			}
		})
	}
	return func() {
		cancel()
		busy.Wait()
	}
}

// follow watches the rollout.
func (r *replica) follow(ctx context.Context) error {
	for {
		for e, err := range r.rollouts.Watch(ctx, 0) {
			switch {
			case errors.Is(err, client.ErrSkipped): // restart the watch from the current state
			case err != nil:
				return fmt.Errorf("follow the rollout: %w", err)
			case e.Type == client.EventDeleted && e.Key == service:
				r.hear(rollout{})
			case e.Type == client.EventStored && e.Key == service:
				r.hear(e.Value)
			}
		}
	}
}

func (r *replica) hear(now rollout) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.now = now
	if !r.seen.of(now) {
		r.seen = count{Version: now.Version, Stage: now.Stage}
	}
}

// serve serves a request and reports whether it used the new version. A user who has got the new
// version keeps it when the percentage rises.
func (r *replica) serve(user string) bool {
	r.mu.Lock()
	now := r.now
	r.mu.Unlock()
	if int(crc32.ChecksumIEEE([]byte(user))%100) >= now.percent() || !r.hears() {
		return false // served by the old version
	}
	err := r.canary(now)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen.of(now) {
		r.seen.Served++
		if err != nil {
			r.seen.Failed++
		}
	}
	return true
}

// hears reports whether the session of the replica is valid. If not, the replica may have missed a
// change of the rollout. It compares the deadline with the clock, because timers can be late.
func (r *replica) hears() bool {
	s := r.client.Session()
	return s.Context().Err() == nil && time.Now().Before(s.Deadline)
}

// report stores the counts at intervals.
func (r *replica) report(ctx context.Context) error {
	tick := time.NewTicker(look)
	defer tick.Stop()
	var said count
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		r.mu.Lock()
		seen := r.seen
		r.mu.Unlock()
		if seen == said {
			continue
		}
		if err := r.counts.StoreContext(ctx, r.part.Name, seen); err != nil {
			return fmt.Errorf("report: %w", err)
		}
		said = seen
	}
}
