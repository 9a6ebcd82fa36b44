package client_test

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// A new call, a call that waited before and a watch all go on as soon as a vanished leader has a successor.
func TestVanishedLeader(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		ctx, ttl := t.Context(), client.WithTTL(time.Hour)
		holder, waiter, watcher := cluster.Dial(ttl), cluster.Dial(ttl), cluster.Dial(ttl)
		for _, idle := range []time.Duration{2 * time.Second, 40 * time.Second} { // less and more than one AwaitLeader
			name := idle.String()
			hold := must(holder.Mutex(name).LockContext(ctx))(t)
			var waiting sync.WaitGroup
			waiting.Go(func() { pass(waiter.Mutex(name)) })
			waiting.Go(func() {
				for l, err := range watcher.Election(name).Observe(ctx) {
					if err != nil {
						t.Error(err)
					}
					if !l.Vacant {
						return
					}
				}
			})
			time.Sleep(idle)
			cluster.Leader().Isolate()
			time.Sleep(300 * time.Millisecond) // until it has stepped down
			cluster.Leader()
			elected := time.Now()
			testenv.Must(t, hold.Unlock(ctx))
			must(holder.Election(name).Campaign(ctx, "v"))(t)
			waiting.Wait()
			if took := time.Since(elected); took > 100*time.Millisecond {
				t.Errorf("after %v without calls, the clients went on %v after the election", idle, took)
			}
			cluster.Heal()
		}
	})
}

// A client connects to one follower while the leader lives, and once to each node when it has died.
func TestConnectionsOfAFailover(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var dials atomic.Int64
		c := cluster.Dial(client.WrapConns(func(conn net.Conn) net.Conn {
			dials.Add(1)
			return conn
		}))
		dials.Store(0)
		time.Sleep(40 * time.Second)
		wantEqual(t, "connections to followers", dials.Swap(0), 1)
		cluster.KillLeader()
		pass(c.Mutex("m"))
		if n := dials.Load(); n > 2 {
			t.Errorf("the client connected %d times to two nodes", n)
		}
	})
}
