// Poller divides tenants among workers, and each worker polls the tenants that it owns.
//
//	go run ./examples/poller
//
// The program starts three workers. It kills one in the middle of a write, and shuts down another
// gracefully, as a deployment would. After each step, it prints which worker owns each tenant and
// waits until every tenant has been polled. Finally, it checks that every page was stored exactly
// once.
//
// When a worker is killed, polling stops for its tenants until its lease expires. If the worker had
// fetched a page but not stored it, the next owner fetches that page again.
//
// The code to copy is in worker.go.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/examples/internal/demo"
)

func main() {
	os.Exit(demo.Run(demo.Program{
		Name:     "poller",
		Scenario: scenario,
		Roles:    map[string]demo.Role{"worker": workerRole},
		Cleanup:  []client.Ref{{Kind: client.KindSemaphore, Name: "tenants"}},
	}))
}

// tenants has at least one tenant in each shard.
func tenants() []string {
	return []string{"ash", "aspen", "beech", "birch", "cedar", "elm", "fir", "hazel", "lime", "rowan", "yew"}
}

// workerRole gets the URL of the store as its argument.
func workerRole(ctx context.Context, p demo.Env) error {
	c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(3*time.Second))
	if err != nil {
		return err
	}
	defer c.Close()
	var failed atomic.Bool
	w := worker{
		Env: p, tenants: tenants(),
		last: demo.Remote[request, int](p.Args[0] + "/last"),
		save: demo.Remote[request, int](p.Args[0] + "/save/" + p.Name),
		fetch: func(ctx context.Context, _ string, _ int) error {
			if !failed.Swap(true) {
				return errors.New("the API is unavailable")
			}
			return demo.Work(ctx, 20*time.Millisecond)
		},
	}
	return w.run(ctx, c)
}

// serve makes db available to the workers. While somebody receives from delayed, the next write of worker-a
// goes there instead, and gets no answer.
func serve(db *store, delayed chan<- request) *httptest.Server {
	mux := http.NewServeMux()
	mux.Handle("/last", demo.Handler(db.last))
	mux.Handle("/save/", demo.Handler(db.save))
	mux.Handle("/save/worker-a", demo.Handler(func(ctx context.Context, r request) (int, error) {
		select {
		case delayed <- r:
			<-ctx.Done()
			return 0, ctx.Err()
		default:
			return db.save(ctx, r)
		}
	}))
	return httptest.NewServer(mux)
}

func scenario(ctx context.Context, s *demo.Runner) error {
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	db, delayed := newStore(), make(chan request)
	server := serve(db, delayed)
	defer server.Close()

	names := []string{"worker-a", "worker-b", "worker-c"}
	workers := make([]*demo.Process, len(names))
	for i, name := range names {
		s.Say("%s joins", name)
		if workers[i], err = s.Start(ctx, "worker", name, server.URL); err != nil {
			return err
		}
		if err := awaitPolls(ctx, c, s.Env, db, names[:i+1]); err != nil {
			return err
		}
	}

	var late request
	select {
	case late = <-delayed:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	s.Say("worker-a is killed while page %d of %s is on its way to the store", late.Page, late.Tenant)
	if err := workers[0].Kill(); err != nil {
		return err
	}
	if err := awaitPolls(ctx, c, s.Env, db, names[1:]); err != nil {
		return err
	}
	if _, err = db.save(ctx, late); !errors.Is(err, fence.ErrStale) {
		return errors.New("the store has not refused the late write")
	}
	s.Say("the page arrives, and the store refuses it: %v", err)

	s.Say("worker-b gets TERM")
	if err := workers[1].Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if err := awaitPolls(ctx, c, s.Env, db, names[2:]); err != nil {
		return err
	}
	if err := errors.Join(workers[2].Signal(syscall.SIGTERM), workers[1].Wait(), workers[2].Wait(), db.audit()); err != nil {
		return err
	}
	s.Say("no tenant was forgotten, and each page was stored once")
	return nil
}

// awaitPolls waits until the workers have equal shares, and each of them has polled all its tenants.
// The number of workers must divide shardCount.
func awaitPolls(ctx context.Context, c *client.Client, p demo.Env, db *store, workers []string) error {
	shards := c.Shards(p.Object("tenants"), shardCount)
	for owners, err := range shards.Observe(ctx) {
		if err != nil {
			return fmt.Errorf("wait for equal shares of %v: %w", workers, err)
		}
		owned, polled := map[string][]int{}, map[string][]string{}
		for shard, owner := range owners {
			if !owner.Vacant {
				owned[owner.Value] = append(owned[owner.Value], shard)
			}
		}
		if slices.ContainsFunc(workers, func(w string) bool { return len(owned[w]) != shardCount/len(workers) }) {
			continue
		}
		for _, tenant := range tenants() {
			owner := owners[shards.Of(tenant)]
			if err := db.await(ctx, tenant, owner.Term); err != nil {
				return err
			}
			polled[owner.Value] = append(polled[owner.Value], tenant)
		}
		for _, w := range workers {
			p.Say("  %s owns the shards %v and polls %v", w, owned[w], polled[w])
		}
		return nil
	}
	return context.Cause(ctx)
}
