package keys

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/telemetry"
	"coordd.dev/raftstore"
)

const (
	sendLimit    = 2 * time.Second       // after which an op is not sent any more (rule R5)
	outcomeLimit = 3 * time.Second       // to wait after that for the outcome of an op that was sent
	retryPause   = 20 * time.Millisecond // after a call to the leader has failed, unless the leader has changed
	closeLimit   = time.Second           // to undo takes and to close sessions when the node stops
	warnInterval = 10 * time.Minute      // between two warnings about Redlock clients
)

// Options are what an operator can choose.
type Options struct {
	// UniqueValues is the promise that no two acquisitions have the same value. A take then succeeds if the
	// key has its value already (rule R6).
	UniqueValues bool

	// Queue gives clients that poll a place in the queue of the lock (rule R9).
	Queue bool
}

// A Leader makes calls at the leader, which may be this node. Their contexts come from
// admission.WithNodeCaller.
type Leader interface {
	// IsLocal reports whether this node leads and serves.
	IsLocal() bool

	// Ready returns an error unless this node is a working member that knows the leader.
	Ready() error

	CheckKeys(ctx context.Context, req *coordv1.CheckKeysRequest) (*coordv1.CheckKeysResponse, error)
	Renew(ctx context.Context, req *coordv1.RenewRequest) (*coordv1.RenewResponse, error)

	// Attach serves the stream of a session until it ends.
	Attach(stream Stream) error
}

// A Stream is the stream of a session of this node, as the leader sees it. Recv returns at the latest when
// the context ends.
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
	Checker   *Checker // of this node
	Log       *raftstore.Log
	Replica   *replica.Replica
	Admission *admission.Controller
	Refusals  *telemetry.Refusals
	Logger    *slog.Logger
}

// A Service serves the Redis clients of one node. Several goroutines may use it at once.
type Service struct {
	cfg       Config
	takes     pendingTakes
	hints     hints
	warnings  *rate.Limiter
	probing   atomic.Bool // a goroutine calls the leader until it answers
	unreached atomic.Bool // its last call has failed

	ctx     context.Context //nolint:containedctx // ends the goroutines, which begin when a client needs them
	cancel  context.CancelFunc
	closing chan struct{} // closed when Close begins
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool             // no goroutine starts any more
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

// Close undoes the takes whose clients have left and closes the sessions of the node, for a second at most or
// until ctx ends. Then it waits for all goroutines. Call it once.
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

// start runs f in a goroutine for which Close waits. It returns false if the service is closed.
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

// Acknowledgers returns how many other nodes must have an entry before it is committed.
func (s *Service) Acknowledgers() int {
	voters := 0
	for _, m := range s.cfg.Log.Engine().Members() {
		if m.Voter {
			voters++
		}
	}
	return voters / 2
}

// pause waits before the next try, but not once changed is closed. It returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration, changed <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-changed:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
