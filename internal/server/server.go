package server

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/stats"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/server/stream"
	"coordd.dev/internal/server/usage"
	"coordd.dev/internal/server/watchbuffer"
	"coordd.dev/raftstore"
)

// Transport limits.
const (
	// maxMessage limits the size of received messages. The largest possible message is an Attach that requests
	// the maximum number of calls, each in its own range. All other messages are less than half that size.
	maxMessage = 2 << 20

	maxResponse = 4 << 20 // clients do not accept more

	// maxStreams limits the concurrent streams on one connection. Each session uses one stream, and all sessions
	// in a process share a connection. Calls that another node forwards also share a connection. The limit is
	// raised if the per-client limits require more streams.
	maxStreams = 16_384

	windowBytes = 1 << 20 // initial flow-control window for streams and connections
	headerBytes = 16 << 10

	// readBufferBytes is the size of each connection's read buffer; gRPC's default is 32 KiB. Larger reads bypass
	// the buffer.
	readBufferBytes = 1 << 10

	// headerTableBytes limits each connection's HPACK table. Every call adds a different grpc-timeout value, so
	// the table always fills up. A full table uses several times its nominal size in memory.
	headerTableBytes = 1 << 10

	handshakeLimit = 5 * time.Second
	pingInterval   = 20 * time.Second // time between keepalive pings to an idle client
	pingTimeout    = 10 * time.Second
	transferLimit  = 3 * time.Second  // timeout for a leadership transfer
	electionLimit  = 10 * time.Second // timeout for the election that follows a transfer
	idleLimit      = 10 * time.Minute // how long a connection without calls stays open
	minPing        = 2 * time.Second  // a client that pings more often loses its connection

	// leaderDrainLimit is how long a stopping node waits for running calls while it is still the leader. It
	// accepts no new calls, so the cluster is unavailable during that time.
	leaderDrainLimit = 500 * time.Millisecond
)

// A Server serves the coordd API, health checks and reflection on one node. While the node is the leader,
// the Server also advances the cluster clock.
type Server struct {
	cfg           Config
	grpc          *grpc.Server
	services      registry
	stats         []stats.Handler // used for both gRPC calls and direct calls
	direct        directCalls
	health        healthStatus
	telemetry     *telemetry.Server
	queues        usage.QueueCache
	leadership    *replica.Leadership
	forward       *forwarder
	renewals      *replica.Renewals
	admission     *admission.Controller
	hub           *stream.Hub
	streams       *stream.Server
	members       *membership.Reconciler
	keys          *keys.Service
	keyChecker    *keys.Checker
	bootstrapping atomic.Bool   // a Bootstrap was proposed and has no result yet
	saves         chan struct{} // semaphore that limits concurrent backups
	debugs        chan struct{} // semaphore that limits concurrent CollectDebug calls

	watchBuffers  *watchbuffer.Pool
	encodingState sync.Mutex // held while a watch has its own copy of an object's state, which can take megabytes

	cancel   context.CancelFunc
	running  sync.WaitGroup // the server's goroutines
	stopping chan struct{}  // closed when Stop begins

	draining   context.Context //nolint:containedctx // cancelled by Stop after it has handed over leadership; streams register with it
	beginDrain context.CancelFunc
	handover   handover
	news       leaderNews

	reconnection reconnection

	mu      sync.Mutex
	stopped bool
	failure error // the error that made the server stop itself
}

