package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/coordtest"
	"coordd.dev/examples/internal/demo"
	"coordd.dev/examples/internal/demo/demotest"
)

func TestMain(m *testing.M) { demotest.Main(m, main) }

func newWorker(t *testing.T, name string, db *store, fetch func(context.Context, string, int) error) *worker {
	return &worker{Env: demo.Env{Name: name, Run: "test", Say: t.Logf}, tenants: tenants(), fetch: fetch, last: db.last, save: db.save}
}

// start runs w until stop is called or the test ends.
func start(t *testing.T, w *worker, c *client.Client) (stop func()) {
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := w.run(ctx, c); ctx.Err() == nil {
			t.Errorf("%s has ended by itself: %v", w.Name, err)
		}
	})
	t.Cleanup(running.Wait)
	return stop
}

func TestEachTenantHasOnePoller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, db := coordtest.NewCluster(t, 3), newStore()
		var polling sync.Map
		fetch := func(_ context.Context, tenant string, _ int) error {
			if _, twice := polling.LoadOrStore(tenant, true); twice {
				t.Errorf("two workers poll %s", tenant)
			}
			defer polling.Delete(tenant)
			time.Sleep(700 * time.Millisecond) // ignores ctx, but for less than the second that it has after a loss
			return nil
		}
		observer, a := cluster.Dial(), cluster.Dial()
		want := func(workers ...string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := errors.Join(awaitPolls(ctx, observer, demo.Env{Run: "test", Say: t.Logf}, db, workers), db.audit()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * interval) // the next step comes in the middle of a fetch
		}
		start(t, newWorker(t, "a", db, fetch), a)
		want("a")
		stopB := start(t, newWorker(t, "b", db, fetch), cluster.Dial())
		start(t, newWorker(t, "c", db, fetch), cluster.Dial())
		want("a", "b", "c")
		cluster.Pause(a)
		want("b", "c")
		cluster.Resume(a)
		want("a", "b", "c")
		cluster.KillLeader()
		stopB()
		want("a", "c")
	})
}

// Neither a tenant that always fails nor a shard without tenants ends the worker.
func TestBrokenTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken, sound atomic.Int64
		w := newWorker(t, "a", newStore(), func(_ context.Context, tenant string, _ int) error {
			if tenant == "broken" {
				broken.Add(1)
				return errors.New("wrong password")
			}
			sound.Add(1)
			return nil
		})
		w.tenants = []string{"broken", "sound"}
		start(t, w, coordtest.New(t).Dial())
		time.Sleep(time.Minute)
		if broken.Load() != 9 || sound.Load() < 500 {
			t.Errorf("the broken tenant was polled %d times and the other %d, want 9 and about 600", broken.Load(), sound.Load())
		}
	})
}

func TestLateWriteBetweenReadAndWrite(t *testing.T) {
	db := newStore()
	w := newWorker(t, "a", db, func(ctx context.Context, tenant string, page int) error {
		if _, err := db.save(ctx, request{Tenant: tenant, Term: 1, Page: page}); !errors.Is(err, fence.ErrStale) {
			t.Errorf("the write of the earlier owner returned %v", err)
		}
		return nil
	})
	if err := errors.Join(w.poll(t.Context(), "oak", 2), db.audit()); err != nil {
		t.Error(err)
	}
	if _, err := db.save(t.Context(), request{Tenant: "oak", Term: 2, Page: 1}); err != nil || db.audit() == nil {
		t.Errorf("the audit has missed a page that was stored twice; error %v", err)
	}
}

func TestExample(t *testing.T) {
	out := demotest.Run(t)
	for _, want := range []string{"next attempt in", "the store refuses it", "worker-c owns the shards [0 1 2 3 4 5]", "each page was stored once"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not printed:\n%s", want, out)
		}
	}
}
