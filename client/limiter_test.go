package client_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// Handles of one limiter have to agree on its settings, until somebody sets them.
func TestLimiterSettings(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b, ctx := cluster.Dial(), cluster.Dial(), t.Context()
		first, other, stored := a.Limiter("l", 1, 3), b.Limiter("l", 2, 3), b.Limiter("l", 0, -1)
		read := func(l *client.Limiter) string { return fmt.Sprint(l.Limit(), l.Burst(), l.Tokens()) }
		wantEqual(t, "a limiter that is not stored", read(first), "1 3 3")
		wantEqual(t, "the same without settings", read(stored), "0 0 0")
		wantErr(t, stored.Wait(ctx), client.ErrNotFound)

		testenv.Must(t, errors.Join(first.Wait(ctx), stored.Wait(ctx)))
		wantEqual(t, "the stored limiter", read(other), "1 3 1")
		wantEqual(t, "error", fmt.Sprint(other.Wait(ctx)),
			"limiter l: existing object differs: it has a different rate or burst (its burst is 3); use the existing values, or call SetLimit and SetBurst")

		other.SetLimit(5)
		testenv.Must(t, other.AllowContext(ctx, 1))
		wantEqual(t, "error", fmt.Sprint(first.AllowContext(ctx, 1)), "limiter l: would wait")
		wantEqual(t, "after SetLimit", read(first), "5 3 0")
		testenv.Must(t, a.Delete(ctx, client.KindLimiter, "l"))
		wantEqual(t, "after Delete", read(first), "1 3 3")
	})
}

func TestLimiterArguments(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		l := c.Limiter("l", 1, 3)
		for text, err := range map[string]error{
			"name is empty":                   c.Limiter("", 1, 1).Wait(ctx),
			"rate -1":                         c.Limiter("l", -1, 1).Wait(ctx),
			"rate NaN":                        l.SetLimitContext(ctx, client.Limit(math.NaN())),
			"burst -2":                        c.Limiter("l", 1, -2).Adjust(ctx, 1),
			"burst -1":                        l.SetBurstContext(ctx, -1),
			"-1 tokens":                       l.AllowContext(ctx, -1),
			"0 tokens":                        errOf(client.Select(ctx, l.OnWait(0))),
			"requested 4, but the burst is 3": errOf(l.ReserveContext(ctx, 4)),
			"one call can take at most":       l.WaitN(ctx, math.MaxInt),
			"not between -1099511627776 and 1099511627776": l.Adjust(ctx, math.MinInt),
			"WithGroup does not apply":                     c.Limiter("l", 1, 3, client.WithGroup("g")).Wait(ctx),
			"zero Limiter":                                 errOf(client.Select(ctx, new(client.Limiter).OnWait(1), l.OnWait(1))),
		} {
			wantInvalid(t, err, text)
		}
		testenv.Must(t, c.Limiter("huge", client.Limit(math.Inf(1)), math.MaxInt).Wait(within(t, 1000*24*time.Hour)))
		testenv.Must(t, l.WaitN(ctx, 3))
		wantErr(t, l.Wait(within(t, time.Millisecond)), context.DeadlineExceeded)
	})
}

// wantInvalid checks that err is an ErrInvalid that contains text.
func wantInvalid(t *testing.T, err error, text string) {
	t.Helper()
	if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want ErrInvalid with %q", err, text)
	}
}

// A debt delays the next call, and returned tokens serve it.
func TestLimiterAdjust(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		l, ctx, began := cluster.Dial().Limiter("l", 1, 2), t.Context(), time.Now()
		testenv.Must(t, l.Adjust(ctx, 10))
		done := begin(func() error { return l.Wait(ctx) })
		testenv.Must(t, errors.Join(l.Adjust(ctx, -6), <-done))
		wantAfter(t, began, 3*time.Second)
		testenv.Must(t, l.Adjust(ctx, -100))
		wantEqual(t, "tokens", l.Tokens(), 2)
	})
}

