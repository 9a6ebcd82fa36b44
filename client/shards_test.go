package client_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// A shardFixture runs workers of the shards "mail", and checks that no shard has two owners and that terms rise.
type shardFixture struct {
	t       *testing.T
	cluster *coordtest.Cluster
	n       int
	opts    []client.HandleOption
	work    func(ctx context.Context, worker string, shard int) error // of the workers that start next; by default it waits for ctx
	workers []*shardWorker

	mu     sync.Mutex
	owners map[int]string
	terms  map[int]client.Token
	starts int
}

type shardWorker struct {
	*client.Client
	stop context.CancelFunc
	done chan error
}

func withShards(t *testing.T, nodes, n int, test func(t *testing.T, f *shardFixture)) {
	t.Helper()
	inBubble(t, nodes, func(t *testing.T, cluster *coordtest.Cluster) {
		f := &shardFixture{t: t, cluster: cluster, n: n, owners: map[int]string{}, terms: map[int]client.Token{}}
		f.work = func(ctx context.Context, _ string, _ int) error {
			<-ctx.Done()
			return ctx.Err()
		}
		test(t, f)
		for _, w := range f.workers {
			w.stop()
		}
		for _, w := range f.workers {
			if err, unchecked := <-w.done; unchecked {
				wantErr(t, err, context.Canceled)
			}
		}
	})
}

// join starts a worker, and waits for a second.
func (f *shardFixture) join(name string) *shardWorker {
	defer time.Sleep(time.Second)
	return f.start(f.cluster.Dial(), name)
}

func (f *shardFixture) start(c *client.Client, name string) *shardWorker {
	ctx, stop := context.WithCancel(f.t.Context())
	w := &shardWorker{c, stop, make(chan error, 1)}
	f.workers = append(f.workers, w)
	shards, work := c.Shards("mail", f.n, f.opts...), f.work
	go func() {
		defer close(w.done)
		w.done <- shards.Run(ctx, name, func(ctx context.Context, shard int, term client.Token) error {
			defer f.own(name, shard, term)()
			return work(ctx, name, shard)
		})
	}()
	return w
}

func (f *shardFixture) own(worker string, shard int, term client.Token) (end func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.owners[shard] != "" || term <= f.terms[shard] {
		f.t.Errorf("%s got shard %d with term %d, but its owner is %q and its term %d", worker, shard, term, f.owners[shard], f.terms[shard])
	}
	f.owners[shard], f.terms[shard] = worker, term
	f.starts++
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.owners, shard)
	}
}

// moves returns how many functions have begun since the last call.
func (f *shardFixture) moves() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer func() { f.starts = 0 }()
	return f.starts
}

func (f *shardFixture) shares() map[string]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	shares := map[string]int{}
	for _, worker := range f.owners {
		shares[worker]++
	}
	return shares
}

func (f *shardFixture) wantShares(want string) {
	f.t.Helper()
	wantEqual(f.t, "shares", fmt.Sprint(f.shares()), "map["+want+"]")
}

func (f *shardFixture) wantEven(workers int) {
	f.t.Helper()
	want := append(slices.Repeat([]int{f.n / workers}, workers-f.n%workers), slices.Repeat([]int{f.n/workers + 1}, f.n%workers)...)
	wantEqual(f.t, "shares", slices.Sorted(maps.Values(f.shares())), want)
}

func TestShardsMoveAsLittleAsPossible(t *testing.T) {
	withShards(t, 3, testenv.Size(37, 256), func(t *testing.T, f *shardFixture) {
		for m := 1; m <= 8; m++ {
			f.join(fmt.Sprint(m - 1))
			f.wantEven(m)
			wantEqual(t, "moves at a join", f.moves(), f.n/m)
		}
		f.cluster.KillLeader()
		time.Sleep(15 * time.Second)
		wantEqual(t, "moves with a new leader", f.moves(), 0)
		for left, i := range []int{3, 0, 7, 5, 1, 6, 2} {
			had := f.shares()[fmt.Sprint(i)]
			f.workers[i].stop()
			wantErr(t, <-f.workers[i].done, context.Canceled)
			time.Sleep(time.Second)
			f.wantEven(7 - left)
			wantEqual(t, "moves at a leave", f.moves(), had)
		}
		for shard := range f.n {
			wantHeld(t, f.workers[0].Client, client.KindElection, fmt.Sprint("mail/", shard), 1, 0)
		}
	})
}

