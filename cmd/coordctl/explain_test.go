package main

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// With -w, explain is repeated when the holder changes. With -o wide, the tables follow.
func TestExplainWatch(t *testing.T) {
	cluster := newCluster(t)
	_, out, _ := startWatch(t, cluster.Target(), "explain", "lock", "x", "-w", "-o", "wide")
	until := func(text string) {
		t.Helper()
		for {
			line, err := out.ReadString('\n')
			if err != nil {
				t.Fatalf("no line has %q: %v", text, err)
			}
			if strings.Contains(line, text) {
				return
			}
		}
	}
	until("You can have it at once")
	c := cluster.Dial(client.WithTTL(time.Hour), client.WithName("who"))
	h, err := c.Mutex("x").LockContext(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	until("Lock x is held by ")
	until("HOLDER")
	if err := h.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	until("Nobody holds lock x")
	until("The last holder was ")
}

// Onces and conds, which only programs create, are described and explained too.
func TestOncesAndCondsAreExplained(t *testing.T) {
	cluster := newCluster(t)
	c, other := cluster.Dial(client.WithTTL(time.Hour), client.WithName("runner")), cluster.Dial(client.WithTTL(time.Hour), client.WithName("waiter"))
	output := func(args ...string) string {
		t.Helper()
		out, err := coordctl(cluster.Target(), args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
		return string(out)
	}
	contains := func(out string, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if !strings.Contains(out, text) {
				t.Errorf("%q is missing in\n%s", text, out)
			}
		}
	}

	begun, end, both := make(chan struct{}), make(chan struct{}), make(chan error, 2)
	f := func(context.Context, client.Token) error { close(begun); <-end; return nil }
	go func() { both <- c.Once("init").DoContext(t.Context(), f) }()
	<-begun
	go func() { both <- other.Once("init").DoContext(t.Context(), f) }()
	cluster.AwaitWaiters(client.KindOnce, "init", 1)
	contains(output("describe", "once", "init"), "runner", "waiter")
	contains(output("explain", "once", "init"), "(runner) runs its function", "1 client is waiting: ", "(waiter), which has waited")
	contains(output("get", "onces"), "init", "runner")
	close(end)
	for range cap(both) {
		if err := <-both; err != nil {
			t.Fatal(err)
		}
	}
	contains(output("explain", "once", "init"), "done", "coordctl delete once init")

	mu := other.Mutex("m")
	ready := other.Cond("ready", mu)
	woken := make(chan struct{})
	go func() {
		defer close(woken)
		mu.Lock()
		defer mu.Unlock()
		ready.Wait()
	}()
	cluster.AwaitWaiters(client.KindCond, "ready", 1)
	contains(output("describe", "cond", "ready"), "waiter")
	contains(output("explain", "cond", "ready"), "1 client is waiting: ", "(waiter)", "after a program has signalled the condition")
	contains(output("get", "conds"), "ready")
	ready.Signal()
	<-woken
}

// BenchmarkDescribe measures describe and explain for a lock with 100 waiters, without the start of a
// process.
func BenchmarkDescribe(b *testing.B) {
	cluster := coordtest.New(b)
	c := cluster.Dial(client.WithTTL(time.Hour))
	ctx, stop := context.WithCancel(b.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer stop()
	if _, err := c.Mutex("crowded").LockContext(ctx); err != nil {
		b.Fatal(err)
	}
	for range 100 {
		waiting.Go(func() { _, _ = c.Mutex("crowded").LockContext(ctx) })
	}
	cluster.AwaitWaiters(client.KindLock, "crowded", 100)
	target := cluster.Target()
	for _, args := range [][]string{{"describe", "lock", "crowded"}, {"explain", "lock", "crowded"}} {
		b.Run(args[0], func(b *testing.B) {
			for b.Loop() {
				if code := execute(ctx, append([]string{"--endpoints", target}, args...), nil, io.Discard, io.Discard, nil); code != 0 {
					b.Fatal(code)
				}
			}
		})
	}
}
