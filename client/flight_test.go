package client_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

type flightFunc = func(context.Context, client.Token) (any, error)

type flightOutcome struct {
	value    any
	err      error
	panicked any
}

// startDo calls Do for the key "k" in a goroutine, and waits until the cluster has the call.
func startDo(ctx context.Context, g *client.Flight[any], f flightFunc) <-chan flightOutcome {
	done := make(chan flightOutcome, 1)
	go func() {
		var o flightOutcome
		o.panicked = panicOf(func() { o.value, o.err = g.Do(ctx, "k", f) })
		done <- o
	}()
	time.Sleep(10 * time.Millisecond)
	return done
}

// returning returns a function that takes d, and fails if its context has ended by then.
func returning(v any, d time.Duration) flightFunc {
	return func(ctx context.Context, _ client.Token) (any, error) {
		time.Sleep(d)
		return v, ctx.Err()
	}
}

func newFlight(c *client.Client, opts ...client.HandleOption) *client.Flight[any] {
	return client.NewFlight[any](c, "f", opts...)
}

func TestFlightSharesEachFailure(t *testing.T) {
	long := errors.New("x" + strings.Repeat("é", 600))
	for _, c := range []struct {
		f        func() (any, error)
		is       error
		text     string
		panicked any
	}{
		{f: func() (any, error) { return 1, long }, is: long, text: long.Error()[:1023]},
		{f: func() (any, error) { return nil, errors.New("") }},
		{f: func() (any, error) { return nil, errors.New("a\xffb") }, text: "a\uFFFDb"},
		{f: func() (any, error) { return nil, client.ErrLost }, is: client.ErrLost, text: "hold lost"},
		{f: func() (any, error) { return math.NaN(), nil }, is: client.ErrInvalid, text: "unsupported value: NaN"},
		{f: func() (any, error) { return strings.Repeat("x", 65_525), nil }, is: client.ErrInvalid, text: "(maximum 65526); store it elsewhere and return its name"},
		{f: func() (any, error) { panic(7) }, text: "panic: 7", panicked: 7},
		{f: func() (any, error) { runtime.Goexit(); return 1, nil }, text: "runtime.Goexit"},
	} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			a, b := newFlight(cluster.Dial(), client.WithKeep(time.Hour)), newFlight(cluster.Dial())
			runner := startDo(t.Context(), a, func(context.Context, client.Token) (any, error) {
				time.Sleep(time.Second)
				return c.f()
			})
			local, remote := startDo(t.Context(), a, nil), startDo(t.Context(), b, nil)
			wantEqual(t, "panic", (<-runner).panicked, c.panicked)
			if o := <-local; o.err == nil || o.value != nil || c.is != nil && !errors.Is(o.err, c.is) {
				t.Errorf("a caller in the process got %+v", o)
			}
			if e, ok := errors.AsType[*client.FlightError]((<-remote).err); !ok || !strings.HasSuffix(e.Text, c.text) {
				t.Errorf("another process got %v, want a text that ends with %q", e, c.text)
			}
			largest := strings.Repeat("x", 65_524)
			wantEqual(t, "the next call gets its own value", must(b.Do(t.Context(), "k", returning(largest, 0)))(t) == largest, true)
		})
	}
}

func TestFlightKeepsAValue(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		g := newFlight(c, client.WithKeep(time.Minute))
		do := func(v any) any { return must(g.Do(t.Context(), "k", returning(v, 0)))(t) }
		wantEqual(t, "values", []any{do(nil), do("b")}, []any{nil, nil})
		time.Sleep(time.Minute)
		wantEqual(t, "values after the expiry", []any{do("c"), do("d")}, []any{"c", "c"})
		wantErr(t, errOf(client.NewFlight[int](c, "f").Do(t.Context(), "k", nil)), client.ErrMismatch)
		testenv.Must(t, c.Delete(t.Context(), client.KindOnce, "f/k"))
		wantEqual(t, "value after Delete", do("e"), "e")
	})
}

