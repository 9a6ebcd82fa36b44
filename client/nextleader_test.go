package client_test

import (
	"sync"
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
