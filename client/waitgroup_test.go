package client_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

func TestWaitGroup(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial().WaitGroup("g"), cluster.Dial().WaitGroup("g")
		b.Wait() // returns at once, as the counter is zero
		a.Add(2)
		returned := false
		go func() {
			b.Wait()
			returned = true
		}()
		cluster.AwaitWaiters(client.KindWaitGroup, "g", 1)
		b.Done()
		synctest.Wait()
		if returned {
			t.Error("Wait returned before the last Done")
		}
		a.Done()
		synctest.Wait()
		if !returned {
			t.Error("Wait did not return after the last Done")
		}
		var ran atomic.Bool
		a.Go(func() { ran.Store(true) })
		b.Wait()
		if !ran.Load() {
			t.Error("Wait did not wait for Go")
		}
		if err := a.AddContext(t.Context(), -1); !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "negative") {
			t.Errorf("a negative counter: %v", err)
		}
		mustPanic(t, client.ErrInvalid, a.Done)
	})
}

// If a process dies before its Done, Wait returns ErrCutShort, also when it is called later.
func TestWaitGroupCutShort(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		dead, alive := cluster.Dial(), cluster.Dial()
		if err := dead.WaitGroup("g").GoContext(t.Context(), func(ctx context.Context) { <-ctx.Done() }); err != nil {
			t.Fatal(err)
		}
		alive.WaitGroup("g").Add(1)
		waited := make(chan error, 1)
		go func() { waited <- alive.WaitGroup("g").WaitContext(t.Context()) }()
		cluster.AwaitWaiters(client.KindWaitGroup, "g", 1)
		cluster.Expire(dead)
		cluster.Resume(dead) // its late Done must not count against the Add of the other client
		time.Sleep(time.Minute)
		select {
		case err := <-waited:
			t.Fatalf("Wait returned before the last Done: %v", err)
		default:
		}
		alive.WaitGroup("g").Done()
		if err := <-waited; !errors.Is(err, client.ErrCutShort) {
			t.Errorf("Wait returned %v, want ErrCutShort", err)
		}
		alive.WaitGroup("g").Done() // has no effect on a group that was cut short
		mustPanic(t, client.ErrCutShort, alive.WaitGroup("g").Wait)
		if d := must(alive.Describe(t.Context(), client.KindWaitGroup, "g"))(t); d.State != client.StateCut {
			t.Errorf("Describe returned %+v, want state %v", d, client.StateCut)
		}
		if err := alive.Delete(t.Context(), client.KindWaitGroup, "g"); err != nil {
			t.Error(err)
		}
		alive.WaitGroup("g").Wait()
	})
}

// A client loses its session with two tasks. Whatever the clients do next, Wait neither succeeds nor blocks once the
// work has ended, until the group is deleted.
func TestWaitGroupStaysCutShort(t *testing.T) {
	for name, next := range map[string]func(t *testing.T, own, other *client.WaitGroup){
		"nothing":               func(*testing.T, *client.WaitGroup, *client.WaitGroup) {},
		"it adds a task":        func(_ *testing.T, own, _ *client.WaitGroup) { own.Go(func() {}) },
		"another adds a task":   func(_ *testing.T, _, other *client.WaitGroup) { other.Go(func() {}) },
		"it finishes its tasks": func(_ *testing.T, own, _ *client.WaitGroup) { own.Add(-2) },
		"it finishes a task that another hands over": func(_ *testing.T, own, other *client.WaitGroup) {
			other.Add(1)
			own.Done()
		},
		"its Done comes after Wait": func(t *testing.T, own, other *client.WaitGroup) {
			mustPanic(t, client.ErrCutShort, own.Wait)
			other.Add(1)
			own.Done()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				c := cluster.Dial()
				own, other := c.WaitGroup("g"), cluster.Dial().WaitGroup("g")
				own.Add(2)
				cluster.Pause(c)
				time.Sleep(15 * time.Second)
				cluster.Resume(c)
				next(t, own, other)
				mustPanic(t, client.ErrCutShort, other.Wait)
				mustPanic(t, client.ErrCutShort, own.Wait)
				testenv.Must(t, c.Delete(t.Context(), client.KindWaitGroup, "g"))
				own.Go(func() {})
				other.Wait()
			})
		})
	}
}

// Losing a session does not affect tasks that were already done.
func TestWaitGroupIgnoresLaterLoss(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		c.WaitGroup("g").Add(2)
		cluster.Dial().WaitGroup("g").Add(-2)
		cluster.Expire(c)
		cluster.Resume(c)
		c.WaitGroup("g").Go(func() {})
		c.WaitGroup("g").Wait()
	})
}

