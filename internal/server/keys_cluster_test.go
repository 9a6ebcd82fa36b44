package server_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// A redisCluster is a raftCluster that uses the latest state machine version.
type redisCluster struct {
	*raftCluster
	beforeKeyOp atomic.Pointer[func()] // called once, just before the first node applies a key op
	stall       atomic.Pointer[stalledReplica]
}

// A stalledReplica applies no entry until resume is closed.
type stalledReplica struct {
	replica *replica.Replica
	resume  <-chan struct{}
}

type hookedMachine struct {
	*replica.Replica
	cluster *redisCluster
}

func (m hookedMachine) Apply(index uint64, e raftstore.Entry) ([]any, error) {
	if s := m.cluster.stall.Load(); s != nil && s.replica == m.Replica {
		<-s.resume
	}
	for _, data := range e.Commands {
		c, _ := machine.DecodeCommand(data)
		if f, ok := c.(*machine.Frame); ok && len(f.Ops) > 0 && f.Ops[0].Type == machine.OpKey {
			if hook := m.cluster.beforeKeyOp.Swap(nil); hook != nil {
				(*hook)()
			}
		}
	}
	return m.Replica.Apply(index, e)
}

func startRedisCluster(t *testing.T, options keys.Options) *redisCluster {
	return startRedisClusterWith(t, func(c *server.Config, _ *raftstore.Config) { c.Keys = options })
}

func startRedisClusterWith(t *testing.T, configure func(*server.Config, *raftstore.Config)) *redisCluster {
	return startRedisClusterOn(t, hrafttest.NewNetwork(), configure)
}

func startRedisClusterOn(t *testing.T, network *hrafttest.Network, configure func(*server.Config, *raftstore.Config)) *redisCluster {
	c := &redisCluster{raftCluster: &raftCluster{t: t, network: network, configure: configure}}
	c.machine = func(r *replica.Replica) raftstore.Machine { return hookedMachine{r, c} }
	c.start()
	<-c.nodes[c.leader()].replica.Servable()
	return c
}

func (c *redisCluster) redis(node int) redisClient { return connectRedis(c.t, c.nodes[node].server) }

func (c *redisCluster) counts() machine.Counts { return c.nodes[c.leader()].replica.State().Counts }

// The leader dies after committing a take without a TTL, but before responding.
func TestLeaderDiesBeforeTheAnswerOfATake(t *testing.T) {
	for _, connectionEnds := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := startRedisCluster(t, keys.Options{})
			leader := c.leader()
			follower := (leader + 1) % 3
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			c.beforeKeyOp.Store(new(func() {
				c.network.Isolate(c.nodes[leader].id)
				if connectionEnds {
					cancel()
				}
			}))
			k, err := c.redis(follower).do(ctx, takeOp("k", "1", 0))
			c.crash(leader)
			if connectionEnds {
				if !errors.Is(err, context.Canceled) {
					t.Errorf("the error is %v, want that of the connection", err)
				}
				c.leader()
				c.redis(follower).want(true, takeOp("k", "1", 0)) // the retry
			} else if err != nil || !k.Created {
				t.Errorf("the take has the result %+v and the error %v, want the key", k, err)
			}
			time.Sleep(5 * time.Second)
			if got := c.counts(); got.Holds != 1 {
				t.Errorf("the cluster has %+v, want one hold", got)
			}
		})
	}
}

// If a release were executed twice, it would release the key of the next client that uses the same value.
func TestFreeTakesEffectOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startRedisCluster(t, keys.Options{})
		leader := c.leader()
		slow, rival := (leader+1)%3, c.redis(leader)
		c.redis(slow).want(true, takeOp("k", "1", 0))
		time.Sleep(time.Second)
		c.beforeKeyOp.Store(new(func() { c.network.Isolate(c.nodes[slow].id) }))
		var freeing sync.WaitGroup
		freeing.Go(func() { c.redis(slow).want(true, freeOp("k", "1")) })
		time.Sleep(100 * time.Millisecond)
		rival.want(true, takeOp("k", "1", 0))
		c.network.Reset(c.nodes[slow].id)
		c.network.Heal()
		freeing.Wait()
		rival.want(true, getOp("k"))
	})
}

// A retry on another node may already rely on the key, so the first node must no longer roll back its take.
func TestUndoLeavesAConfirmedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startRedisCluster(t, keys.Options{UniqueValues: true})
		_ = c.redis(0).Do(t.Context(), "SET", takeOp("k", "a", 0), func(keyop.Result) error {
			c.redis(1).want(true, takeOp("k", "a", 0))
			return io.EOF
		})
		time.Sleep(time.Second)
		c.redis(2).want(false, takeOp("k", "b", 0))
	})
}

func TestKeysWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startRedisCluster(t, keys.Options{})
		leader := c.leader()
		for i := range c.nodes {
			c.redis(i).want(i == 0, takeOp("k", "a", time.Second))
		}
		c.network.Partition([]string{"n1"}, []string{"n2"}, []string{"n3"})
		for _, i := range []int{leader, (leader + 1) % 3} { // the leader does not know yet that it has lost its quorum
			for _, op := range []keyop.Op{takeOp("k", "b", 0), freeOp("k", "a"), getOp("k")} {
				began := time.Now()
				c.redis(i).wantError(keys.ErrUnavailable, op)
				if took := time.Since(began); took != 2*time.Second {
					t.Errorf("%+v has failed after %v, want 2 s", op, took)
				}
			}
		}
		c.network.Heal()
		c.leader()
		c.redis(0).want(true, getOp("k")) // time without a leader does not count, and nothing was sent late
	})
}