func TestOnceValueOfExpires(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		runs := 0
		f := func(context.Context, client.Token) (int, error) { runs++; return runs, nil }
		a := client.OnceValueOf(cluster.Dial().Once("v", client.WithKeep(time.Minute)), f)
		b := client.OnceValueOf(cluster.Dial().Once("v", client.WithKeep(time.Minute)), f)
		for want := 1; want <= 2; want++ {
			wantEqual(t, "values", []int{must(a(t.Context()))(t), must(b(t.Context()))(t)}, []int{want, want})
			time.Sleep(time.Minute)
		}
	})
}

// The answer is lost with the leader, and the result has expired when the waiter attaches to the next one.
func TestAWaiterThatIsCutOffGetsTheResult(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		b := cluster.Dial(client.WithTTL(time.Minute))
		runner := startDo(t.Context(), newFlight(cluster.Dial()), returning("a", time.Second))
		waiter := startDo(t.Context(), newFlight(b), returning("b", 0))
		cluster.Pause(b)
		<-runner
		cluster.KillLeader()
		time.Sleep(20 * time.Second)
		cluster.Resume(b)
		wantEqual(t, "result", <-waiter, flightOutcome{value: "a"})
	})
}

func TestOnlyCallersThatJoinedDuringARunGetItsResult(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		g, runner := newFlight(c), startDo(t.Context(), newFlight(cluster.Dial()), returning("old", time.Second))
		first, inTime := startDo(t.Context(), g, nil), startDo(t.Context(), g, nil)
		cluster.Pause(c)
		<-runner
		late := startDo(t.Context(), g, returning("new", 0))
		cluster.Resume(c)
		wantEqual(t, "results", []any{(<-first).value, (<-inTime).value, (<-late).value}, []any{"old", "old", "new"})
	})
}

func TestFlightReturnsNoValueAfterItsDeletion(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		g := newFlight(c, client.WithKeep(time.Hour))
		for range 2 { // the deletion follows the run, and then a read of the kept value
			go g.Do(t.Context(), "k", returning("old", 0)) //nolint:errcheck // another request of the program
			synctest.Wait()
			testenv.Must(t, c.Delete(t.Context(), client.KindOnce, "f/k"))
			fresh := time.Now().String()
			wantEqual[any](t, "value", must(g.Do(t.Context(), "k", returning(fresh, 0)))(t), fresh)
		}
	})
}

func TestAFunctionOutlastsItsCallers(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		type key struct{}
		c := cluster.Dial()
		a, b := newFlight(cluster.Dial()), newFlight(c)
		runner := startDo(context.WithValue(within(t, time.Second), key{}, "first"), a, func(ctx context.Context, token client.Token) (any, error) {
			return returning(ctx.Value(key{}), 5*time.Second)(ctx, token)
		})
		early, late := startDo(within(t, time.Second), b, nil), startDo(within(t, 2*time.Second), b, nil)
		wantErr(t, (<-runner).err, context.DeadlineExceeded)
		wantErr(t, (<-early).err, context.DeadlineExceeded)
		wantHeld(t, c, client.KindOnce, "f/k", 1, 1)
		<-late
		wantHeld(t, c, client.KindOnce, "f/k", 1, 0)
		wantEqual(t, "calls", []int{a.Calls(), b.Calls()}, []int{1, 0})
		wantEqual(t, "result", <-startDo(t.Context(), a, nil), flightOutcome{value: "first"})
	})
}

