package client_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// TestSweepOptions covers the handles that acquire holds.
func TestHandlesWithoutHoldsRefuseOptions(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx, idle, keep := cluster.Dial(), t.Context(), client.WithIdleTimeout(time.Hour), client.WithKeep(time.Hour)
		ch, wg, limiter := client.NewChan[int](c, "x", 9, idle), c.WaitGroup("x", idle), c.Limiter("x", 1, 1, idle)
		for _, err := range []error{
			client.NewMap[int, int](c, "x", keep).StoreContext(ctx, 1, 1),
			ch.SendContext(ctx, 1), errOf(ch.SendAll(ctx, slices.Values([]int{1}))), ch.CloseContext(ctx),
			ch.SetRetryPolicy(ctx, client.RetryPolicy{Backoff: time.Second}),
			wg.AddContext(ctx, 1), wg.AddContext(ctx, -1), wg.GoContext(ctx, func(context.Context) {}), wg.WaitContext(within(t, time.Second)),
			limiter.Wait(ctx), limiter.SetLimitContext(ctx, 2),
		} {
			wantInvalid(t, err, "does not apply to this kind of object")
		}
	})
}

func TestDurationsWithoutUnitAreRefused(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		nothing := func(context.Context, client.Token) error { return nil }
		closed, jobs := client.NewChan[int](c, "closed", 1), client.NewChan[int](c, "jobs", 1)
		closed.Close()
		withSetting := func(d time.Duration) []error {
			session, err := c.NewSession(ctx, client.WithEndEarly(d))
			if err == nil {
				defer session.Close()
			}
			return []error{
				err,
				c.Mutex("m", client.WithMinHold(d)).Do(ctx, nothing),
				c.Mutex("m", client.WithLockDelay(d)).Do(ctx, nothing),
				c.Mutex("m", client.WithGrace(d)).Do(ctx, nothing),
				c.Once("o", client.WithKeep(d)).DoContext(ctx, nothing),
				errOf(client.NewFlight[int](c, "f", client.WithKeep(d)).Do(ctx, "k", func(context.Context, client.Token) (int, error) { return 1, nil })),
				c.Shards("s", 1, client.WithGrace(d)).Run(ctx, "", func(context.Context, int, client.Token) error { return nil }),
				client.NewChan[int](c, "closed", 1, client.WithMaxWorkerBackoff(d)).Work(ctx, 1, nil),
				jobs.SetRetryPolicy(ctx, client.RetryPolicy{Backoff: d}),
				jobs.SetRetryPolicy(ctx, client.RetryPolicy{MaxBackoff: d}),
			}
		}
		for _, err := range withSetting(300) {
			wantInvalid(t, err, "write 300*time.Second")
		}
		testenv.Must(t, errors.Join(withSetting(0)...))
		testenv.Must(t, errors.Join(withSetting(time.Millisecond)...))

		// A delay or timeout is often computed, so it can be tiny.
		testenv.Must(t, jobs.SendAfter(ctx, 1, 300))
		must(client.Select(ctx, client.After(300)))(t)
	})
}

func TestSelectRefusesToDropOptions(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		lock := func(opts ...client.HandleOption) client.Case { return c.Mutex("m", opts...).OnLock() }
		once := func(opts ...client.HandleOption) client.Case { return c.Once("o", opts...).OnDone() }
		recv := func(opts ...client.HandleOption) client.Case { return client.NewChan[int](c, "c", 1, opts...).OnRecv() }
		note, priority := client.WithNote, client.WithPriority
		for text, cases := range map[string][]client.Case{
			"must have the same one":       {lock(note("a")), once(note("b"))},
			"has 2 instead of 1":           {lock(priority(1)), once(priority(2))},
			"channel c has 0 instead of 1": {recv(), lock(priority(1))},
			"election e has 0 instead of":  {lock(priority(1)), c.Election("e").OnCampaign("")},
		} {
			wantInvalid(t, errOf(client.Select(within(t, time.Second), cases...)), text)
		}
		for _, cases := range [][]client.Case{
			{lock(note("a")), once(note("a")), recv()},
			{once(), lock(priority(-1))},
			{lock(), recv(priority(1))},
			{lock(priority(1)), recv(priority(1)), client.After(1)},
		} {
			if held, ok := must(client.Select(within(t, time.Second), cases...))(t).(*client.HoldCase); ok {
				testenv.Must(t, held.Hold.Unlock(t.Context()))
			}
		}
	})
}

func TestCondRefusesToDropOptions(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		wait := func(cond *client.Cond, from *client.Mutex) (*client.Hold, error) {
			time.AfterFunc(time.Second, c.Cond("c", c.Mutex("m")).Signal)
			return cond.WaitContext(ctx, must(from.LockContext(within(t, time.Second)))(t))
		}
		plain, noted, urgent := c.Mutex("m"), c.Mutex("m", client.WithNote("why")), c.Mutex("m", client.WithPriority(1))
		wantInvalid(t, errOf(wait(c.Cond("c", plain), urgent)), "without WithPriority")
		wantInvalid(t, errOf(wait(c.Cond("c", noted), plain)), "lacks the options")
		wantInvalid(t, errOf(wait(c.Cond("c", plain, client.WithNote("\xff")), plain)), "not valid UTF-8")
		wantInvalid(t, errOf(wait(c.Cond("c", plain, client.WithGrace(time.Second)), plain)), "WithGrace does not apply")
		urgent.Lock()
		mustPanic(t, client.ErrInvalid, c.Cond("c", urgent).Wait)
		testenv.Must(t, c.Cond("c", urgent).SignalContext(ctx)) // a signal drops nothing
		urgent.Unlock()

		h := must(wait(c.Cond("c", plain), noted))(t)
		wantEqual(t, "note after the wait", must(c.Describe(ctx, client.KindLock, "m"))(t).Holders[0].Note, "why")
		testenv.Must(t, h.Unlock(ctx))
	})
}

func TestCondRefusesContextThatCannotBeCancelled(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		mu := c.Mutex("m")
		for _, parent := range []func(*client.Hold) context.Context{
			(*client.Hold).Context,
			func(h *client.Hold) context.Context { return client.ContextWithHold(t.Context(), h) },
		} {
			h := must(mu.LockContext(t.Context()))(t)
			ctx, cancel := context.WithCancel(parent(h))
			signal := time.AfterFunc(time.Second, c.Cond("c", mu).Signal)
			_, err := c.Cond("c", mu).WaitContext(ctx, h)
			signal.Stop()
			cancel()
			if !errors.Is(err, client.ErrInvalid) || errors.Is(err, context.Canceled) {
				t.Fatalf("got the error %v, want only ErrInvalid", err)
			}
			wantHeld(t, c, client.KindLock, "m", 0, 0)
			wantHeld(t, c, client.KindCond, "c", 0, 0)
		}
	})
}