// A Select takes tokens only if it chooses them.
func TestLimiterInSelect(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx, began := cluster.Dial(), t.Context(), time.Now()
		l, ch := c.Limiter("l", 1, 2), client.NewChan[int](c, "c", 1)
		tokens, job, none := l.OnWait(2), ch.OnRecv(), client.Default()
		ch.Send(1)
		for i, want := range []client.Case{job, tokens, none} {
			if must(client.SelectOrdered(ctx, job, tokens, none))(t) != want {
				t.Errorf("Select %d chose another case", i)
			}
		}
		must(client.Select(ctx, job, tokens))(t)
		wantAfter(t, began, 2*time.Second)
	})
}

// Waiters keep their order over a change of the leader, and a small one does not overtake a large one.
func TestLimiterLostLeader(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b, began := cluster.Dial().Limiter("l", 2, 4), cluster.Dial().Limiter("l", 2, 4), time.Now()
		testenv.Must(t, a.WaitN(t.Context(), 4))
		large := begin(func() error { return a.WaitN(t.Context(), 4) })
		cluster.AwaitWaiters(client.KindLimiter, "l", 1)
		small := begin(func() error { return b.Wait(t.Context()) })
		cluster.AwaitWaiters(client.KindLimiter, "l", 2)
		cluster.KillLeader()
		testenv.Must(t, <-small)
		wantEqual(t, "the large call came first", len(large), 1)
		testenv.Must(t, <-large)
		if took := time.Since(began); took < 2500*time.Millisecond {
			t.Errorf("5 tokens came in %v", took)
		}
	})
}

// Without a leader Allow is false after a second, and the bucket does not refill.
func TestLimiterWithoutLeader(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		l := cluster.Dial(client.WithTTL(time.Hour)).Limiter("l", 1, 100)
		testenv.Must(t, l.WaitN(t.Context(), 90))
		cluster.Partition()
		for range 20 {
			began := time.Now()
			wantEqual(t, "Allow", l.Allow(), false)
			wantAfter(t, began, time.Second)
		}
		cluster.Heal()
		if tokens := l.Tokens(); tokens < 7 || tokens > 15 {
			t.Errorf("10 tokens have become %v", tokens)
		}
	})
}

// A waiter goes on in the next session, and a reservation can be canceled there.
func TestLimiterLostSession(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		l := c.Limiter("l", client.Every(time.Hour), 5)
		testenv.Must(t, l.WaitN(t.Context(), 5))
		r := l.ReserveN(5)
		done := begin(func() error { return l.Wait(t.Context()) })
		loseSession(cluster, c)
		wantEqual(t, "reserved", must(c.Describe(t.Context(), client.KindLimiter, "l"))(t).Reserved, 5)
		r.Cancel()
		testenv.Must(t, errors.Join(l.Adjust(t.Context(), -3), <-done))
		wantEqual(t, "tokens", math.Round(l.Tokens()), 2)
	})
}

// If tokens and a cancellation cross, the caller gets the tokens, or learns that they may be spent.
func TestLimiterCancelCrossesGrant(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		l := c.Limiter("l", 0, 10)
		cluster.Pause(c)
		time.AfterFunc(150*time.Millisecond, func() { cluster.Resume(c) })
		testenv.Must(t, l.Wait(within(t, 100*time.Millisecond)))
		wantEqual(t, "tokens", l.Tokens(), 9)

		cluster.Pause(c)
		began := time.Now()
		wantErr(t, l.Wait(within(t, 100*time.Millisecond)), context.DeadlineExceeded, client.ErrUnknown)
		wantAfter(t, began, 200*time.Millisecond)
		wantErr(t, errOf(l.ReserveContext(within(t, time.Millisecond), 1)), client.ErrUnknown)
		wantErr(t, l.Adjust(within(t, time.Millisecond), 1), client.ErrUnknown)
		wantErr(t, l.AllowContext(t.Context(), 1), client.ErrUnavailable, client.ErrUnknown)
		cluster.Resume(c)
	})
}

func TestLimiterOfClosedClient(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		l := c.Limiter("l", 1, 1)
		testenv.Must(t, l.Wait(t.Context()))
		r, done := l.Reserve(), begin(func() error { return l.Wait(t.Context()) })
		testenv.Must(t, c.Close())
		if err := <-done; !errors.Is(err, client.ErrClientClosed) || errors.Is(err, client.ErrUnknown) {
			t.Errorf("Wait: %v", err)
		}
		r.Cancel()
		wantEqual(t, "Allow", l.Allow(), false)
	})
}
