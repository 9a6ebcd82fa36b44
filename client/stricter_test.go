package client_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// allowed calls Allow on each limiter every 10 ms for a second, and counts the successes.
func allowed(limiters ...*client.Limiter) (n int) {
	for range 100 {
		for _, l := range limiters {
			if l.Allow() {
				n++
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	return n
}

// exhaust acquires single permits until there are none, and returns their number.
func exhaust(s *client.Semaphore) (n int64) {
	for s.TryAcquire(1) {
		n++
	}
	return n
}

func TestAllowAppliesTheStricterSettings(t *testing.T) {
	type settings struct {
		rate  client.Limit
		burst int
	}
	for name, tt := range map[string]struct {
		stored, own settings
		want        int
	}{
		"a lower rate":           {settings{100, 10}, settings{10, 10}, 19},
		"a limit for no limit":   {settings{client.Inf, 1}, settings{10, 10}, 19},
		"no limit for a limit":   {settings{10, 10}, settings{client.Inf, 0}, 19},
		"a lower burst":          {settings{1, 50}, settings{1, 5}, 5},
		"a higher rate":          {settings{10, 10}, settings{100, 10}, 19},
		"a slightly higher rate": {settings{8, 1}, settings{10, 1}, 8},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				cluster.Dial().Limiter("l", tt.stored.rate, tt.stored.burst).Allow()
				time.Sleep(time.Second)
				a, b := cluster.Dial().Limiter("l", tt.own.rate, tt.own.burst), cluster.Dial().Limiter("l", tt.own.rate, tt.own.burst)
				wantEqual(t, "the reported settings", settings{a.Limit(), a.Burst()}, tt.stored)
				wantEqual(t, "calls of both replicas", allowed(a, b), tt.want)
			})
		})
	}
}

func TestLoweredRateInARollingRelease(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		old, lower, lowest := c.Limiter("l", 50, 10), c.Limiter("l", 10, 2), c.Limiter("l", 1, 1)
		testenv.Must(t, old.Wait(t.Context()))
		wantEqual(t, "both releases together", allowed(lower, old), 58)
		testenv.Must(t, old.Wait(t.Context()))
		wantEqual(t, "a second reduction", allowed(lowest), 1)
		wantEqual(t, "a rollback", allowed(old), 59)

		old.SetLimit(20)
		time.Sleep(time.Second)
		wantEqual(t, "settings after SetLimit", fmt.Sprint(lowest.Limit(), lowest.Burst()), "20 10")
		wantEqual(t, "calls after SetLimit", allowed(lowest), 29)
	})
}

func TestReserveAppliesTheStricterSettings(t *testing.T) {
	for stored, own := range map[client.Limit]client.Limit{10: 1, 1: 10} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			c := cluster.Dial()
			c.Limiter("l", stored, 1).Allow()
			time.Sleep(time.Second)
			l := c.Limiter("l", own, 1)
			first, second := l.Reserve(), l.Reserve()
			wantEqual(t, "delays", fmt.Sprint(first.Delay(), second.Delay()), "0s 1s")
			second.Cancel()
			wantEqual(t, "delay after Cancel", l.Reserve().Delay(), time.Second)
			wantEqual(t, "more than the burst", l.ReserveN(2).OK(), false)
		})
	}
}

func TestLoweredSemaphoreLimitInARollingRelease(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		old, a, b := cluster.Dial().Semaphore("s", 10), c.Semaphore("s", 3), cluster.Dial().Semaphore("s", 3)
		testenv.Must(t, old.Acquire(ctx, 10))
		wantEqual(t, "permits while the old release has all", exhaust(a), 0)
		old.Release(5)
		synctest.Wait()
		wantEqual(t, "more than the program's limit", a.TryAcquire(4), false)
		wantEqual(t, "permits of the new release", fmt.Sprint(a.TryAcquire(2), exhaust(b)), "true 1")
		wantEqual(t, "permits left for the old release", exhaust(old), 2)
		old.Release(7)
		a.Release(1)
		synctest.Wait()
		wantEqual(t, "permits after a partial release", exhaust(b), 1)
		a.Release(1)
		b.Release(2)

		time.Sleep(2 * time.Minute)
		wantErr(t, errOf(c.Describe(ctx, client.KindSemaphore, "s@limit=3")), client.ErrNotFound)
		wantEqual(t, "permits after a rollback", exhaust(old), 10)
		old.Release(10)
		testenv.Must(t, old.Resize(ctx, 6))
		wantEqual(t, "permits after Resize", exhaust(a), 6)
	})
}

func TestStricterSettingsApplyToTheLongestNames(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		for _, end := range []string{"aa", "ab"} { // the names must not share a companion
			name := strings.Repeat("é", 127) + end
			c.Limiter(name, 1, 3).Allow()
			c.Semaphore(name, 3).TryAcquire(1)
			l := c.Limiter(name, 1, 1)
			wantEqual(t, "tokens", fmt.Sprint(l.Allow(), l.Allow(), l.Reserve().Delay()), "true false 1s")
			wantEqual(t, "permits", exhaust(c.Semaphore(name, 1)), 1)
		}
	})
}