// New starts a server. Call Serve to accept connections, and Stop to shut it down.
func New(cfg Config) (*Server, error) {
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("configure server: %w", err)
	}
	s := &Server{
		cfg:      cfg.withDefaults(),
		health:   healthStatus{Server: health.NewServer()},
		direct:   directCalls{cancels: make(map[*context.CancelCauseFunc]struct{})},
		renewals: replica.NewRenewals(cfg.Log),
		saves:    make(chan struct{}, maxSaves),
		debugs:   make(chan struct{}, maxDebugCalls),
		stopping: make(chan struct{}),
	}
	s.draining, s.beginDrain = context.WithCancel(context.Background())
	s.leadership = replica.NewLeadership(cfg.Log, cfg.Replica, cfg.NodeID, cfg.Locate, s.cfg.SetupAllowance)
	s.watchBuffers = newWatchBuffers(&s.cfg)
	s.admission = admission.New(admission.Config{
		Rights: cfg.Rights, Audit: cfg.Audit, Quota: cfg.PerClient, Logger: s.cfg.Logger, Refusals: telemetry.NewRefusals(s.cfg.MeterProvider),
		MachineVersion: func() uint64 { return cfg.Replica.State().Version }, Traits: cfg.Replica.Traits, Ledger: cfg.Replica.Ledger,
		Forecast: cfg.Replica.Forecast, Capacity: s.cfg.Capacity, ReclaimWatchBuffers: s.watchBuffers.Reclaim,
	})
	s.hub = stream.NewHub(cfg.BacklogBytes)
	cfg.Replica.Subscribe(s.hub)
	s.streams = stream.New(stream.Config{
		Replica: cfg.Replica,
		Log:     cfg.Log, Leader: s.leadership, Renewals: s.renewals, Admission: s.admission,
		NodeName: s.cfg.NodeName, MaxTTL: cfg.MaxTTL,
	}, s.hub)
	s.members = membership.New(membership.Config{
		Log: cfg.Log, Replica: cfg.Replica, Leader: s.leadership, NodeID: cfg.NodeID, ClusterID: cfg.ClusterID,
		Ask: cfg.Ask, Heard: cfg.Heard, SetupAllowance: s.cfg.SetupAllowance, ManualUpgrade: cfg.ManualUpgrade, Logger: s.cfg.Logger,
	})
	s.forward = newForwarder(s.cfg, s.watchBuffers, s.newWatchQueue)
	s.telemetry = telemetry.NewServer(s.cfg.TracerProvider, s.cfg.MeterProvider, s.gauges)
	s.keyChecker = keys.NewChecker(cfg.Log, cfg.Replica, s.leadership)
	s.keys = keys.New(keys.Config{
		Options: cfg.Keys, NodeID: cfg.NodeID, NodeName: s.cfg.NodeName, Leader: leaderLink{s}, Checker: s.keyChecker,
		Log: cfg.Log, Replica: cfg.Replica, Admission: s.admission, Refusals: s.telemetry.Refusals, Logger: s.cfg.Logger,
	})
	s.stats = []stats.Handler{otelgrpc.NewServerHandler(s.cfg.rpcTelemetry()...), admission.ConnectionTagger{Refusals: s.telemetry.Refusals, Capacity: s.cfg.Capacity}}
	s.grpc = grpc.NewServer(s.options()...)
	s.registerServices()

	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.running.Go(func() {
		if err := s.run(ctx); err != nil {
			s.fail(err)
		}
	})
	return s, nil
}

func (s *Server) registerServices() {
	s.services = registry{s.grpc, make(map[string]directMethod)}
	coordv1.RegisterSessionServiceServer(s.services, &sessions{Server: s})
	coordv1.RegisterLockServiceServer(s.services, &locks{Server: s})
	coordv1.RegisterSemaphoreServiceServer(s.services, &semaphores{Server: s})
	coordv1.RegisterElectionServiceServer(s.services, &elections{Server: s})
	coordv1.RegisterChannelServiceServer(s.services, &channels{Server: s})
	coordv1.RegisterWaitGroupServiceServer(s.services, &waitGroups{Server: s})
	coordv1.RegisterOnceServiceServer(s.services, &onces{Server: s})
	coordv1.RegisterCondServiceServer(s.services, &conds{Server: s})
	coordv1.RegisterMapServiceServer(s.services, &tables{Server: s})
	coordv1.RegisterLimiterServiceServer(s.services, &limiters{Server: s})
	coordv1.RegisterSelectServiceServer(s.services, &selects{Server: s})
	coordv1.RegisterObjectServiceServer(s.services, &objects{Server: s})
	coordv1.RegisterInspectServiceServer(s.services, &inspect{Server: s})
	coordv1.RegisterOverviewServiceServer(s.services, &overview{Server: s})
	coordv1.RegisterUsageServiceServer(s.services, &usageService{Server: s, teamScans: make(chan struct{}, 1), adminScans: make(chan struct{}, 1)})
	coordv1.RegisterClusterServiceServer(s.services, &cluster{Server: s, statsRate: rate.NewLimiter(statsPerSecond, statsPerSecond)})
	healthv1.RegisterHealthServer(s.grpc, s.health)
	reflection.Register(s.grpc)
	s.health.services = servicesOf(s.grpc)
}

