package client_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

const hungWarning = `still running after.*object="(.*?)"`

func TestHungFunctionsAreLogged(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var log logBook
		var calls sync.WaitGroup
		defer calls.Wait()
		c, ctx := cluster.Dial(log.option()), within(t, 20*time.Second)
		hang := func(context.Context, client.Token) error { <-ctx.Done(); return nil }
		obey := func(ctx context.Context, _ client.Token) error { <-ctx.Done(); return nil }
		calls.Go(func() { _ = c.Election("e").Run(ctx, "", hang) })
		calls.Go(func() { _ = c.Once("o").DoContext(ctx, hang) })
		calls.Go(func() { _ = c.Mutex("m").Do(ctx, hang) })
		calls.Go(func() { _ = c.Mutex("healthy").Do(ctx, obey) })
		jobs := client.NewChan[int](c, "jobs", 1)
		jobs.Send(1)
		calls.Go(func() { _ = jobs.Work(ctx, 1, func(ctx context.Context, _ job) error { return hang(ctx, 0) }) })
		testenv.Must(t, c.WaitGroup("g").GoContext(ctx, func(context.Context) { <-ctx.Done() }))
		time.Sleep(time.Second)
		cluster.Pause(c)
		<-ctx.Done()
		wantEqual(t, "hung functions", slices.Sorted(slices.Values(log.find(hungWarning))), []string{"channel jobs", "election e", "lock m", "once o", "wait group g"})
	})
}

func TestShutdownWaitsForWaitGroupTasks(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, began := cluster.Dial(), time.Now()
		c.WaitGroup("g").Go(func() { time.Sleep(4 * time.Second) })
		testenv.Must(t, c.WaitGroup("g").GoContext(t.Context(), func(ctx context.Context) {
			time.Sleep(2 * time.Second)
			wantErr(t, c.Mutex("m").Do(ctx, func(context.Context, client.Token) error { return nil }), nil)
		}))
		testenv.Must(t, c.Shutdown(t.Context()))
		wantAfter(t, began, 4*time.Second)
		testenv.Must(t, cluster.Dial().WaitGroup("g").WaitContext(t.Context()))

		lost := cluster.Dial()
		lost.WaitGroup("g").Go(func() { <-t.Context().Done() })
		cluster.Pause(lost)
		testenv.Must(t, lost.Shutdown(within(t, time.Minute)))
	})
}

func TestReleasesReturnWhenTheLeaseHasEnded(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), within(t, 15*time.Second)
		jobs := client.NewChan[int](c, "jobs", 8)
		job := func() *client.Delivery[int] {
			jobs.Send(1)
			return must(jobs.RecvAck(ctx))(t)
		}
		failed, rejected := job(), job()
		permits := must(c.Semaphore("s", 2).AcquireHold(ctx, 2))(t)
		releases := map[string]func(context.Context) error{
			"Unlock":       must(c.Mutex("m").LockContext(ctx))(t).Unlock,
			"Resign":       must(c.Election("e").Campaign(ctx, ""))(t).Resign,
			"Ack":          job().Ack,
			"Nack":         job().Nack,
			"Requeue":      job().Requeue,
			"Fail":         func(ctx context.Context) error { return errOf(failed.Fail(ctx, nil)) },
			"Reject":       func(ctx context.Context) error { return rejected.Reject(ctx, nil) },
			"ReleaseSlots": func(ctx context.Context) error { return permits.ReleaseSlots(ctx, 0) },
		}
		cluster.Pause(c)
		var calls sync.WaitGroup
		for name, release := range releases {
			calls.Go(func() {
				if err := release(ctx); ctx.Err() != nil || !errors.Is(err, client.ErrUnknown) || errors.Is(err, context.Canceled) {
					t.Errorf("%s returned %v", name, err)
				}
			})
		}
		calls.Wait()
	})
}