// Two competing clients that both use the value 1 keep losing their connections, while the leader keeps
// changing. Neither releases a key while it still relies on it.
func TestRivalsWithAConstantValue(t *testing.T) {
	for _, options := range []keys.Options{{}, {Queue: true}} {
		synctest.Test(t, func(t *testing.T) {
			c := startRedisCluster(t, options)
			var holders, grants atomic.Int64
			var rivals sync.WaitGroup
			end := time.Now().Add(time.Duration(testenv.Size(7, 30)) * time.Second)
			for seed := range uint64(2) {
				rivals.Go(func() {
					random := rand.New(rand.NewPCG(seed, 1))
					for ; time.Now().Before(end); time.Sleep(time.Duration(1+random.IntN(40)) * time.Millisecond) {
						redis, sent := c.redis(random.IntN(3)), time.Now()
						if !takeOverBadConnection(redis, random.IntN(3)) {
							continue
						}
						if grants.Add(1); time.Since(sent) < 900*time.Millisecond {
							if holders.Add(1) > 1 {
								t.Error("both rivals hold the lock")
							}
							time.Sleep(50 * time.Millisecond)
							holders.Add(-1)
							_, _ = redis.do(t.Context(), freeOp("k", "1"))
						}
					}
				})
			}
			for time.Now().Before(end) {
				time.Sleep(5 * time.Second)
				c.network.Isolate(c.nodes[c.leader()].id)
				time.Sleep(2 * time.Second)
				c.network.Heal()
			}
			rivals.Wait()
			if grants.Load() < int64(testenv.Size(1, 50)) {
				t.Errorf("there were only %d grants", grants.Load())
			}
		})
	}
}

// takeOverBadConnection acquires the key with the value 1 for 10 s. With fault 1, the response cannot be
// written. With fault 2, the connection closes while the take is in progress.
func takeOverBadConnection(redis redisClient, fault int) (taken bool) {
	ctx, cancel := context.WithCancel(redis.t.Context())
	defer cancel()
	if fault == 2 {
		go cancel()
	}
	err := redis.Do(ctx, "SET", takeOp("k", "1", 10*time.Second), func(r keyop.Result) error {
		if taken = r.Keys[0].Applied; fault == 1 {
			return io.EOF
		}
		return nil
	})
	return taken && err == nil
}

// A thousand clients poll a held lock on all nodes. After each rejection they try to release it, as redsync does.
func TestPollingMakesNoEntries(t *testing.T) {
	for _, options := range []keys.Options{{}, {Queue: true}} {
		synctest.Test(t, func(t *testing.T) {
			c := startRedisCluster(t, options)
			leader := c.nodes[c.leader()]
			c.redis(0).want(true, takeOp("k", "holder", 0))
			var pollers sync.WaitGroup
			for i := range 1_000 {
				redis, value := c.redis(i%3), fmt.Sprint(i)
				pollers.Go(func() {
					for range 6 {
						redis.want(false, takeOp("k", value, time.Second))
						redis.want(false, freeOp("k", value))
						time.Sleep(500 * time.Millisecond)
					}
				})
			}
			time.Sleep(750 * time.Millisecond) // the second attempt joins the queue
			before := leader.replica.State()
			time.Sleep(2 * time.Second)
			after := leader.replica.State()
			if after.Index != before.Index || (after.Counts.Places == 1_000) != options.Queue {
				t.Errorf("with %+v, 8,000 commands have made %d entries and left %+v", options, after.Index-before.Index, after.Counts)
			}
			pollers.Wait()
			time.Sleep(time.Second)
			if got := c.counts(); got.Places != 0 || got.Waiters != 0 {
				t.Errorf("the clients have left, but the cluster has %+v", got)
			}
		})
	}
}

// Rule R9: Redis and native clients acquire the lock in arrival order, even if the leader changes while
// they wait.
func TestPlacesKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startRedisCluster(t, keys.Options{Queue: true})
		c.redis(0).want(true, takeOp("k", "holder", 0))
		order := make(chan int, 6)
		var waiters sync.WaitGroup
		for i := range cap(order) {
			if i%3 == 1 {
				native := newUnaryClientWithTTL(t, c.conns[0], time.Minute)
				waiters.Go(func() {
					native.retry(c.raftCluster, func(p *unaryClient) error { _, err := p.lock(t.Context(), "r", "k"); return err })
					order <- i
					native.mustUnlock("r")
				})
			} else {
				waiters.Go(func() {
					pollUntilTaken(c.redis(i%3), fmt.Sprint(i), 400*time.Millisecond/time.Duration(i+1), func() { order <- i })
				})
			}
			time.Sleep(time.Second)
		}
		if err := c.nodes[c.leader()].engine.Transfer(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		c.redis(0).want(true, freeOp("k", "holder"))
		waiters.Wait()
		close(order)
		var got []int
		for i := range order {
			got = append(got, i)
		}
		if !slices.IsSorted(got) || len(got) != cap(order) {
			t.Errorf("the lock was granted in the order %v", got)
		}
	})
}

func pollUntilTaken(redis redisClient, value string, interval time.Duration, work func()) {
	for range 1_000 {
		if k, _ := redis.do(redis.t.Context(), takeOp("k", value, time.Minute)); k.Applied {
			work()
			redis.want(true, freeOp("k", value))
			return
		}
		time.Sleep(interval)
	}
}
