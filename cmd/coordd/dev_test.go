package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/node"
	"coordd.dev/internal/testenv"
)

func TestDev(t *testing.T) {
	for _, engine := range []string{node.EngineRaft, node.EngineEtcd} {
		t.Run(engine, func(t *testing.T) { testDev(t, engine) })
	}
}

func testDev(t *testing.T, engine string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out, log, ended := new(testenv.Log), new(testenv.Log), make(chan error, 1)
	port, busy := openDevPorts(t) // so that the first node has to try other ports
	defer busy.Close()
	cfg := devConfig{nodes: 3, port: port, engine: engine, logLevel: slog.LevelWarn, program: "bin/coordd"}
	stalled := watchForStalls(t)
	go func() { ended <- dev(ctx, cfg, out, log) }()
	out.Await(t, "Ctrl-C stops the cluster.")
	text := out.String()
	for _, want := range []string{"FOR DEVELOPMENT ONLY", "  export COORD_ENDPOINTS=127.0.0.1:", "  bin/coordctl lock demo -- sh -c", "deleted at exit"} {
		if !strings.Contains(text, want) {
			t.Errorf("output lacks %q:\n%s", want, text)
		}
	}
	if strings.Contains(text, fmt.Sprintf("127.0.0.1:%d,", port)) {
		t.Errorf("the output has port %d, which another process uses:\n%s", port, text)
	}
	_, redis, _ := strings.Cut(text, "redis-cli -u redis://")
	redis, command, _ := strings.Cut(redis, " ")
	command, _, _ = strings.Cut(command, "\n")
	awaitRedis(t, redis, command, "+OK")
	_, dir, _ := strings.Cut(text, "data: ")
	dir, _, _ = strings.Cut(dir, " ")
	if _, err := os.Stat(filepath.Join(dir, "n3", "node.json")); err != nil {
		t.Errorf("while the cluster runs: %v", err)
	}
	cancel()
	if err := <-ended; err != nil {
		t.Errorf("%v\n%s", err, log)
	}
	// A stall ends leases and causes elections, and the nodes are right to warn of that.
	// For raft, TestHealthyClusterLogsNoWarning in package node checks in virtual time that there is no warning.
	if text := log.String(); strings.Contains(text, "level=ERROR") || text != "" && !stalled() {
		t.Errorf("the cluster logs warnings although nothing is wrong:\n%s", text)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory after the stop: %v", err)
	}
}