func TestTheResultOfALostRunIsDropped(t *testing.T) {
	withAndWithoutNow(t, func(t *testing.T, a, b *client.Client, now bool) {
		untilLost := func(ctx context.Context, _ client.Token) (any, error) {
			<-ctx.Done()
			wantRevoked(t, context.Cause(ctx))
			return "lost", nil
		}
		g := newFlight(a)
		runner, waiter := startDo(t.Context(), g, untilLost), startDo(t.Context(), newFlight(b), returning("b", time.Second))
		revokeHold(t, b, coordv1.Kind_KIND_ONCE, "f/k", now)
		wantEqual(t, "results", []any{(<-runner).value, (<-waiter).value}, []any{"b", "b"})

		<-startDo(within(t, time.Second), g, untilLost)
		waiter = startDo(t.Context(), g, returning("own", 0))
		revokeHold(t, b, coordv1.Kind_KIND_ONCE, "f/k", now)
		wantEqual(t, "result of the caller that still waits", (<-waiter).value, "own")

		<-startDo(within(t, time.Second), g, untilLost)
		revokeHold(t, b, coordv1.Kind_KIND_ONCE, "f/k", now)
		time.Sleep(time.Second)
		wantEqual(t, "calls without a caller", g.Calls(), 0)
		wantHeld(t, b, client.KindOnce, "f/k", 0, 0)
	})
}

func TestFlightRunsNothingWithoutTheCluster(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		cluster.Pause(c)
		wantErr(t, (<-startDo(within(t, time.Minute), newFlight(c), nil)).err, context.DeadlineExceeded)
		cluster.Resume(c)
		wantHeld(t, c, client.KindOnce, "f/k", 0, 0)
	})
}

func TestFlightAndDeadlocks(t *testing.T) {
	for _, patience := range []time.Duration{time.Second, time.Hour} {
		for _, sameProcess := range []bool{false, true} {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				a, b := cluster.Dial(), cluster.Dial()
				g := newFlight(a)
				needsLock := func(ctx context.Context, _ client.Token) (any, error) {
					time.Sleep(2 * time.Second)
					return nil, b.Mutex("m").Do(ctx, func(context.Context, client.Token) error { return nil })
				}
				if sameProcess {
					b = a
				} else {
					startDo(t.Context(), newFlight(b), needsLock)
				}
				h := must(a.Mutex("m").LockContext(t.Context()))(t)
				startDo(client.ContextWithHold(within(t, patience), h), g, needsLock)
				second := startDo(t.Context(), g, nil)
				time.Sleep(3 * time.Second)
				testenv.Must(t, h.Unlock(t.Context()))
				if err := (<-second).err; strings.Contains(fmt.Sprint(err), "deadlock") != (patience == time.Hour) {
					t.Errorf("the holder of the lock waits for %v, and the error is %v", patience, err)
				}
			})
		}
	}
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		g := newFlight(cluster.Dial())
		needs := func(key string, f flightFunc) flightFunc {
			return func(ctx context.Context, _ client.Token) (any, error) { return g.Do(ctx, key, f) }
		}
		wantErr(t, errOf(g.Do(t.Context(), "k", needs("k", nil))), client.ErrDeadlock)
		wantErr(t, errOf(g.Do(within(t, time.Minute), "a", needs("b", needs("a", nil)))), client.ErrDeadlock)
	})
}

func TestFlightStopsWithItsClient(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b, c := cluster.Dial(), cluster.Dial(), cluster.Dial()
		runner := startDo(t.Context(), newFlight(a), returning("a", 5*time.Second))
		g, h := newFlight(b), must(b.Mutex("m").LockContext(t.Context()))(t)
		plain, underHold := startDo(t.Context(), g, nil), startDo(h.Context(), g, nil)
		go func() { wantErr(t, b.Shutdown(t.Context()), nil) }()
		testenv.Must(t, a.Shutdown(t.Context()))
		wantErr(t, (<-plain).err, client.ErrClientClosed)
		wantEqual(t, "results", []any{(<-runner).value, (<-underHold).value}, []any{"a", "a"})
		wantErr(t, errOf(g.Do(t.Context(), "k", nil)), client.ErrClientClosed)
		testenv.Must(t, h.Unlock(t.Context()))

		runner = startDo(t.Context(), newFlight(c), func(ctx context.Context, _ client.Token) (any, error) {
			<-ctx.Done()
			return "late", nil
		})
		testenv.Must(t, c.Close())
		wantErr(t, (<-runner).err, client.ErrClientClosed)
	})
}

