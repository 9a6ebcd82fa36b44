package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
)

// workerEnv is an environment variable that makes this program a client process. Its value is a
// workerConfig as JSON.
const workerEnv = "JEPSEN_WORKER"

// dialTimeout is how long a client process looks for the cluster. It is longer than any fault.
const dialTimeout = 2 * time.Minute

// A workerConfig tells a client process what to do. With -release, clients of an older release read it
// too: do not rename its fields.
type workerConfig struct {
	Process   string   // name of the process in the history
	History   string   // path of the history file
	Endpoints []string // of the nodes
	Redis     []string // addresses of the nodes for Redis clients
	Register  string   // address of the register
	Workloads []string
	Seed      uint64
	Pace      time.Duration // see the flag -pace
	Final     bool          // read the final state once, instead of working until SIGTERM

	Delegation bool // see client.WithDelegation
	Sessions   int  // least number of sessions on the connection; some have no workload then
}

func (c workerConfig) env() (string, error) {
	b, err := json.Marshal(c)
	if err != nil {
		return "", fmt.Errorf("encode worker config: %w", err)
	}
	return workerEnv + "=" + string(b), nil
}

// runWorker is the main function of a client process. It returns nil after SIGTERM.
func runWorker(config string) error {
	var c workerConfig
	if err := json.Unmarshal([]byte(config), &c); err != nil {
		return fmt.Errorf("decode worker config: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	recorder, err := history.NewRecorder(c.History, c.Process)
	if err != nil {
		return err
	}
	dialCtx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := c.dial(dialCtx)
	if ctx.Err() != nil {
		return recorder.Close() // SIGTERM came before the client had connected
	}
	if err != nil {
		return errors.Join(err, recorder.Close())
	}
	err = c.runWorkloads(ctx, conn, recorder)
	return errors.Join(err, conn.Close(), recorder.Close())
}

func (c workerConfig) dial(ctx context.Context, more ...client.Option) (*client.Client, error) {
	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	opts := []client.Option{client.WithInsecure(), client.WithName(c.Process), client.WithLogger(logger)}
	if c.Delegation {
		opts = append(opts, client.WithDelegation())
	}
	// The loop workload needs Unlock to panic, so it cannot use WithOnLost. A starved worker must survive to record its history.
	ctx = context.WithValue(ctx, endpoint.OverrunKey{}, func(err error) { logger.Warn("a lock was released late", "err", err) })
	return client.Dial(ctx, strings.Join(c.Endpoints, ","), append(opts, more...)...)
}

// dialRedis connects to a random node, as through a load balancer.
func (c workerConfig) dialRedis(ctx context.Context) (net.Conn, error) {
	dialer := net.Dialer{Timeout: time.Second}
	return dialer.DialContext(ctx, "tcp", c.Redis[rand.IntN(len(c.Redis))])
}

// runWorkloads runs all goroutines of all workloads until ctx ends.
func (c workerConfig) runWorkloads(ctx context.Context, conn *client.Client, recorder *history.Recorder) error {
	var all sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	sessions := 1 // that of conn
	for _, l := range load.Workloads() {
		if !slices.Contains(c.Workloads, l.Name) || c.Final && l.Final == nil {
			continue
		}
		threads := l.Threads
		if c.Final {
			threads = 1
		}
		sessions += threads
		for i := range threads {
			all.Go(func() {
				if err := c.runThread(ctx, conn, recorder, l, i); err != nil {
					mu.Lock()
					errs = append(errs, fmt.Errorf("%s: %w", l.Name, err))
					mu.Unlock()
				}
			})
		}
	}
	for ; sessions < c.Sessions; sessions++ {
		all.Go(func() {
			if session, err := conn.NewSession(ctx); err == nil { // otherwise the run ends, or the workloads report the error
				<-ctx.Done()
				_ = session.Close() // only Close of a client with a workload shows that the cluster answers
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// runThread runs one goroutine of a workload, with its own session.
func (c workerConfig) runThread(ctx context.Context, conn *client.Client, recorder *history.Recorder, l load.Workload, i int) error {
	seed := fnv.New64a()
	fmt.Fprint(seed, c.Process, l.Name, i)
	return l.Work(ctx, conn, &load.Worker{
		Rand: rand.New(rand.NewPCG(c.Seed, seed.Sum64())), History: recorder, Pace: c.Pace, Crowd: true,
		Dial: c.dial, DialRedis: c.dialRedis, Register: c.Register, Endpoints: c.Endpoints,
	}, c.Final)
}