// A task of GoContext counts as done only if it ends before its context is cancelled.
func TestWaitGroupTaskOutcomes(t *testing.T) {
	type events struct{ cancel, lose func() }
	for name, test := range map[string]struct {
		task func(ctx context.Context, e events)
		want error
	}{
		"return": {func(context.Context, events) {}, nil},
		"Goexit": {func(context.Context, events) { runtime.Goexit() }, nil},
		"return within the grace period": {func(_ context.Context, e events) {
			e.cancel()
			time.Sleep(time.Second)
		}, nil},
		"end of the grace period": {func(ctx context.Context, e events) {
			e.cancel()
			<-ctx.Done()
		}, client.ErrCutShort},
		"loss": {func(ctx context.Context, e events) {
			e.lose()
			<-ctx.Done()
		}, client.ErrCutShort},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				c, other := cluster.Dial(), cluster.Dial().WaitGroup("g")
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				e := events{cancel, func() { cluster.Expire(c) }}
				testenv.Must(t, c.WaitGroup("g", client.WithGrace(5*time.Second)).GoContext(ctx, func(ctx context.Context) { test.task(ctx, e) }))
				if err := other.WaitContext(t.Context()); !errors.Is(err, test.want) {
					t.Errorf("Wait returned %v, want %v", err, test.want)
				}
			})
		})
	}
}

// Without a grace period, a cancellation cuts the group short at once, while its session and its other tasks continue.
func TestWaitGroupCancelledTask(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		wg := c.WaitGroup("g")
		ctx, cancel := context.WithCancel(t.Context())
		testenv.Must(t, wg.GoContext(ctx, func(ctx context.Context) { <-ctx.Done() }))
		wg.Add(1)
		cancel()
		synctest.Wait()
		d := must(c.Describe(t.Context(), client.KindWaitGroup, "g"))(t)
		wantEqual(t, "state", d.State, client.StateCut)
		wantEqual(t, "counter", d.Held, int64(1))
		wg.Done()
		mustPanic(t, client.ErrCutShort, wg.Wait)
	})
}

// slowPanic gives other goroutines time to run before the process crashes.
type slowPanic struct{}

func (slowPanic) Error() string {
	time.Sleep(time.Second)
	return "the task failed"
}

// As in package sync, Wait does not return while the panic of a task is crashing the process.
func TestWaitGroupGoPanics(t *testing.T) {
	if os.Getenv("TEST_PANICKING_TASK") != "" {
		inBubble(t, 1, func(_ *testing.T, cluster *coordtest.Cluster) {
			wg := cluster.Dial().WaitGroup("g")
			wg.Go(func() { panic(slowPanic{}) })
			wg.Wait()
			fmt.Println("Wait returned")
		})
		return
	}
	testenv.System(t)
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestWaitGroupGoPanics$")
	child.Env = append(os.Environ(), "TEST_PANICKING_TASK=1")
	out, _ := child.CombinedOutput()
	if text := string(out); !strings.Contains(text, "panic: the task failed") || strings.Contains(text, "Wait returned") {
		t.Errorf("the program printed:\n%s", text)
	}
}

// mustPanic fails the test unless f panics with the given error.
func mustPanic(t *testing.T, want error, f func()) {
	t.Helper()
	err, _ := panicOf(f).(error)
	if !errors.Is(err, want) {
		t.Errorf("the panic has error %v, want %v", err, want)
	}
}

// A group can be used for several rounds. In each of them Wait returns after the last Done and not
// before, also if the leader of the cluster is killed in between.
func TestWaitGroupRounds(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		const n = 5
		main := cluster.Dial(client.WithTTL(time.Minute))
		gather, leave := main.WaitGroup("gather"), main.WaitGroup("leave")
		var of []*client.Client
		for range n {
			of = append(of, cluster.Dial(client.WithTTL(time.Minute)))
		}
		for round := range 4 {
			var left atomic.Int32
			var over sync.WaitGroup
			gather.Add(n)
			leave.Add(n)
			for _, c := range of {
				over.Go(func() {
					c.WaitGroup("gather").Done()
					c.WaitGroup("leave").Wait()
					left.Add(1)
				})
			}
			gather.Wait()
			cluster.AwaitWaiters(client.KindWaitGroup, "leave", n)
			if round == 1 {
				cluster.KillLeader().Restart()
			}
			for i := range n {
				synctest.Wait()
				if left.Load() != 0 {
					t.Fatalf("%d calls of Wait returned before the last %d calls of Done", left.Load(), n-i)
				}
				leave.Done()
			}
			over.Wait()
		}
	})
}

// Wait also waits for functions that are started by Go in another process, or by a function that Go
// has started.
func TestWaitGroupGo(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial().WaitGroup("g"), cluster.Dial().WaitGroup("g")
		for range 10 {
			var ran atomic.Int32
			a.Add(1)
			a.Go(func() {
				b.Go(func() { ran.Add(1) })
				ran.Add(1)
			})
			b.Go(func() { a.Go(func() { ran.Add(1) }) })
			go a.Done()
			if b.Wait(); ran.Load() != 3 {
				t.Fatalf("Wait returned when %d of 3 functions had returned", ran.Load())
			}
		}
	})
}
