package main

import (
	"context"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

const (
	shardCount = 6 // the same in all workers; choose several times as many as you will have workers

	interval    = 100 * time.Millisecond // between two polls of a tenant
	maxInterval = time.Minute            // while its polls fail
	pollTimeout = 30 * time.Second
)

// A worker polls the tenants of the shards that it owns.
type worker struct {
	demo.Env
	tenants []string

	fetch      func(ctx context.Context, tenant string, page int) error // calls the tenant's API
	last, save demo.Func[request, int]                                  // see store
}

// run works until ctx ends.
func (w *worker) run(ctx context.Context, c *client.Client) error {
	shards := c.Shards(w.Object("tenants"), shardCount)
	return shards.Run(ctx, w.Name, func(ctx context.Context, shard int, term client.Token) error {
		var polling sync.WaitGroup
		for _, tenant := range w.tenants {
			if shards.Of(tenant) == shard {
				polling.Go(func() { w.follow(ctx, tenant, term) })
			}
		}
		<-ctx.Done()   // also without tenants: an earlier return would end Run
		polling.Wait() // the next owner begins when this function has returned
		return ctx.Err()
	})
}

// follow polls a tenant until ctx ends, and tries again after each error. If it passed the error on to Run,
// one broken tenant would end this worker, and then each worker that gets the shard.
func (w *worker) follow(ctx context.Context, tenant string, term client.Token) {
	for pause := time.Duration(0); demo.Work(ctx, pause) == nil; {
		if err := w.poll(ctx, tenant, term); err == nil {
			pause = interval
		} else if ctx.Err() == nil {
			pause = min(2*max(pause, interval), maxInterval)
			w.Say("poll %s: %v; next attempt in %v", tenant, err, pause)
		}
	}
}

// poll stores the next page of a tenant. It presents the term with its read too, so that no write
// of an earlier owner can land between the read and the write.
func (w *worker) poll(ctx context.Context, tenant string, term client.Token) error {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	last, err := w.last(ctx, request{Tenant: tenant, Term: term})
	if err != nil {
		return err
	}
	if err := w.fetch(ctx, tenant, last+1); err != nil {
		return err
	}
	_, err = w.save(ctx, request{Tenant: tenant, Term: term, Page: last + 1})
	return err
}
