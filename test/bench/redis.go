package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/bench/loop"
	"coordd.dev/test/daemons"
)

// redisServer is the name of the system with which the Redis port is compared.
const redisServer = "redis-server"

// startRedisServer starts a server that syncs each change to disk before it answers. It runs until s is closed.
func (b *bench) startRedisServer(ctx context.Context, s *system) (address string, pid int, err error) {
	binary, err := exec.LookPath(redisServer)
	if err != nil {
		return "", 0, &notInstalledError{"there is no redis-server on PATH"}
	}
	dir, err := b.newDir("redis")
	if err != nil {
		return "", 0, err
	}
	block, err := ports.Reserve(1)
	if err != nil {
		return "", 0, err
	}
	s.onClose(block.Close)
	address = block.Addresses()[0]
	host, port, _ := strings.Cut(address, ":")
	p := &daemons.Process{
		Name: redisServer, Binary: binary, LogFile: filepath.Join(dir, "redis.log"),
		Args: []string{"--bind", host, "--port", port, "--dir", dir, "--save", "", "--appendonly", "yes", "--appendfsync", "always"},
	}
	c := redis.NewClient(&redis.Options{Addr: address})
	defer c.Close()
	err = s.startServers(ctx, map[string]*daemons.Process{address: p}, func(ctx context.Context, _ string) error { return c.Ping(ctx).Err() })
	return address, p.PID(), err
}

// startRedis starts a redis-server, and connects redsync to it.
func startRedis(ctx context.Context, b *bench, _ string) (*system, error) {
	s := &system{}
	address, _, err := b.startRedisServer(ctx, s)
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	s.mutex = s.openRedsync(address)
	return s, nil
}

// openRedsync returns a function that makes mutexes of redsync. Their pool has a connection for each goroutine.
func (s *system) openRedsync(address string) func(int, string) mutex {
	c := redis.NewClient(&redis.Options{Addr: address, PoolSize: maxSessions})
	s.onClose(c.Close)
	locks := redsync.New(goredis.NewPool(c))
	return func(_ int, lock string) mutex {
		return redisMutex{locks.NewMutex(lock, redsync.WithExpiry(sessionTTL))}
	}
}

// withRedsync makes redsync in this process the client.
func (u *subject) withRedsync(s *system, address string) *subject {
	open := s.openRedsync(address)
	u.client = os.Getpid()
	u.run = func(ctx context.Context, r loop.Request) (loop.Sample, error) { return loop.Run(ctx, r, open) }
	return u
}

type redisMutex struct{ mutex *redsync.Mutex }

func (m redisMutex) Lock(ctx context.Context) (uint64, error) { return 0, m.mutex.LockContext(ctx) }

func (m redisMutex) Unlock(ctx context.Context) error {
	_, err := m.mutex.UnlockContext(ctx)
	return err
}

// measureRedisPairs measures pairs of Lock and Unlock of redsync. The servers take turns.
func (b *bench) measureRedisPairs(ctx context.Context) error {
	rows := &b.report.RedisPairs
	err := b.inRounds(ctx, func(s *system, clusters []*cluster) error {
		var subjects []*subject
		for _, c := range clusters {
			subjects = append(subjects, c.subject("coordd, at the leader").withRedsync(s, c.leader.Redis))
		}
		address, pid, err := b.startRedisServer(ctx, s)
		if err == nil {
			subjects = append(subjects, (&subject{name: redisServer, server: pid}).withRedsync(s, address))
		} else if !b.leavesOut(redisServer, err) {
			return err
		}
		for _, c := range clusters {
			subjects = append(subjects, c.subject("coordd, at a follower").withRedsync(s, c.followers[0].Redis))
		}
		for _, callers := range []int{1, 64, maxSessions} {
			if err := b.takeTurns(ctx, rows, subjects, ownLocks(callers)); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		rows.printTables(b.text, "server of redsync", column{"pairs/s, times redis-server", func(r *row) string {
			return r.ratio(rows.find(redisServer, "", r.Workload), turn.rate)
		}})
	}
	return err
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
