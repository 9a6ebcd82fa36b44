package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// crashLoop starts a worker several times. Each process dies after the given lifetime.
func (f *shardFixture) crashLoop(times int, ttl, lifetime time.Duration) {
	for range times {
		w := f.start(f.cluster.Dial(client.WithTTL(ttl)), "crashing")
		time.Sleep(lifetime)
		f.cluster.Pause(w.Client)
		w.stop()
		testenv.Must(f.t, w.Close())
		<-w.done //nolint:errcheck // the worker was stopped, so any result will do
		time.Sleep(time.Second)
	}
}

func TestACrashLoopCostsOneShare(t *testing.T) {
	for ttl, lifetime := range map[time.Duration]time.Duration{10 * time.Second: 700 * time.Millisecond, time.Minute: 25 * time.Second} {
		withShards(t, 1, 12, func(_ *testing.T, f *shardFixture) {
			f.join("a")
			f.join("b")
			for range 5 {
				f.crashLoop(1, ttl, lifetime)
				f.wantShares("a:4 b:4")
			}
			time.Sleep(ttl)
			f.wantShares("a:6 b:6")
		})
	}
}

func TestAWorkerIsReplacedDuringACrashLoop(t *testing.T) {
	withShards(t, 1, 12, func(_ *testing.T, f *shardFixture) {
		old := f.join("old")
		f.crashLoop(4, time.Hour, time.Second)
		f.join("new")
		old.stop()
		time.Sleep(time.Second)
		if got := f.shares()["new"]; got < 3 { // three dead processes still wait for one shard each
			f.t.Errorf("the new worker owns %d shards, want at least 3", got)
		}
	})
}

func TestJoinsAreQuickWithALongTTL(t *testing.T) {
	withShards(t, 1, 12, func(t *testing.T, f *shardFixture) {
		for workers := 1; workers <= 3; workers++ {
			f.start(f.cluster.Dial(client.WithTTL(time.Hour)), fmt.Sprint(workers))
			time.Sleep(300 * time.Millisecond)
			f.wantEven(workers)
			wantEqual(t, "moves", f.moves(), 12/workers)
		}
	})
}

func TestWorkersWaitForEachOtherAfterAnOutage(t *testing.T) {
	for returning := 2; returning <= 3; returning++ {
		withShards(t, 1, 12, func(t *testing.T, f *shardFixture) {
			for _, w := range []*shardWorker{f.join("a"), f.join("b"), f.join("c")} {
				f.cluster.Pause(w.Client)
			}
			time.Sleep(15 * time.Second)
			f.moves()
			for _, w := range f.workers[:returning] {
				f.cluster.Resume(w.Client)
				time.Sleep(time.Second)
			}
			time.Sleep(10 * time.Second)
			f.wantEven(returning)
			wantEqual(t, "functions started", f.moves(), 12)
		})
	}
}

func TestAWorkerRecreatesADeletedSet(t *testing.T) {
	withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
		a := f.join("a")
		revokeHold(t, a.Client, coordv1.Kind_KIND_SEMAPHORE, "mail", true)
		time.Sleep(time.Second)
		testenv.Must(t, a.Delete(t.Context(), client.KindSemaphore, "mail"))
		time.Sleep(5 * time.Second)
		f.wantShares("a:4")
	})
}

func TestAHungFunctionAffectsOnlyItsShard(t *testing.T) {
	for _, revoked := range []bool{false, true} {
		withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
			var log logBook
			hung := make(chan struct{})
			f.work = func(ctx context.Context, _ string, shard int) error {
				if <-ctx.Done(); shard == 2 {
					<-hung
				}
				return nil
			}
			a := f.start(f.cluster.Dial(log.option()), "a")
			time.Sleep(time.Second)
			if f.moves(); revoked {
				revokeHold(t, a.Client, coordv1.Kind_KIND_SEMAPHORE, "mail", false)
			} else {
				f.cluster.Pause(a.Client)
				time.Sleep(12 * time.Second)
				f.cluster.Resume(a.Client)
			}
			time.Sleep(10 * time.Second)
			wantEqual(t, "functions restarted", f.moves(), 3)
			wantEqual(t, "hung functions", log.find(hungWarning), []string{"election mail/2"})
			close(hung)
			time.Sleep(time.Second)
			wantEqual(t, "functions restarted", f.moves(), 1)
		})
	}
}