func TestShardsHaveStandbys(t *testing.T) {
	withShards(t, 1, 2, func(_ *testing.T, f *shardFixture) {
		a := f.join("a")
		f.join("b")
		f.join("c")
		f.wantShares("a:1 b:1")
		a.stop()
		time.Sleep(time.Second)
		f.wantShares("b:1 c:1")
	})
	withShards(t, 1, 110, func(_ *testing.T, f *shardFixture) {
		c := f.cluster.Dial()
		for i := range 103 {
			f.start(c, fmt.Sprint(i))
		}
		time.Sleep(5 * time.Second)
		f.wantEven(100)
	})
}

// In a large set, a worker waits only for some of the shards at a time.
func TestAWorkerFindsShardsOutsideItsWindow(t *testing.T) {
	withShards(t, 1, 400, func(t *testing.T, f *shardFixture) {
		var slow atomic.Bool
		defer slow.Store(false)
		f.work = func(ctx context.Context, _ string, shard int) error {
			if <-ctx.Done(); slow.Load() {
				time.Sleep(time.Duration(shard) * time.Millisecond)
			}
			return nil
		}
		c := f.cluster.Dial()
		for i := range 39 {
			f.start(c, fmt.Sprint(i))
		}
		time.Sleep(5 * time.Second)
		f.moves()
		slow.Store(true)
		f.join("last")
		f.wantEven(40)
		wantEqual(t, "moves", f.moves(), 10)
	})
}

func TestWorkersAtRestMakeNoCalls(t *testing.T) {
	withShards(t, 1, 8, func(t *testing.T, f *shardFixture) {
		for _, w := range []*shardWorker{f.join("a"), f.join("b")} {
			first := must(w.RWMutex("m").RLockContext(t.Context()))(t)
			time.Sleep(time.Minute)
			second := must(w.RWMutex("m").RLockContext(t.Context()))(t)
			holders := must(w.Describe(t.Context(), client.KindLock, "m"))(t).Holders
			wantEqual(t, "calls between two locks", holders[1].Seq-holders[0].Seq-1, 0)
			testenv.Must(t, errors.Join(first.Unlock(t.Context()), second.Unlock(t.Context())))
		}
	})
}

func TestAWorkerWithARevokedSessionJoinsOnce(t *testing.T) {
	withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
		losses := make(chan *client.LostError, 1000)
		f.start(f.cluster.Dial(client.WithTTL(time.Hour), client.WithOnLost(func(e *client.LostError) { losses <- e })), "a")
		time.Sleep(time.Second)
		b := f.join("b")
		id := must(strconv.ParseUint(string(must(b.Shards("mail", 4).Workers(t.Context()))(t)[0].Session), 16, 64))(t)
		must(coordv1.NewSessionServiceClient(b.Link()).RevokeSession(t.Context(), &coordv1.RevokeSessionRequest{SessionId: id}))(t)
		time.Sleep(10 * time.Second)
		f.wantShares("a:2 b:2")
		wantEqual(t, "losses: two shards and the permit", len(losses), 3)
	})
}

func TestShardsGiveNoShareToOtherUsersOfTheSemaphore(t *testing.T) {
	withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
		c := f.cluster.Dial()
		other := must(c.Semaphore("mail", 4).AcquireHold(t.Context(), 1))(t)
		f.join("a")
		f.wantShares("a:4")
		workers := must(c.Shards("mail", 4).Workers(t.Context()))(t)
		wantEqual(t, "workers", fmt.Sprint(len(workers), workers[0].Note), "1a")
		testenv.Must(t, other.Unlock(t.Context()))
	})
}

// stopSlowly makes the first function that has to move take a minute for it.
func (f *shardFixture) stopSlowly() {
	slow := make(chan time.Duration, 1)
	slow <- time.Minute
	close(slow)
	f.work = func(ctx context.Context, _ string, _ int) error {
		if <-ctx.Done(); errors.Is(context.Cause(ctx), client.ErrShardMoved) {
			time.Sleep(<-slow)
		}
		return errors.New("ignored")
	}
}

func TestASlowFunctionDelaysOnlyItsShard(t *testing.T) {
	withShards(t, 1, 8, func(_ *testing.T, f *shardFixture) {
		f.stopSlowly()
		f.join("a")
		f.join("b")
		f.wantShares("a:5 b:3")
		time.Sleep(time.Minute)
		f.wantShares("a:4 b:4")
	})
}

