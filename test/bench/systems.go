package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"coordd.dev/test/bench/loop"
	"coordd.dev/test/daemons"
)

// etcdLocks is the name of the system with which the others are compared.
const etcdLocks = "etcd"

const (
	nodes          = 3   // of each system that replicates its data
	maxSessions    = 256 // that each system opens at the start
	numConnections = 8   // that these sessions share, where they can
)

// A contender is a lock service that can be measured.
type contender struct {
	name, note string                   // the note says what it promises
	supports   func(loop.Workload) bool // nil if it supports all
	start      func(ctx context.Context, b *bench, dir string) (*system, error)
	jvm        bool // it is slow until its code has been compiled
}

// A notInstalledError says that a program is missing, which is no fault.
type notInstalledError struct{ reason string }

func (e *notInstalledError) Error() string { return e.reason }

// leavesOut reports whether err is a notInstalledError, and then tells the user.
func (b *bench) leavesOut(name string, err error) bool {
	missing, ok := errors.AsType[*notInstalledError](err)
	if ok {
		b.progress("%s is left out: %v", name, missing)
	}
	return ok
}

// contenders returns all systems in the order of the table.
func contenders() []contender {
	return []contender{
		{
			name: "coordd", note: "three nodes; each operation is replicated and synced to disk",
			start: func(ctx context.Context, b *bench, dir string) (*system, error) {
				return startCoordd(ctx, b.coordd, dir, loop.Awaited)
			},
		},
		{
			name: "coordd, Unlock not awaited", note: "the same, but the goroutines do not wait for Unlock to commit",
			supports: func(w loop.Workload) bool { return !w.OneLock },
			start: func(ctx context.Context, b *bench, dir string) (*system, error) {
				return startCoordd(ctx, b.coordd, dir, loop.NotAwaited)
			},
		},
		{
			name: "coordd on etcd", note: "three nodes that keep their log in an etcd of three members",
			start: startCoorddOnEtcd,
		},
		{
			name: etcdLocks, note: "three members and clientv3/concurrency; replicated and synced",
			start: startConcurrency,
		},
		{
			name: "ZooKeeper", note: "three servers, warmed up with the JVM's quick compiler, and go-zookeeper at random servers; replicated and synced",
			supports: hasConnections, start: startZooKeeper, jvm: true,
		},
		{
			name: "Redis", note: "one server with appendfsync always, and redsync; locks are lost with the server, and waiters poll",
			supports: func(w loop.Workload) bool { return hasConnections(w) && !w.OneLock }, start: startRedis,
		},
		{
			name: "PostgreSQL", note: "one server with session-level advisory locks; they are in memory only",
			supports: hasConnections, start: startPostgres,
		},
	}
}

// A system is a lock service that runs, with its clients, which have a session each.
type system struct {
	mutex   func(client int, name string) mutex
	closers []func() error
}

type mutex = loop.Mutex

// onClose makes close call f before the functions that were added earlier.
func (s *system) onClose(f func() error) { s.closers = append(s.closers, f) }

// close closes the clients and stops the servers.
func (s *system) close() error {
	var errs []error
	for _, f := range slices.Backward(s.closers) {
		errs = append(errs, f())
	}
	s.closers = nil
	return errors.Join(errs...)
}

// startEtcd starts three members of etcd with its default settings: they sync their data to disk, and do
// not compact it.
func startEtcd(ctx context.Context, b *bench, dir string) (*daemons.Etcd, error) {
	e, err := daemons.NewEtcd(b.etcd, dir, nodes, etcdDefaults()...)
	if err != nil {
		return nil, err
	}
	return e, e.Start(ctx)
}

// etcdDefaults returns the flags that restore the defaults that package daemons overrides.
func etcdDefaults() []string {
	return []string{"--heartbeat-interval", "100", "--election-timeout", "1000", "--auto-compaction-retention", "0"}
}

// mkdir makes a directory below dir.
func mkdir(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return fmt.Errorf("make a directory: %w", err)
	}
	return nil
}