func (s *Server) options() []grpc.ServerOption {
	options := []grpc.ServerOption{
		grpc.Creds(exposingCredentials{admission.NewCredentials(s.cfg.TLS)}),
		grpc.ForceServerCodecV2(requestCodec{watchbuffer.Codec()}),
		grpc.MaxRecvMsgSize(maxMessage),
		grpc.MaxSendMsgSize(maxResponse),
		grpc.MaxConcurrentStreams(uint32(max(maxStreams, 2*min(s.cfg.PerClient.MaxOpen(), 1<<29)))),
		grpc.MaxHeaderListSize(headerBytes),
		grpc.ReadBufferSize(readBufferBytes),
		grpc.HeaderTableSize(headerTableBytes),
		grpc.InitialWindowSize(windowBytes),
		grpc.InitialConnWindowSize(windowBytes),
		grpc.ConnectionTimeout(handshakeLimit),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time: pingInterval, Timeout: pingTimeout, MaxConnectionIdle: idleLimit,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime: minPing, PermitWithoutStream: true,
		}),
		grpc.WaitForHandlers(true),
		grpc.ChainUnaryInterceptor(s.unary),
		grpc.ChainStreamInterceptor(s.stream),
	}
	for _, h := range s.stats {
		options = append(options, grpc.StatsHandler(h))
	}
	return options
}

// Serve accepts and serves connections on lis. It returns nil after Stop, or the error that made the server
// stop itself. It may be called with several listeners.
func (s *Server) Serve(lis net.Listener) error {
	err := s.grpc.Serve(lis)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil {
		return s.failure
	}
	if err != nil && !s.stopped {
		return fmt.Errorf("serve %v: %w", lis.Addr(), err)
	}
	return nil
}

// fail stops the server because of err, which Serve returns.
func (s *Server) fail(err error) {
	s.mu.Lock()
	s.failure = err
	s.mu.Unlock()
	s.health.Shutdown()
	s.hub.Close(s.leaving)
	s.forward.close(apierror.Stopping())
	s.grpc.Stop()
	s.direct.cutOff()
	s.forward.closeConns()
}

// Ready returns nil if clients can use the node, or an error that explains why they cannot.
func (s *Server) Ready() error {
	s.mu.Lock()
	stopped, failure := s.stopped, s.failure
	s.mu.Unlock()
	if failure != nil {
		return failure
	}
	if stopped {
		return errors.New("shutting down")
	}
	if s.cfg.Removed() {
		return errors.New("not a member of the cluster: this node was removed")
	}
	engine := s.cfg.Log.Engine()
	if err := engine.Trouble(); err != nil {
		return s.withMoveAdvice(err)
	}
	if _, why := s.cfg.Closed(); why != nil {
		return why
	}
	state, _ := engine.State()
	leadership, _ := s.cfg.Log.Leadership()
	isThis := func(m raftstore.Member) bool { return m.ID == s.cfg.NodeID }
	switch {
	case !slices.ContainsFunc(engine.Members(), isThis):
		return errors.New("not a member of the cluster")
	case leadership.LeaderID == "":
		return s.withMoveAdvice(errors.New("no leader is known"))
	case !state.CaughtUp:
		return errors.New("not caught up with the log")
	case s.cfg.Replica.ClusterID() == "":
		return errors.New("the cluster is not bootstrapped yet")
	case !s.cfg.Replica.State().CanServe():
		return fmt.Errorf("the cluster has not switched to state machine version %d yet; if this persists, run: coordctl upgrade finish", core.OldestServed)
	case leadership.LeaderID == s.cfg.NodeID && !leadership.Leading:
		return errors.New("becoming leader: the first entry of the term is not applied yet")
	}
	if err := s.closed(); err != nil {
		return err
	}
	return s.cfg.Replica.State().RestoreWait()
}