func TestAWorkerTakesBackAShardThatWasMoving(t *testing.T) {
	withShards(t, 1, 12, func(_ *testing.T, f *shardFixture) {
		f.join("a")
		f.stopSlowly()
		f.join("b")
		f.join("c").stop()
		time.Sleep(2 * time.Minute)
		f.wantShares("a:6 b:6")
	})
}

func TestALeavingWorkerHasItsGracePeriod(t *testing.T) {
	withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
		f.opts = []client.HandleOption{client.WithGrace(5 * time.Second), client.WithLockDelay(time.Hour)}
		a, b := f.join("a"), f.join("b")
		began := time.Now()
		a.stop()
		time.Sleep(time.Second)
		wantHeld(t, b.Client, client.KindSemaphore, "mail", 1, 0)
		f.wantShares("a:2 b:2")
		wantErr(t, <-a.done, context.Canceled)
		wantAfter(t, began, 5*time.Second)
		time.Sleep(time.Second)
		f.wantShares("b:4")
	})
}

func TestAWorkerThatIsCutOffJoinsAgain(t *testing.T) {
	withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
		f.opts = []client.HandleOption{client.WithGrace(time.Minute), client.WithLockDelay(5 * time.Second)}
		a, b := f.join("a"), f.join("b")
		f.cluster.Pause(a.Client)
		time.Sleep(11 * time.Second)
		f.wantShares("b:2")
		wantHeld(t, b.Client, client.KindSemaphore, "mail", 1, 0) // the permit has no lock-delay
		time.Sleep(5 * time.Second)
		f.wantShares("b:4")
		f.cluster.Resume(a.Client)
		time.Sleep(10 * time.Second)
		f.wantShares("a:2 b:2")
	})
}

func TestAWorkerLeavesWithoutTheCluster(t *testing.T) {
	withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
		a := f.join("a")
		f.cluster.Pause(a.Client)
		began := time.Now()
		a.stop()
		wantErr(t, <-a.done, context.Canceled)
		wantAfter(t, began, 0)
	})
}

func TestRunEndsWithAFunctionThatReturns(t *testing.T) {
	for want, end := range map[string]func() error{
		"<nil>":                              func() error { return nil },
		"hold lost":                          func() error { return client.ErrLost }, // of another hold
		"the function called runtime.Goexit": func() error { runtime.Goexit(); return nil },
	} {
		withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
			f.work = func(ctx context.Context, worker string, shard int) error {
				if worker == "a" && shard == 2 {
					return end()
				}
				<-ctx.Done()
				return ctx.Err()
			}
			wantEqual(t, "result", fmt.Sprint(<-f.join("a").done), want)
			f.join("b")
			f.wantShares("b:4")
		})
	}
}

func TestRevokeAShardOrAWorker(t *testing.T) {
	for _, now := range []bool{false, true} {
		withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
			f.opts = []client.HandleOption{client.WithGrace(time.Minute)}
			a := f.join("a")
			f.moves()
			revokeHold(t, a.Client, coordv1.Kind_KIND_ELECTION, "mail/1", now)
			time.Sleep(30 * time.Second)
			wantEqual(t, "functions that began again", f.moves(), 1)
			revokeHold(t, a.Client, coordv1.Kind_KIND_SEMAPHORE, "mail", now)
			time.Sleep(30 * time.Second)
			wantEqual(t, "functions that began again", f.moves(), 4)
			f.wantShares("a:4")
		})
	}
}

func TestShutdownLetsAWorkerLeaveFirst(t *testing.T) {
	withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
		a, b := f.join("a"), f.join("b")
		go func() { wantErr(t, a.Shutdown(within(t, 5*time.Second)), context.DeadlineExceeded) }()
		time.Sleep(time.Second)
		wantHeld(t, b.Client, client.KindSemaphore, "mail", 1, 0)
		f.wantShares("a:2 b:2")
		wantErr(t, <-a.done, client.ErrClientClosed)
		time.Sleep(time.Second)
		f.wantShares("b:4")
		testenv.Must(t, b.Close())
		wantErr(t, <-b.done, client.ErrClientClosed)
	})
}

