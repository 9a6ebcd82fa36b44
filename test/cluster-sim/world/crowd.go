package world

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"coordd.dev/client"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/test/cluster-sim/oracle"
)

// In a secure cluster, the crowds have their own principal. Otherwise they are the same client as everybody else.
const (
	crowdHost      = "crowd"
	crowdPrefix    = "crowd/"
	crowdToken     = "token-of-the-simulated-crowd"
	crowdTokenFile = "crowd-token"
)

const (
	// fillTime is how long a crowd tries to fill the cluster while faults occur.
	fillTime = 10 * time.Second

	// fullTime is how long a crowd keeps the cluster full. It exceeds the lag that the oracle allows for.
	fullTime = 4 * time.Second

	crowdTTL = 10 * time.Second
)

// A crowd fills the cluster in one way, calls whileFull unless that is nil, and then frees what it has used. The oracle
// checks all rejections that this causes.
type crowd struct {
	name   string
	weight int
	run    func(w *world, ctx context.Context, whileFull func(context.Context))
}

func crowds() []crowd {
	return []crowd{
		{"pipeline", 2, (*world).runPipeline},
		{"watches", 1, (*world).openWatches},
		{"cached reads", 1, (*world).readCached},
		{"sessions", 1, (*world).openSessions},
	}
}

// crowdState is what the crowds of a run share.
type crowdState struct {
	running sync.Map    // by name
	strict  atomic.Bool // no faults occur, so every error is a violation unless it is a rejection
	jobs    jobLedger
	hosts   atomic.Pointer[[]string] // of the servers
	stop    []context.CancelFunc     // only the driver uses it
}

// startCrowd starts a crowd unless one of its kind is running. It does not count against the plan's number of
// simultaneous faults.
func (w *world) startCrowd(c crowd) effect {
	if _, running := w.crowd.running.LoadOrStore(c.name, true); running {
		return effect{}
	}
	w.runCrowd(func(ctx context.Context) {
		defer w.crowd.running.Delete(c.name)
		c.run(w, ctx, nil)
	})
	return effect{text: "a crowd arrives: " + c.name}
}

// runCrowd calls run in the background, with a context that is cancelled at the end of the run.
func (w *world) runCrowd(run func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	w.crowd.stop = append(w.crowd.stop, cancel)
	w.inBackground(func() { run(ctx) })
}

// fillContext limits the time for filling the cluster, unless that must succeed.
func (w *world) fillContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if w.crowd.strict.Load() {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, fillTime)
}

// crowdCallers returns how many calls a crowd makes concurrently. Slow calls need more callers: otherwise the crowd's
// sessions expire as fast as it opens them, and the cluster never fills.
func (w *world) crowdCallers() int {
	return 8 + int((w.plan.sync+w.plan.roundTrip)/(5*time.Millisecond))
}

// stayFull opens a session, acquires a lock and stores a small value several times, both as the crowd and as the
// operator. It then calls whileFull unless that is nil.
func (w *world) stayFull(ctx context.Context, whileFull func(context.Context)) {
	for end := time.Now().Add(fullTime); time.Now().Before(end) && sleep(ctx, fullTime/4); {
		for _, host := range []string{crowdHost, w.operator.host} {
			// The oracle does not know which client opens a session.
			if err := w.lockOnce(ctx, host); isRejection(err) && host != crowdHost && w.plan.secure && w.crowd.strict.Load() {
				w.failf(oracle.NeedlessRejection, "A client that uses little cannot get a lock: %v", err)
			}
		}
	}
	if whileFull != nil {
		whileFull(ctx)
	}
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func isRejection(err error) bool { return errors.Is(rpcerror.Classify(err), client.ErrLimit) }

// dialCrowd returns a Go client of the crowd, or nil if ctx is cancelled first.
func (w *world) dialCrowd(ctx context.Context) *client.Client {
	p, opts := &process{host: crowdHost}, []client.Option{client.WithTTL(w.allow(crowdTTL))}
	if w.plan.secure {
		opts = append(opts, client.WithCredentialsFile(w.path(crowdTokenFile)))
	}
	for ; ctx.Err() == nil; sleep(ctx, time.Second) {
		if c, err := w.dialCluster(ctx, p, w.loggerOf(p), opts...); err == nil {
			return c
		}
	}
	return nil
}

// connectCrowd returns a gRPC connection from a host to the node on another host or, if that is empty, to any running node.
// The crowd's own hosts authenticate as the crowd.
func (w *world) connectCrowd(from, to string) *grpc.ClientConn {
	dial := w.adminDialer(&process{host: from})
	opts := []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(64 << 10), // so that an unread watch soon blocks
		grpc.WithContextDialer(func(ctx context.Context, _ string) (conn net.Conn, err error) {
			if to != "" {
				return dial(ctx, to+clientPort)
			}
			hosts := w.crowd.hosts.Load()
			return dial(ctx, (*hosts)[int(w.float()*float64(len(*hosts)))]+clientPort)
		}),
	}
	if w.plan.secure && strings.HasPrefix(from, crowdHost) {
		opts = append(opts, grpc.WithPerRPCCredentials(bearer(crowdToken)))
	}
	conn, err := grpc.NewClient("passthrough:///cluster", opts...)
	w.must(err)
	return conn
}

// A bearer is a token for a connection whose dialer adds TLS.
type bearer string

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(b)}, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (bearer) RequireTransportSecurity() bool { return false }
