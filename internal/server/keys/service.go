package keys

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

const (
	sendLimit    = 2 * time.Second       // how long the node tries to send an op (rule R5)
	outcomeLimit = 3 * time.Second       // additional wait for the outcome of an op that was sent
	retryPause   = 20 * time.Millisecond // backoff after a failed call to the leader; a leader change ends it early
	closeLimit   = time.Second           // time to roll back acquisitions and close sessions at shutdown
	warnInterval = 10 * time.Minute      // minimum time between warnings about Redlock clients
)

// Options are the settings that an operator can configure.
type Options struct {
	// UniqueValues declares that no two acquisitions use the same value. A take then succeeds if the key
	// already has the take's value (rule R6).
	UniqueValues bool

	// Queue gives polling clients a place in the lock's queue (rule R9).
	Queue bool
}

// A Leader makes calls to the cluster's leader, which may be this node. The contexts must come from
// admission.WithNodeCaller.
type Leader interface {
	// IsLocal reports whether this node is the leader and is serving clients.
	IsLocal() bool

	// Ready returns an error unless this node is a healthy member that knows the leader.
	Ready() error

	CheckKeys(ctx context.Context, req *coordv1.CheckKeysRequest) (*coordv1.CheckKeysResponse, error)
	Renew(ctx context.Context, req *coordv1.RenewRequest) (*coordv1.RenewResponse, error)

	// Attach serves a session's stream until it ends.
	Attach(stream Stream) error
}

// A Stream is the leader's end of one of this node's session streams. Recv must return when the context is
// cancelled.
type Stream interface {
	Context() context.Context
	Recv() (*coordv1.AttachRequest, error)
	Send(response *coordv1.AttachResponse) error
}

// Config configures a Service.
type Config struct {
	Options
	NodeID, NodeName string

	Leader    Leader
	Checker   *Checker // this node's Checker
	Log       *raftstore.Log
	Replica   *replica.Replica
	Admission *admission.Controller
	Refusals  *telemetry.Refusals
	Logger    *slog.Logger
}

// A Service serves the Redis clients of one node. It is safe for concurrent use.
type Service struct {
	cfg       Config
	takes     pendingTakes
	hints     hints
	warnings  *rate.Limiter
	probing   atomic.Bool // a goroutine is probing the leader
	unreached atomic.Bool // the last probe failed

	ctx     context.Context //nolint:containedctx // ends the goroutines, which begin when a client needs them
	cancel  context.CancelFunc
	closing chan struct{} // closed when Close begins
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool             // no new goroutines may start
	links  map[string]*link // by principal; the credentials file limits their number
}

// New returns a Service. It starts no goroutine and opens no session before a client needs one.
func New(cfg Config) *Service {
	s := &Service{
		cfg: cfg, warnings: rate.NewLimiter(rate.Every(warnInterval), 1),
		closing: make(chan struct{}), links: make(map[string]*link),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close rolls back the takes of disconnected clients and closes the node's sessions. It gives up after
// closeLimit, or when ctx is cancelled. It then waits for all goroutines to exit. Close must be called
// only once.
func (s *Service) Close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, closeLimit)
	defer cancel()
	defer context.AfterFunc(ctx, s.cancel)()
	s.takes.awaitAll(ctx)
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	close(s.closing)
	s.running.Wait()
	s.cancel()
}

// start runs f in a goroutine that Close waits for. It returns false if the service is closed.
func (s *Service) start(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.running.Go(f)
	}
	return !s.closed
}

// linkOf returns the link of a principal.
func (s *Service) linkOf(principal string) *link {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.links[principal]
	if l == nil {
		l = &link{service: s, principal: principal, window: make(chan struct{}, maxOpenOps)}
		s.links[principal] = l
	}
	return l
}

// Acknowledgers returns how many other nodes must store an entry before it is committed.
func (s *Service) Acknowledgers() int {
	voters := 0
	for _, m := range s.cfg.Log.Engine().Members() {
		if m.Voter {
			voters++
		}
	}
	return voters / 2
}