// errorsOfShards returns the errors of all methods of a handle.
func errorsOfShards(t *testing.T, s *client.Shards, shard int) []error {
	errs := []error{s.Run(t.Context(), "", nil), errOf(s.Owner(t.Context(), shard)), errOf(s.Workers(t.Context()))}
	for _, err := range s.Observe(within(t, time.Second)) {
		errs = append(errs, err)
	}
	return errs
}

func TestShardsRefuseAnotherCount(t *testing.T) {
	withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
		a, c := f.join("a"), f.cluster.Dial()
		for _, err := range append(errorsOfShards(t, c.Shards("mail", 8), 1), errOf(c.Shards("mail", 8).Owner(t.Context(), 7))) {
			if m, ok := errors.AsType[*client.MismatchError](err); !ok || m.Limit != 4 || !strings.Contains(err.Error(), "requested 8 shards, but the set has 4") {
				t.Errorf("error: %v", err)
			}
		}
		observed := make(chan error, 1)
		go func() {
			for _, err := range c.Shards("mail", 4).Observe(t.Context()) {
				if err != nil {
					observed <- err
				}
			}
		}()
		time.Sleep(time.Second)
		a.stop()
		time.Sleep(time.Second)
		testenv.Must(t, c.Delete(t.Context(), client.KindSemaphore, "mail"))
		f.n = 8
		f.join("b")
		f.wantShares("b:8")
		wantErr(t, <-observed, client.ErrMismatch)
	})
}

// The permit of a worker ends before its shards: at the start of a grace period, and before a lock-delay.
func TestShardCountStaysWhileAShardIsHeld(t *testing.T) {
	for _, dies := range []bool{false, true} {
		withShards(t, 1, 4, func(t *testing.T, f *shardFixture) {
			f.opts = []client.HandleOption{client.WithGrace(20 * time.Second), client.WithLockDelay(20 * time.Second)}
			c, w := f.cluster.Dial(), f.join("a")
			if dies {
				f.cluster.Pause(w.Client)
			}
			w.stop()
			time.Sleep(15 * time.Second)
			wantHeld(t, c, client.KindSemaphore, "mail", 0, 0)
			wantErr(t, c.Delete(t.Context(), client.KindSemaphore, "mail"), client.ErrBusy)
			wantErr(t, c.Semaphore("mail", 0).Resize(t.Context(), 8), client.ErrBusy)
			time.Sleep(20 * time.Second)
			must(c.Election("mail/0").Campaign(t.Context(), "not a shard"))(t)
			testenv.Must(t, c.Delete(t.Context(), client.KindSemaphore, "mail"))
		})
	}
}

func TestShardsRefuseInvalidArguments(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		good := c.Shards("mail", 4)
		errs := []error{
			good.Run(t.Context(), strings.Repeat("v", 257), nil), good.Run(t.Context(), "\xff", nil),
			errOf(good.Owner(t.Context(), -1)), errOf(good.Owner(t.Context(), 4)),
			c.Shards("mail", 4, client.WithLockDelay(-1)).Run(t.Context(), "", nil),
		}
		for _, s := range []*client.Shards{c.Shards("", 1), c.Shards("a", 0), c.Shards("a", 1025), c.Shards(strings.Repeat("a", 254), 11)} {
			err, _ := panicOf(func() { s.Of("key") }).(error)
			errs = append(append(errs, err), errorsOfShards(t, s, 0)...)
		}
		for _, err := range errs {
			wantErr(t, err, client.ErrInvalid)
		}
		wantEqual(t, "the check value of CRC-32", c.Shards("mail", 1000).Of("123456789"), 0xCBF43926%1000)
	})
}

func TestTheLargestShards(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		s := cluster.Dial().Shards(strings.Repeat("n", 251), 1024)
		var workers sync.WaitGroup
		defer workers.Wait()
		for _, value := range []string{"a", "b"} {
			workers.Go(func() {
				wantErr(t, s.Run(within(t, 10*time.Second), strings.Repeat(value, 256), func(ctx context.Context, _ int, _ client.Token) error {
					<-ctx.Done()
					time.Sleep(time.Second)
					return nil
				}), context.DeadlineExceeded)
			})
			time.Sleep(2 * time.Second)
		}
		for owners, err := range s.Observe(t.Context()) {
			testenv.Must(t, err)
			shares := map[string]int{}
			for _, o := range owners {
				shares[o.Value]++
			}
			wantEqual(t, "shares", slices.Collect(maps.Values(shares)), []int{512, 512})
			break
		}
	})
}
