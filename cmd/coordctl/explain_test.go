package main

import (
	"bufio"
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
	until := lineAwaiter(t, out)
	until("It is available now")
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

// lineAwaiter returns a function that reads up to the next line with a text.
func lineAwaiter(t *testing.T, out *bufio.Reader) func(text string) {
	return func(text string) {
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
}

// A set of shards is explained before, while and after it has a worker, and so is the key of a flight.
func TestExplainShardsAndFlight(t *testing.T) {
	cluster := newCluster(t)
	explains := func(name string, texts ...string) {
		t.Helper()
		out, err := coordctl(cluster.Target(), "explain", name).CombinedOutput()
		for _, text := range texts {
			if err != nil || !strings.Contains(string(out), text) {
				t.Errorf("explain %s: %v; %q is missing in\n%s", name, err, text, out)
			}
		}
	}
	_, out, _ := startWatch(t, cluster.Target(), "explain", "shards", "mail", "-w")
	until := lineAwaiter(t, out)
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for _, name := range []string{"ann", "bob"} {
		c := cluster.Dial(client.WithTTL(time.Hour), client.WithName(name))
		calls.Go(func() {
			_ = c.Shards("mail", 4).Run(ctx, name, func(ctx context.Context, _ int, _ client.Token) error { <-ctx.Done(); return nil })
		})
		calls.Go(func() {
			_, _ = client.NewFlight[int](c, "token").Do(ctx, "u1", func(context.Context, client.Token) (int, error) { <-ctx.Done(); return 1, nil })
		})
		until("the set is balanced")
	}
	explains("mail", "The set mail has 4 shards, 2 workers.", "(ann)", "(bob)")
	explains("mail/3", "It is shard 3 of the set mail", "explain shards mail")
	cluster.AwaitWaiters(client.KindOnce, "token/u1", 1)
	explains("token/u1", ") has been running the function", "1 client is waiting: ", "(ann)", "(bob)")

	stop()
	until("4 without an owner, no worker")
	explains("mail", "Nobody owns shards 0-3.")
	explains("mail/3", "It is shard 3 of the set mail")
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
	contains(output("explain", "once", "init"), "(runner) has been running the function", "1 client is waiting: ", "(waiter), which has waited")
	contains(output("get", "onces"), "init", "runner")
	close(end)
	for range cap(both) {
		if err := <-both; err != nil {
			t.Fatal(err)
		}
	}
	contains(output("explain", "once", "init"), "done", " delete once init")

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
