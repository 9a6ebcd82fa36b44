package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/examples/internal/demo"
	"coordd.dev/examples/internal/demo/demotest"
)

func TestMain(m *testing.M) { demotest.Main(m, main) }

func TestExample(t *testing.T) {
	var squares []string
	for line := range strings.Lines(demotest.Run(t)) {
		if n, _, ok := strings.Cut(line, " squared is "); ok {
			squares = append(squares, n)
		}
	}
	if got := strings.Join(squares, " "); got != "0 1 2 3 4 5 6 7 8 9 10 11" {
		t.Errorf("the results are in the order %s", got)
	}
}

func quiet(name string) demo.Env {
	return demo.Env{Name: name, Run: "test", Say: func(string, ...any) {}}
}

// Results arrive in any order and are returned in order, each one once, although a worker dies with
// a number. The count of numbers without a result is limited.
func TestOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		doomed, stop := context.WithCancel(t.Context())
		var begun, told atomic.Int64
		disorder, before := 0, -1
		var mu sync.Mutex
		var running, dying sync.WaitGroup
		worker := func(ctx context.Context, group *sync.WaitGroup, c *client.Client, name string, slow time.Duration) {
			group.Go(func() {
				err := work(ctx, c, quiet(name), func(_ context.Context, n int) (string, error) {
					begun.Add(1)
					if name == "dies" && n > 10 {
						cluster.Pause(c)
					}
					time.Sleep(slow)
					mu.Lock()
					defer mu.Unlock()
					if n < before {
						disorder++
					}
					before = n
					return fmt.Sprint(n), nil
				})
				if err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		worker(t.Context(), &running, cluster.Dial(), "fast", 10*time.Millisecond)
		worker(t.Context(), &running, cluster.Dial(), "slow", time.Second)
		worker(doomed, &dying, cluster.Dial(client.WithTTL(time.Second)), "dies", 100*time.Millisecond)
		next := 0
		err := fan(t.Context(), cluster.Dial(), quiet("fan"), []string{"fast", "slow", "dies"}, 100, func(r result) {
			if r.N != next || r.Text != fmt.Sprint(next) {
				t.Errorf("the result %+v was returned as number %d", r, next)
			}
			next++
			if n := begun.Load() - told.Add(1); n > window+1 { // one number is begun twice
				t.Errorf("%d numbers have no result yet", n)
			}
		})
		if err != nil || next != 100 || disorder == 0 {
			t.Errorf("%d results were returned, %d had arrived out of order: %v", next, disorder, err)
		}
		running.Wait()
		stop() // this worker is still without a connection
		dying.Wait()
	})
}
