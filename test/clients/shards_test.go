package clients_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/testenv"
)

// shardCount is that of the programs testdata/together.*.
const shardCount = 8

// Go has the shards that the vectors demand of the other clients (rule K22).
func TestShardVectors(t *testing.T) {
	vectors := readJSON[struct {
		Keys []struct {
			Key      string
			CRC      uint32
			N, Shard int
		}
		Names []struct {
			Set, Election string
			Shard         *int
		}
	}](t, vectorDir+"/values/shards.json")
	for _, v := range vectors.Keys {
		if got := new(client.Client).Shards("keys", v.N).Of(v.Key); got != v.Shard {
			t.Errorf("%q has shard %d of %d, want %d", v.Key, got, v.N, v.Shard)
		}
	}
	for _, v := range vectors.Names {
		var got *int
		if set, shard, ok := core.ParseShardName(v.Election); ok && set == v.Set {
			got = &shard
		}
		if encode(got) != encode(v.Shard) {
			t.Errorf("%q is shard %s of %q, want %s", v.Election, encode(got), v.Set, encode(v.Shard))
		}
	}
}

// shardWorkers are Go workers, and the shards for which their functions run.
type shardWorkers struct {
	shards *client.Shards

	mu     sync.Mutex
	owners map[int]client.Leader
}

// join starts a worker, and returns a function that stops it.
func (w *shardWorkers) join(ctx context.Context, t *testing.T, value string) (leave func()) {
	ctx, cancel := context.WithCancel(ctx)
	var run errgroup.Group
	run.Go(func() error {
		return w.shards.Run(ctx, value, func(ctx context.Context, shard int, term client.Token) error {
			w.mu.Lock()
			w.owners[shard] = client.Leader{Value: value, Term: term}
			w.mu.Unlock()
			<-ctx.Done()
			w.mu.Lock()
			delete(w.owners, shard)
			w.mu.Unlock()
			return nil
		})
	})
	leave = func() {
		cancel()
		if err := run.Wait(); err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("worker %s: %v", value, err)
		}
	}
	t.Cleanup(leave)
	return leave
}

// routes waits until the workers have these shares, and returns the answer to the command route.
func (w *shardWorkers) routes(t *testing.T, shares map[string]int, keys []string) (routes []string) {
	var owners map[int]client.Leader
	testenv.Eventually(t, func() error {
		w.mu.Lock()
		owners = maps.Clone(w.owners)
		w.mu.Unlock()
		got := map[string]int{}
		for _, owner := range owners {
			got[owner.Value]++
		}
		if !maps.Equal(got, shares) {
			return fmt.Errorf("the shares are %v, want %v", got, shares)
		}
		return nil
	})
	for _, key := range keys {
		shard := w.shards.Of(key)
		route := strconv.Itoa(shard)
		if owner, ok := owners[shard]; ok {
			route += fmt.Sprintf(" %s %d", owner.Value, owner.Term)
		}
		routes = append(routes, route)
	}
	return routes
}

// Python and TypeScript route each key to the Go worker whose function runs for it, as workers join and leave (rules K22 and K23).
func TestRouting(t *testing.T) {
	ctx, c, programs := startTogether(t)
	workers := &shardWorkers{shards: c.Shards("tenants", shardCount), owners: map[int]client.Leader{}}
	keys := make([]string, shardCount) // one for each shard
	for i := 0; slices.Contains(keys, ""); i++ {
		key := jobText + strconv.Itoa(i)
		keys[workers.shards.Of(key)] = key
	}
	expect := func(shares map[string]int) {
		want := workers.routes(t, shares, keys)
		for _, d := range programs {
			for got := ""; got != encode(want); {
				r, err := d.call(commandWith("observe", keys), "ok")
				if err != nil {
					t.Fatalf("the observer's last report is %s, want %q: %v", got, want, err)
				}
				got = encode(r.fields["value"])
			}
			if r := d.must(commandWith("route", keys), "ok"); encode(r.fields["value"]) != encode(want) {
				t.Fatalf("%s routes to %v, want %q", d.name, r, want)
			}
		}
	}
	leaveA := workers.join(ctx, t, "a")
	expect(map[string]int{"a": shardCount})
	leaveB := workers.join(ctx, t, "b")
	expect(map[string]int{"a": shardCount / 2, "b": shardCount / 2})
	leaveA()
	expect(map[string]int{"b": shardCount})
	leaveB()
	expect(nil)
}