func TestFlightRefusesInvalidArguments(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		wantErr(t, errOf(client.NewFlight[any](c, "").Do(t.Context(), "k", nil)), client.ErrInvalid)
		wantErr(t, errOf(newFlight(c, client.WithKeep(-1)).Do(t.Context(), "k", nil)), client.ErrInvalid)
		for key, want := range map[string]error{"": nil, strings.Repeat("k", 254): nil, strings.Repeat("k", 255): client.ErrInvalid, "\n": client.ErrInvalid} {
			wantErr(t, errOf(newFlight(c).Do(t.Context(), key, returning(1, 0))), want)
		}
		for i, stored := range []any{nil, 7, map[string]any{"Value": 1}, map[string]any{"error": nil, "value": 1}} {
			client.OnceValue(c, fmt.Sprint("f/", i), func() any { return stored })()
			wantErr(t, errOf(newFlight(c).Do(t.Context(), fmt.Sprint(i), nil)), client.ErrMismatch)
		}
	})
}

func TestFlightLeavesNothing(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		g := newFlight(c)
		time.Sleep(10 * time.Second)
		goroutines := runtime.NumGoroutine()
		var last atomic.Int64
		var callers sync.WaitGroup
		for range 500 {
			callers.Go(func() {
				for i := last.Add(1); i <= int64(testenv.Size(2_000, 100_000)); i = last.Add(1) {
					key, failure := fmt.Sprint(i), []error{nil, errors.ErrUnsupported}[i%2]
					v, err := g.Do(t.Context(), key, func(context.Context, client.Token) (any, error) { return key, failure })
					if !errors.Is(err, failure) || err == nil && v != key {
						t.Errorf("key %s: %v, %v", key, v, err)
					}
				}
			})
		}
		callers.Wait()
		time.Sleep(time.Second)
		wantEqual(t, "calls of the flight and of the client", []int{g.Calls(), c.Calls()}, []int{0, 0})
		if more := runtime.NumGoroutine() - goroutines; more > 10 { // the cluster runs in this process too
			t.Errorf("%d goroutines are left", more)
		}
		list := must(coordv1.NewInspectServiceClient(c.Link()).ListObjects(t.Context(), &coordv1.ListObjectsRequest{}))(t)
		wantEqual(t, "objects", len(list.GetObjects()), 0)
	})
}

func TestCallersLeaveAHungRun(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var log logBook
		c := cluster.Dial(log.option())
		g, ctx := newFlight(c, client.WithKeep(time.Hour)), within(t, 10*time.Second)
		runner, waiter := startDo(t.Context(), g, returning("hung", 20*time.Second)), startDo(ctx, g, returning("new", 0))
		revokeHold(t, c, coordv1.Kind_KIND_ONCE, "f/k", true)
		wantEqual(t, "results", []any{(<-waiter).value, (<-startDo(ctx, g, nil)).value, (<-runner).value}, []any{"new", "new", "new"})
		wantEqual(t, "hung functions", log.find(hungWarning), []string{"once f/k"})
	})
}

func TestFlightDetectsADeadlockAmongManyCallers(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), within(t, 10*time.Second)
		g := newFlight(c)
		startDo(ctx, g, func(ctx context.Context, _ client.Token) (any, error) {
			time.Sleep(time.Second)
			return nil, c.Mutex("19").Do(ctx, func(context.Context, client.Token) error { return nil })
		})
		var callers sync.WaitGroup
		for i := range 20 {
			callers.Go(func() {
				err := c.Mutex(fmt.Sprint(i)).Do(ctx, func(ctx context.Context, _ client.Token) error { return errOf(g.Do(ctx, "k", nil)) })
				if i == 19 {
					wantErr(t, err, client.ErrDeadlock)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		callers.Wait()
	})
}