func (s *Server) withMoveAdvice(reason error) error {
	if advice := s.cfg.MoveAdvice(); advice != "" {
		return fmt.Errorf("%w; %s", reason, advice)
	}
	return reason
}

// Stop shuts the server down gracefully. It marks the health checks as failing, transfers leadership to
// another node, closes all streams, and lets running calls finish until ctx is cancelled. It then waits for
// all of the server's goroutines. It does not close the log.
func (s *Server) Stop(ctx context.Context) error {
	s.mu.Lock()
	first := !s.stopped
	s.stopped = true
	s.mu.Unlock()
	if !first {
		s.running.Wait()
		s.streams.Wait()
		return nil
	}
	s.health.Shutdown()
	// Close the key service first, because it makes calls while closing, and those calls still need to be routed.
	s.keys.Close(ctx)
	s.handOverClients(ctx)
	err := s.drain(ctx)
	s.forward.closeConns()
	s.cancel()
	s.running.Wait()
	s.streams.Wait()
	return errors.Join(err, s.telemetry.Close())
}

// handOver transfers leadership to another voter, if there is one, and reports whether it succeeded. If the
// transfer fails, the other nodes elect a new leader a little later.
func (s *Server) handOver(ctx context.Context) bool {
	if leadership, _ := s.cfg.Log.Leadership(); !leadership.Leading || !s.hasOtherVoter() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, transferLimit)
	defer cancel()
	err := s.cfg.Log.Engine().Transfer(ctx, "")
	if err != nil {
		s.cfg.Logger.Info("could not hand over leadership", "err", err) // for example, the other nodes are stopping too
	}
	return err == nil
}

func (s *Server) hasOtherVoter() bool {
	return slices.ContainsFunc(s.cfg.Log.Engine().Members(), func(m raftstore.Member) bool { return m.Voter && m.ID != s.cfg.NodeID })
}

// drain waits for running calls until ctx is cancelled. The engine is still running, so this node might
// remain the leader or be elected again. In that case, drain gives up after leaderDrainLimit.
func (s *Server) drain(ctx context.Context) (err error) {
	done := make(chan struct{})
	go func() {
		s.grpc.GracefulStop()
		s.direct.drain()
		close(done)
	}()
	for err == nil {
		var blocksCluster <-chan time.Time
		leadership, changed := s.cfg.Log.Leadership()
		if leadership.Leading && s.hasOtherVoter() {
			blocksCluster = time.After(leaderDrainLimit)
		}
		select {
		case <-done:
			return nil
		case <-changed:
		case <-blocksCluster:
			err = errors.New("this node is the leader and must hand over leadership")
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	s.grpc.Stop() // also unblocks GracefulStop
	s.direct.cutOff()
	<-done
	return fmt.Errorf("drain calls: %w", err)
}

// UnreachableMembers returns the number of members that do not respond to this node. It returns 0 unless
// this node is the leader.
func (s *Server) UnreachableMembers() int64 { return s.members.Unreachable() }

// gauges returns the current values of the gauge metrics.
func (s *Server) gauges() telemetry.Gauges {
	counts := s.cfg.Replica.State().Counts
	g := telemetry.Gauges{
		Sessions: counts.Sessions,
		Holds:    counts.Holds,
		Waiters:  counts.Waiters,
		Streams:  int64(s.hub.NumStreams()),
		Quotas:   append(usage.QuotaMetrics(s.cfg.Replica.Ledger()), usage.CapacityMetrics(s.cfg.Capacity)...),
	}
	if leadership, _ := s.cfg.Log.Leadership(); leadership.Leading {
		g.Queues = s.queues.Metrics(func() iter.Seq[channel.Queue] { return s.cfg.Replica.View(false).Queues() })
	}
	return g
}
