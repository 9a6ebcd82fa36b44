package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"coordd.dev/test/bench/loop"
)

// The names of the clients.
const (
	goLibrary      = "Go"
	pythonSocket   = "JSON from a Python socket"
	pythonThreads  = "Python, threads"
	pythonAsyncio  = "Python, asyncio"
	redisPy        = "redis-py, redis-server"
	redisAsyncio   = "redis-py with asyncio, redis-server"
	typeScript     = "TypeScript"
	nodeSocket     = "JSON from a Node socket"
	ioredis        = "ioredis, redis-server"
	withSingleNode = ", single node" // whose time has no replication in it
)

// measureClients measures the clients of all languages. Node takes long to warm up, so the rounds share their processes.
func (b *bench) measureClients(ctx context.Context) (err error) {
	s := &system{}
	defer func() { err = errors.Join(err, s.close()) }()
	subjects, err := b.startClients(ctx, s)
	if err != nil {
		return err
	}
	lone, several := ownLocks(1), loop.Workload{Callers: 8, Sessions: 1}
	for _, u := range subjects {
		if slices.Contains([]string{typeScript, nodeSocket, ioredis}, u.name) && (b.selects(u.name, lone) || b.selects(u.name, several)) {
			b.progress("warming up %s %s", u.name, u.build)
			if err := u.warmUpJIT(ctx, b.warmNode); err != nil {
				return err
			}
		}
	}
	for round := range b.rounds {
		b.progress("round %d of %d", round+1, b.rounds)
		for _, w := range []loop.Workload{several, lone} {
			if err := b.takeTurns(ctx, &b.report.Clients, subjects, w); err != nil {
				return err
			}
		}
	}
	b.report.Clients.printTables(b.text, "client", column{"ratio of µs", b.report.Clients.ratioOfCost})
	return nil
}

// warmUpJIT makes most pairs with many callers, which is faster. A lone caller comes in between, so that the compiler
// also sees its path.
func (u *subject) warmUpJIT(ctx context.Context, pairs int) error {
	for pairs > 0 {
		for _, r := range []loop.Request{{Workload: ownLocks(1), Warm: turnTime}, {Workload: ownLocks(32), Warm: 9 * turnTime}} {
			sample, err := u.run(ctx, r)
			if err != nil {
				return fmt.Errorf("warm up %s: %w", u.name, err)
			}
			pairs -= sample.Pairs
		}
	}
	return nil
}

// startClients starts the servers, and returns the clients that are installed. Those that are compared are neighbours.
func (b *bench) startClients(ctx context.Context, s *system) (subjects []*subject, err error) {
	clusters, err1 := b.startBuilds(ctx, s, nodes)
	singles, err2 := b.startBuilds(ctx, s, 1)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	address, pid, noRedis := b.startRedisServer(ctx, s)
	if noRedis != nil && !b.leavesOut(redisServer, noRedis) {
		return nil, noRedis
	}
	type driver func(ctx context.Context, of build, kind, address string) (*exec.Cmd, error)
	add := func(u *subject, command driver, of build, kind, address string) {
		if cmd, err := command(ctx, of, kind, address); !b.leavesOut(u.name, err) {
			subjects = append(subjects, u.withDriver(s, cmd))
		}
	}
	for _, client := range []struct {
		name, kind string
		command    driver
		clusters   []*cluster // nil for the redis-server
	}{
		{goLibrary + withSingleNode, "awaited", goDriver, singles},
		{pythonSocket + withSingleNode, "socket", b.pythonDriver, singles},
		{goLibrary, "awaited", goDriver, clusters[:1]},
		{pythonSocket, "socket", b.pythonDriver, clusters},
		{pythonThreads, "threads", b.pythonDriver, clusters},
		{redisPy, "redis-py", b.pythonDriver, nil},
		{pythonAsyncio, "asyncio", b.pythonDriver, clusters},
		{redisAsyncio, "redis-asyncio", b.pythonDriver, nil},
		{nodeSocket, "socket", b.nodeDriver, clusters[:1]},
		{typeScript, "client", b.nodeDriver, clusters},
		{ioredis, "ioredis", b.nodeDriver, nil},
	} {
		for _, c := range client.clusters {
			add(c.subject(client.name), client.command, c.build, client.kind, c.leader.Client)
		}
		if client.clusters == nil && noRedis == nil {
			add(&subject{name: client.name, server: pid}, client.command, b.builds[0], client.kind, address)
		}
	}
	return subjects, nil
}

// goDriver and the following functions return the command of a driver, or a notInstalledError.
func goDriver(ctx context.Context, of build, kind, address string) (*exec.Cmd, error) {
	return exec.CommandContext(ctx, of.driver, kind, address), nil
}

func (b *bench) pythonDriver(ctx context.Context, of build, kind, address string) (*exec.Cmd, error) {
	if strings.HasPrefix(kind, "redis") && runIn(ctx, b.dir, b.python, "-c", "import redis.asyncio") != nil {
		return nil, &notInstalledError{b.python + " lacks the package redis"}
	}
	return b.pythonScript(ctx, of, "driver.py", kind, address)
}

func (b *bench) pythonScript(ctx context.Context, of build, script string, args ...string) (*exec.Cmd, error) {
	if _, err := exec.LookPath(b.python); err != nil {
		return nil, &notInstalledError{err.Error()}
	}
	cmd := exec.CommandContext(ctx, b.python, append([]string{filepath.Join(b.root, driverDir, script)}, args...)...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(of.source, "clients/python/src"))
	return cmd, nil
}

func (b *bench) nodeDriver(ctx context.Context, of build, kind, address string) (*exec.Cmd, error) {
	library := filepath.Join(of.source, typeScriptDir, "dist")
	if kind == "ioredis" {
		library = filepath.Join(b.root, "test/redis/testdata/clients/node_modules/ioredis")
	}
	return b.nodeScript(ctx, library, "driver.mjs", kind, address)
}

func (b *bench) nodeScript(ctx context.Context, library, script string, args ...string) (*exec.Cmd, error) {
	if !exists(library) {
		return nil, &notInstalledError{library + " is missing; make bench creates it if npm is installed"}
	}
	return exec.CommandContext(ctx, "node", slices.Concat([]string{filepath.Join(b.root, driverDir, script)}, args, []string{library})...), nil
}

// ratioOfCost compares a row's CPU time with that of the cheapest alternative.
func (c comparison) ratioOfCost(r *row) string {
	times := func(whose string, figure func(turn) float64, name, build, label string) string {
		if other := c.find(name, build, r.Workload); other != nil {
			return fmt.Sprintf("%s, to %s: %s", whose, label, r.ratio(other, figure))
		}
		return ""
	}
	switch r.Name {
	case pythonSocket:
		return times("leader", turn.server, goLibrary, r.Build, "Go")
	case pythonSocket + withSingleNode:
		return times("node", turn.server, goLibrary+withSingleNode, r.Build, "Go")
	case pythonAsyncio:
		return times("client", turn.client, redisAsyncio, "", "redis-py with asyncio")
	case pythonThreads:
		return times("client", turn.client, redisPy, "", "redis-py")
	case typeScript:
		return times("client", turn.client, nodeSocket, presentBuild, "a socket")
	}
	return ""
}
