package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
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
	out := demotest.Run(t)
	if !strings.Contains(out, "w1 is killed") || !strings.Contains(out, "all 12 jobs are done, each acknowledged once") {
		t.Error(out)
	}
}

// If a worker loses its connection while it works, another one does its job. Each job is
// acknowledged once.
func TestWorkerDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 3)
		var mu sync.Mutex
		said := make(map[string]int)
		part := func(name string) demo.Env {
			return demo.Env{Name: name, Run: "test", Say: func(format string, args ...any) {
				mu.Lock()
				defer mu.Unlock()
				said[fmt.Sprintf(format, args...)]++
			}}
		}
		const all = 100
		dead := cluster.Dial(client.WithTTL(ttl))
		stuck := make(chan int, 1)
		var working sync.WaitGroup
		working.Go(func() {
			err := work(t.Context(), dead, part("dead"), func(ctx context.Context, j job) error {
				stuck <- j.ID
				cluster.Pause(dead)
				time.Sleep(time.Minute) // ignores its ctx
				cluster.Resume(dead)
				return nil
			})
			if err != nil {
				t.Errorf("the worker must go on after its loss: %v", err)
			}
		})
		working.Go(func() {
			if err := feed(t.Context(), cluster.Dial(), part("feeder"), all); err != nil {
				t.Error(err)
			}
		})
		lost := <-stuck
		for i := range 3 {
			working.Go(func() {
				name := fmt.Sprint("w", i)
				err := work(t.Context(), cluster.Dial(), part(name), func(context.Context, job) error {
					time.Sleep(takes)
					return nil
				})
				if err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		working.Wait()
		for id := range all {
			if n := said[fmt.Sprintf("did job %d", id+1)]; n != 1 {
				t.Errorf("job %d was acknowledged %d times", id+1, n)
			}
		}
		if said[fmt.Sprintf("begins job %d, attempt 2", lost)] != 1 {
			t.Errorf("no other worker began job %d", lost)
		}
	})
}

// A worker finishes its job when its ctx ends.
func TestContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		c := cluster.Dial()
		var said []string
		p := demo.Env{Name: "w", Run: "test", Say: func(format string, args ...any) { said = append(said, fmt.Sprintf(format, args...)) }}
		if err := client.NewChan[job](c, "test/jobs", capacity).SendContext(t.Context(), job{7}); err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		err := work(ctx, c, p, func(ctx context.Context, _ job) error {
			stop()
			return ctx.Err()
		})
		if ctx.Err() == nil || err != nil || len(said) != 2 || said[1] != "did job 7" {
			t.Errorf("%v; the worker printed %q", err, said)
		}
	})
}
