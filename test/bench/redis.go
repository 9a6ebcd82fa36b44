package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"coordd.dev/test/daemons"
)

// redisServer is the name of the system with which the Redis port is compared.
const redisServer = "redis-server"

// redisContenders returns the servers that the same Redis client is measured with, in the order of the table.
func redisContenders() []contender {
	return []contender{
		{name: "coordd, at the leader", start: startRedisPort(true)},
		{name: "coordd, at a follower", start: startRedisPort(false)},
		{name: redisServer, start: startRedis},
	}
}

func redisWorkloads() []workload {
	return []workload{{Goroutines: 1, Sessions: 1}, {Goroutines: 64, Sessions: 64}, {Goroutines: maxSessions, Sessions: maxSessions}}
}

// startRedisPort returns a function that starts a cluster, and connects redsync to its leader or to a follower.
func startRedisPort(leads bool) func(ctx context.Context, b *bench, dir string) (*system, error) {
	return func(ctx context.Context, b *bench, dir string) (*system, error) {
		d, err := daemons.StartWithRedis(ctx, b.coordd, dir, nodes)
		if err != nil {
			return nil, err
		}
		s := &system{}
		s.onClose(d.Stop)
		leader, err := d.Leader(ctx)
		if err != nil {
			return nil, errors.Join(err, s.close())
		}
		i := slices.IndexFunc(d.Nodes(), func(n *daemons.Node) bool { return (n == leader) == leads })
		s.openRedsync(d.Nodes()[i].Redis)
		return s, nil
	}
}

// openRedsync lets the system lock with redsync, through a pool that has a connection for each goroutine.
func (s *system) openRedsync(address string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: address, PoolSize: maxSessions})
	s.onClose(c.Close)
	locks := redsync.New(goredis.NewPool(c))
	s.mutex = func(_ int, lock string) mutex {
		return redisMutex{locks.NewMutex(lock, redsync.WithExpiry(sessionTTL))}
	}
	return c
}

type redisMutex struct{ mutex *redsync.Mutex }

func (m redisMutex) Lock(ctx context.Context) (uint64, error) { return 0, m.mutex.LockContext(ctx) }

func (m redisMutex) Unlock(ctx context.Context) error {
	_, err := m.mutex.UnlockContext(ctx)
	return err
}

// measureRedisPairs measures pairs of Lock and Unlock of redsync. The servers take turns.
func (b *bench) measureRedisPairs(ctx context.Context) (err error) {
	if b.report.RedisPairs, err = b.measureInTurn(ctx, redisContenders(), redisWorkloads()); err != nil {
		return err
	}
	results := medians(b.report.RedisPairs)
	t := table{texts: 2}
	t.add("clients", "server", "pairs/s", "x", "p50 ms", "p99 ms", "p99.9 ms")
	for _, w := range redisWorkloads() {
		base := slices.IndexFunc(results, func(r result) bool { return r.Workload == w && r.System == redisServer })
		clients := fmt.Sprint(w.Goroutines)
		for _, r := range results {
			if r.Workload != w {
				continue
			}
			ratio := ""
			if base >= 0 {
				ratio = fmt.Sprintf("%.2f", r.PerSecond/results[base].PerSecond)
			}
			t.add(clients, r.System, formatCount(r.PerSecond), ratio,
				formatMilliseconds(r.P50), formatMilliseconds(r.P99), formatMilliseconds(r.P999))
			clients = ""
		}
	}
	fmt.Fprintf(b.text, "Pairs of Lock and Unlock of redsync. Median of %d rounds; x is the ratio to %s; the times are of Lock.\n\n",
		b.rounds, redisServer)
	t.print(b.text)
	return nil
}

// withAndWithoutQueue calls measure with a cluster that has Redis ports, and then with one that has --redis-queue too.
func (b *bench) withAndWithoutQueue(ctx context.Context, measure func(d *daemons.Cluster, queue bool) error) error {
	for _, queue := range []bool{false, true} {
		dir, err := b.newDir("redis")
		if err != nil {
			return err
		}
		d, err := daemons.StartWithRedis(ctx, b.coordd, dir, nodes, fmt.Sprintf("--redis-queue=%v", queue))
		if err != nil {
			return err
		}
		if err := errors.Join(measure(d, queue), d.Stop(), os.RemoveAll(dir)); err != nil {
			return fmt.Errorf("--redis-queue %s: %w", onOff(queue), err)
		}
	}
	return nil
}
