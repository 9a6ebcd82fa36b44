package contract

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/node"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
)

// newWorker starts a node on an in-memory network, and returns a worker that is connected to it.
func newWorker(t *testing.T) *load.Worker {
	network, logger := hrafttest.NewNetwork(), slog.New(slog.DiscardHandler)
	dial := func(ctx context.Context, address string) (net.Conn, error) { return network.Dial(ctx, "c:0", address) }
	cfg := node.Config{
		Name: "n", DataDir: t.TempDir(), Engine: node.EngineRaft, Join: []string{"n:2"}, BootstrapExpect: 1, NoConsole: true,
		ListenClient: "n:1", ListenPeer: "n:2", ListenAdmin: "n:3", ListenRedis: "n:4",
	}
	n := must(node.New(cfg, &node.Ports{
		Client: must(network.Listen("n:1")), Peer: must(network.Listen("n:2")), Admin: must(network.Listen("n:3")),
		Redis: must(network.Listen("n:4")), DialPeer: dial,
		OpenDisk: func(dir string, _ *slog.Logger) (*hraft.Disk, error) {
			check(os.MkdirAll(dir, 0o700))
			stores := new(hrafttest.Disk).Open()
			return hraft.NewDisk(stores, stores, stores)
		},
	}, logger))
	stopped := make(chan error)
	go func() { stopped <- n.Run(t.Context()) }()
	w := &load.Worker{
		Rand: rand.New(rand.NewPCG(1, 1)), Endpoints: []string{cfg.ListenClient},
		DialHTTP:  func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
		DialRedis: func(ctx context.Context) (net.Conn, error) { return dial(ctx, cfg.ListenRedis) },
		Dial: func(ctx context.Context, opts ...client.Option) (*client.Client, error) {
			return client.Dial(ctx, cfg.ListenClient, append(opts, client.WithInsecure(), client.WithDialer(dial), client.WithLogger(logger))...)
		},
	}
	w.Client = must(w.Dial(t.Context()))
	t.Cleanup(func() {
		check(errors.Join(w.Client.Close(), <-stopped))
		time.Sleep(time.Minute) // for the network's goroutines
	})
	return w
}

func TestScenariosPassWithoutFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorker(t)
		for i, s := range slices.Concat(apiScripts(), clientScenarios()) {
			if err := s.run(t.Context(), w, "", fmt.Sprintf("contract/%d/", i)); err != nil {
				t.Errorf("%s: %v", s.name, err)
			}
		}
	})
}

func TestVerdicts(t *testing.T) {
	script := func(text string) scenario { return newScript(text, text) }
	synctest.Test(t, func(t *testing.T) {
		w := newWorker(t)
		for i, test := range []struct {
			scenario
			passes, violations int
		}{
			{script("a.Lock names:@x -> token>0"), 1, 0},
			{script("a.Lock names:@x -> token=0"), 0, 1},
			{script("a.Lock names:@x -> seq>1"), 0, 1},
			{script("a.Lock names:@x -> BUSY"), 0, 1},
			{script("a.Lock"), 0, 1},
			{script("start a.Lock names:@x"), 0, 1},
			{script("SearchObjects prefix:@ -> objects.0.dead_letters=0"), 0, 1},
			{script("redis PING -> PON"), 0, 1},
			{script("assume a.Lock"), 0, 0},
			{script("b.CloseSession\na.Lock"), 0, 0},
			{scenario{"wrong value", func(ctx context.Context, s *stage) { equal(s.client(ctx).Session().TTL, 0) }}, 0, 1},
			{scenario{"no error", func(context.Context, *stage) { failsWith(client.ErrBusy, nil) }}, 0, 1},
			{scenario{"no panic", func(context.Context, *stage) { panics(func() {}) }}, 0, 1},
			{scenario{"lost session", func(ctx context.Context, s *stage) { equal(s.client(ctx).Close(), errCallback) }}, 0, 0},
		} {
			file := filepath.Join(t.TempDir(), "history")
			w.History = must(history.NewRecorder(file, fmt.Sprint("c", i)))
			workload := newWorkload("test", "", "", []scenario{test.scenario})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second) // enough for one run
			workload.Run(ctx, w)
			cancel()
			check(w.History.Close())
			v := workload.Check(must(history.Read(file)))[0]
			if v.Counts["test/"+test.name] != test.passes || len(v.Violations) != test.violations {
				t.Errorf("%q: got %+v, want %d passes and %d violations", test.name, v, test.passes, test.violations)
			}
		}
	})
}