// watchForStalls returns a function that reports whether this process has waited a quarter of a second for a
// processor or for the disk, at any time since the call.
func watchForStalls(t *testing.T) (stalled func() bool) {
	t.Helper()
	const stall = 250 * time.Millisecond
	probe, err := os.OpenFile(filepath.Join(t.TempDir(), "probe"), os.O_CREATE|os.O_WRONLY|os.O_SYNC, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	answers, last := make(chan bool), time.Now()
	go func() {
		defer probe.Close()
		for seen := false; t.Context().Err() == nil; {
			_, _ = probe.WriteString(".") // a write that fails excuses no warning
			now := time.Now()
			seen, last = seen || now.Sub(last) > stall, now
			select {
			case answers <- seen:
			case <-time.After(stall / 10):
			}
		}
	}()
	return func() bool {
		<-answers // it may be older than a stall that has just ended
		return <-answers
	}
}

// openDevPorts opens the ports of one node as coordd dev would, and returns the first. They are
// below the ports that the system assigns and those that other tests reserve, so that no other
// process takes them soon.
func openDevPorts(t *testing.T) (int, *node.Ports) {
	t.Helper()
	testenv.System(t)
	for {
		var ports []*node.Ports
		_, next, err := devOpenPorts(&ports, 10_000+devPortStep*rand.IntN(900), 1)
		if err == nil {
			return next - devPortStep, ports[0]
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatal(err)
		}
	}
}

// With --data-dir, the same command finds the data again, and other settings are refused.
func TestDevDataDir(t *testing.T) {
	for engine, other := range map[string]string{node.EngineRaft: node.EngineEtcd, node.EngineEtcd: node.EngineRaft} {
		t.Run(engine, func(t *testing.T) { testDevDataDir(t, engine, other) })
	}
}

func testDevDataDir(t *testing.T, engine, other string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "dev")
	port, ports := openDevPorts(t)
	closePorts(t, ports)
	cfg := devConfig{nodes: 1, port: port, dataDir: dir, engine: engine, logLevel: slog.LevelWarn, program: "coordd"}
	for range 2 {
		ctx, cancel := context.WithCancel(t.Context())
		out, ended := new(testenv.Log), make(chan error, 1)
		go func() { ended <- dev(ctx, cfg, out, new(testenv.Log)) }()
		out.Await(t, dir+" (kept)")
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	cfg.engine = other
	if err := dev(t.Context(), cfg, new(testenv.Log), new(testenv.Log)); err == nil || !strings.Contains(err.Error(), "coordctl snapshot save") {
		t.Errorf("with another engine: %v", err)
	}
	cfg.nodes = 3
	if err := dev(t.Context(), cfg, new(testenv.Log), new(testenv.Log)); err == nil || !strings.Contains(err.Error(), "--nodes 1") {
		t.Errorf("with another number of nodes: %v", err)
	}
}

// The nodes of coordd dev tolerate a disk that pauses, because they would all stop at once.
func TestDevToleratesSlowDisk(t *testing.T) {
	port, ports := openDevPorts(t)
	closePorts(t, ports)
	nodes, err := devNodes(devConfig{nodes: 1, port: port}, t.TempDir(), false, new(testenv.Log))
	if err != nil {
		t.Fatal(err)
	}
	defer closePorts(t, nodes[0].ports)
	if got := nodes[0].cfg.DiskStallLimit; got != devStallLimit {
		t.Errorf("the disk stall limit is %v, want %v", got, devStallLimit)
	}
}

// If the usual Redis port is in use, the node of coordd dev keeps its other ports and takes any free one.
func TestDevRedisPort(t *testing.T) {
	port, ports := openDevPorts(t)
	closePorts(t, ports)
	usual := fmt.Sprintf("127.0.0.1:%d", port+3)
	open := func() node.Config {
		nodes, err := devNodes(devConfig{nodes: 1, port: port}, t.TempDir(), true, new(testenv.Log))
		if err != nil {
			t.Fatal(err)
		}
		closePorts(t, nodes[0].ports)
		return nodes[0].cfg
	}
	busy, err := net.Listen("tcp", usual)
	if err != nil {
		t.Skipf("another process has the port: %v", err)
	}
	moved := open()
	if err := busy.Close(); err != nil {
		t.Fatal(err)
	}
	if cfg := open(); cfg.ListenRedis != usual || moved.ListenRedis == usual || moved.ListenRedis == "" || moved.ListenClient != cfg.ListenClient {
		t.Errorf("the ports are %s and %s, and beside another process %s and %s", cfg.ListenClient, cfg.ListenRedis, moved.ListenClient, moved.ListenRedis)
	}
}

// awaitRedis repeats a command at a Redis port until the first line of the reply is want.
func awaitRedis(t *testing.T, address, command, want string) {
	t.Helper()
	testenv.Eventually(t, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(testenv.Patience)) // fails only if conn is closed
		fmt.Fprint(conn, command+"\r\n")
		if got, err := bufio.NewReader(conn).ReadString('\n'); strings.TrimSpace(got) != want {
			return fmt.Errorf("%s: got %q, want %q: %w", command, got, want, err)
		}
		return nil
	})
}

func closePorts(t *testing.T, ports *node.Ports) {
	t.Helper()
	if err := ports.Close(); err != nil {
		t.Error(err)
	}
}
