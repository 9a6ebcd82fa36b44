package client_test

import (
	"iter"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

func TestObserveShards(t *testing.T) {
	withShards(t, 3, 6, func(t *testing.T, f *shardFixture) {
		f.opts = []client.HandleOption{client.WithLockDelay(time.Minute)}
		c := f.cluster.Dial()
		s, states := c.Shards("mail", 6), make(chan []client.Leader, 1000)
		go func() {
			for owners, err := range s.Observe(t.Context()) {
				if t.Context().Err() == nil {
					wantErr(t, err, nil)
				}
				states <- owners
			}
		}()
		check := func() {
			t.Helper()
			owners := <-states
			for len(states) > 0 {
				owners = <-states
			}
			for shard, o := range owners {
				read := must(s.Owner(t.Context(), shard))(t)
				f.mu.Lock()
				if want := f.owners[shard]; read.Value != want || o.Vacant != (want == "") || !o.Vacant && o.Value != want || o.Term != f.terms[shard] {
					t.Errorf("%q owns shard %d, but Observe has %+v and Owner %+v", want, shard, o, read)
				}
				f.mu.Unlock()
			}
		}
		check()
		a := f.join("a")
		check()
		for _, name := range []string{"mail/6", "mail/01", "mail/1/2", "mail/", "mail2/1"} {
			testenv.Must(t, must(c.Election(name).Campaign(t.Context(), "other"))(t).Resign(t.Context()))
		}
		time.Sleep(6 * time.Second)
		wantEqual(t, "states after changes of other elections", len(states), 0)
		f.cluster.KillLeader()
		f.join("b")
		time.Sleep(5 * time.Second)
		check()
		f.cluster.Pause(a.Client)
		time.Sleep(15 * time.Second)
		f.wantShares("b:3")
		check()
	})
}

func TestObserveListsAgainAfterItHasMissedChanges(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		first := must(c.Election("mail/0").Campaign(t.Context(), "a"))(t)
		next, stop := iter.Pull2(c.Shards("mail", 2).Observe(within(t, time.Minute)))
		defer stop()
		wantVacant := func(want ...bool) {
			owners, err, _ := next()
			testenv.Must(t, err)
			wantEqual(t, "vacant", []bool{owners[0].Vacant, owners[1].Vacant}, want)
		}
		wantVacant(false, true)
		cluster.KillLeader().Restart() // ends the watch, which the loop does not notice before it goes on
		testenv.Must(t, first.Resign(t.Context()))
		second := must(c.Election("mail/1").Campaign(t.Context(), "b"))(t)
		large := client.NewMap[int, string](c, "large")
		for range testenv.Size(1, 1_100) { // at full size, more than the 64 MiB that the journal keeps
			testenv.Must(t, large.StoreContext(t.Context(), 0, strings.Repeat("x", 64_000)))
		}
		wantVacant(true, false)
		testenv.Must(t, second.Resign(t.Context()))
	})
}
