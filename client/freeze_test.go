package client_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// shortCalls are calls that cannot wait until the usual timeouts have found a dead connection. Each reports success.
var shortCalls = map[string]func(context.Context, *client.Client) bool{
	"TryLock":    func(_ context.Context, c *client.Client) bool { return c.Mutex("m").TryLock() },
	"TryAcquire": func(_ context.Context, c *client.Client) bool { return c.Semaphore("s", 1).TryAcquire(1) },
	"Allow":      func(_ context.Context, c *client.Client) bool { return c.Limiter("l", 1, 1).Allow() },
	"TrySend":    func(_ context.Context, c *client.Client) bool { return client.NewChan[int](c, "c", 1).TrySend(1) },
	"Ping":       func(ctx context.Context, c *client.Client) bool { return c.Ping(ctx) == nil },
	"LockContext": func(ctx context.Context, c *client.Client) bool {
		return errOf(c.Mutex("m").LockContext(ctx)) == nil
	},
	"Describe": func(ctx context.Context, c *client.Client) bool {
		return errors.Is(errOf(c.Describe(ctx, client.KindLock, "m")), client.ErrNotFound)
	},
	"LoadStale": func(ctx context.Context, c *client.Client) bool {
		_, _, _, err := client.NewMap[string, int](c, "map").LoadStale(ctx, "k")
		return err == nil
	},
}

func TestShortCallsAfterFreeze(t *testing.T) {
	for name, call := range shortCalls {
		for _, tt := range []struct {
			freeze time.Duration // the lease lasts 10 s
			nodes  int
			fleet  int64
		}{{3 * time.Second, 1, 1}, {12 * time.Second, 3, 1}, {12 * time.Second, 3, 5000}, {time.Minute, 1, 5000}} {
			t.Run(fmt.Sprint(name, tt), func(t *testing.T) {
				inBubble(t, tt.nodes, func(t *testing.T, cluster *coordtest.Cluster) {
					var d dam
					c := cluster.Dial(client.WrapConns(d.wrap), client.WithTTL(10*time.Second))
					time.Sleep(1100 * time.Millisecond) // until it has connected to the followers
					c.JoinFleet(tt.fleet)
					d.close()
					c.Suspend(tt.freeze)
					wantEqual(t, "success", call(within(t, 500*time.Millisecond), c), true)
				})
			})
		}
	}
}

// A serverless function is frozen after every request.
func TestRepeatedFreezes(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var d dam
		c := cluster.Dial(client.WrapConns(d.wrap), client.WithTTL(10*time.Second))
		for range 10 {
			h := must(c.Mutex("m").TryLockContext(t.Context()))(t)
			testenv.Must(t, h.Unlock(t.Context()))
			synctest.Wait()
			d.close()
			c.Suspend(12 * time.Second)
		}
	})
}

// The client opens no session until the work under a lost hold has had time to stop.
func TestTryLockAfterFreezeThatCostAHold(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var d dam
		c := cluster.Dial(client.WrapConns(d.wrap), client.WithTTL(10*time.Second))
		h := must(c.Mutex("other").LockContext(t.Context()))(t)
		synctest.Wait()
		d.close()
		c.Suspend(12 * time.Second)
		wantEqual(t, "TryLock", c.Mutex("m").TryLock(), true)
		wantErr(t, h.Unlock(t.Context()), client.ErrLost)
	})
}

// The cluster has probably forgotten that session, so it could not report whether the change took effect.
func TestNothingIsSentInASessionThatExpiredDuringAFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, sessions := new(scripted), make(chan uint64, 10)
		n.stream = func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
			for session := n.opened.Load(); ; sessions <- session {
				if _, err := s.Recv(); err != nil {
					return err
				}
			}
		}
		c := n.dial(t)
		synctest.Wait()
		c.Suspend(2 * time.Hour)
		wantErr(t, client.NewChan[int](c, "c", 1).SendContext(within(t, time.Second), 1), context.DeadlineExceeded)
		wantEqual(t, "session of the first frame", <-sessions, 2)
	})
}

func TestShortFreezeIsNoReasonForALargeFleetToReconnect(t *testing.T) {
	for fleet, want := range map[int64]int64{1: 2, 5000: 1} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			var d dam
			var dials atomic.Int64
			count := client.BeforeDial(func(context.Context) error { dials.Add(1); return nil })
			c := cluster.Dial(client.WrapConns(d.wrap), count, client.WithTTL(time.Hour))
			synctest.Wait()
			c.JoinFleet(fleet)
			d.close()
			c.Suspend(5 * time.Second)
			time.Sleep(2 * time.Second)
			wantEqual(t, fmt.Sprint("connections in a fleet of ", fleet), dials.Load(), want)
			d.lift()
		})
	}
}

func TestFreezeKeepsWorkingLink(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial(slowDial(func() time.Duration { return time.Millisecond }), client.WithTTL(time.Hour))
		link := c.Link()
		c.Suspend(time.Minute)
		time.Sleep(2 * time.Second)
		wantEqual(t, "same link", c.Link() == link, true)
	})
}
