package main

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/examples/internal/demo"
	"coordd.dev/examples/internal/demo/demotest"
)

func TestMain(m *testing.M) { demotest.Main(m, main) }

// open starts two processes for each service.
func open(ctx context.Context, t *testing.T, cluster *coordtest.Cluster, reaper *demotest.Reaper) (wait func()) {
	var ended sync.WaitGroup
	for range 2 {
		for name := range services() {
			c := cluster.Dial(client.WithTTL(lease))
			s := newService(c, demo.Env{Name: name, Run: "test", Say: reaper.Say(c)}, name)
			ended.Go(func() {
				if err := s.run(ctx); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
	}
	return ended.Wait
}

// Whichever service is killed, at any step, each order ends correctly. No work is done twice, and
// it is undone in reverse order.
func TestServiceDiesAtEachStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		reaper := demotest.NewReaper(cluster)
		ctx, stop := context.WithCancel(t.Context())
		wait := open(ctx, t, cluster, reaper)
		customer := cluster.Dial()
		want := map[string][]fact{}
		for _, c := range []struct {
			count int
			facts []fact // in order
		}{
			{2, []fact{accepted, charged, taken, completed}},
			{9, []fact{accepted, charged, refused, refunded, cancelled}},
			{99, []fact{accepted, declined, cancelled}},
		} {
			for fatal, killed := 1, true; killed; fatal++ {
				reaper.Next(fatal)
				id := fmt.Sprintf("%d killed at %d", c.count, fatal)
				end, err := place(ctx, customer, demo.Env{Name: id, Run: "test"}, c.count)
				if err != nil || end.What != c.facts[len(c.facts)-1] {
					t.Fatalf("order of %s: %v, %v", id, end, err)
				}
				synctest.Wait() // until the last event is acknowledged or its service is cut off
				want[id], killed = c.facts, reaper.Next(0)
			}
		}
		if n := len(want); n < 4+5+3 {
			t.Errorf("the example printed only %d lines", n)
		}
		stop()
		wait()
		check(t, customer, want)
	})
}

// check compares the work of the services, in its order, with what each order needs.
func check(t *testing.T, c *client.Client, want map[string][]fact) {
	var did []client.Entry[string, event]
	for name := range services() {
		for e, err := range newService(c, demo.Env{Run: "test"}, name).done.All(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			did = append(did, e)
		}
	}
	slices.SortFunc(did, func(a, b client.Entry[string, event]) int { return cmp.Compare(a.Revision, b.Revision) })
	got := map[string][]fact{}
	for _, e := range did {
		got[e.Value.Order] = append(got[e.Value.Order], e.Value.What)
	}
	for id := range want {
		if !slices.Equal(got[id], want[id]) {
			t.Errorf("order of %s: the facts are %q, want %q", id, got[id], want[id])
		}
	}
}

// The output is what the documentation describes. The payment service is killed after it has
// charged eve. On a busy machine it may already have refunded her.
func TestExample(t *testing.T) {
	got := demotest.Run(t)
	for _, line := range []string{
		"ann: it is completed", "payment: bob: refunded", "bob: it is cancelled: so many are not left",
		"payment is killed", "(payment|payment-2): eve: refunded", "eve: it is cancelled",
	} {
		if !regexp.MustCompile(line).MatchString(got) {
			t.Errorf("the output does not contain %q:\n%s", line, got)
		}
	}
}
