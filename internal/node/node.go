package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/backup"
	"coordd.dev/internal/frontend/gateway"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/platform/buildinfo"
	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/internal/platform/logqueue"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/server/rights"
	"coordd.dev/internal/server/stream"
	"coordd.dev/internal/server/watchbuffer"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

const (
	// drainTimeout limits the first phase of a shutdown, in which the server transfers its leadership and
	// closes its streams.
	drainTimeout = 8 * time.Second

	// stopTimeout limits the whole shutdown. Without it, a process with a hung disk would never exit, and would
	// keep the data directory locked.
	stopTimeout = 20 * time.Second

	// failTimeout replaces stopTimeout if the node has failed. It is short because a leader with a hung disk keeps
	// sending heartbeats until its process exits, and those heartbeats prevent other nodes from taking over.
	failTimeout = time.Second
)

// A Node is one node of a cluster. It wires together components that are implemented in other packages. Create
// a Node with [New], and call [Node.Run] once.
type Node struct {
	cfg          Config
	ports        *Ports
	tls          portTLS
	logger       *slog.Logger
	engineLogger *slog.Logger     // for the libraries that the engine uses
	recentLog    logRing          // the most recent output of logger
	join         []string         // --join, sorted
	hangups      <-chan os.Signal // receives each SIGHUP; nil unless Serve runs the node
	log          *logqueue.Writer // the destination of logger; nil unless Serve runs the node
	service      *service         // reports to systemd; may be nil

	processID                  string // random, to distinguish nodes that run on copies of one data directory
	clientAddress, peerAddress string // the advertised addresses

	tokenFloor  tokenFloor
	clientFiles chan struct{} // see newClientFiles

	rejections atomic.Pointer[map[string]bool] // whether each kind of reloaded file is rejected; see watchFiles

	health   *health
	ready    chan struct{} // closed when the node is ready for the first time
	stopping chan struct{} // closed when shutdown begins
	failure  error         // the error that caused the shutdown, if any; set before stopping is closed

	// runParts sets the following fields in this order.
	identity      *peer.Identity
	backups       *backup.Schedule // nil without --backup-dir
	rights        *rights.Rights   // nil without --credentials-file
	replica       *replica.Replica
	capacity      *capacity.Guard
	mux           *peer.Mux
	lastIndex     atomic.Pointer[uint64]  // last log index on disk at startup; nil until it is known
	etcdClusterID string                  // id of the etcd cluster that stores the log; empty with --engine raft
	storageLimits func() []capacity.Limit // returns the limits of the engine's storage
	engine        atomic.Pointer[raftstore.Engine]
	limits        atomic.Pointer[[]capacity.Limit]    // this node's limits, as last measured
	memory        atomic.Pointer[coordv1.MemoryUsage] // as last measured
	data          *dataWatch
	server        atomic.Pointer[server.Server]

	peerPortOpened time.Time
	bootstrapped   time.Time // when this process bootstrapped a single-node cluster, or zero

	alwaysSingle bool            // the cluster never had another member
	conflicts    []peer.Conflict // conflicts with nodes that should be in the same cluster
	blocked      *blockReason    // why the node rejects clients even though its cluster works
}

// New creates a node from valid settings and the ports that [Config.Listen] opened. It reads the certificates,
// but does not access the data directory or start any goroutines. The caller must close the ports unless it
// calls [Node.Run].
func New(cfg Config, ports *Ports, logger *slog.Logger) (*Node, error) {
	cfg.Version = cmp.Or(cfg.Version, buildinfo.Version())
	n := &Node{
		cfg: cfg, ports: ports, logger: logger, processID: rand.Text(), blocked: newBlockReason(),
		health: newHealth(), ready: make(chan struct{}), stopping: make(chan struct{}), clientFiles: newClientFiles(),
	}
	n.tokenFloor.node = n
	n.logger = n.recentLog.tee(logger) // for CollectDebug
	ports.logFailures(n.logger)
	if ports.OpenDisk == nil {
		ports.OpenDisk = hraft.OpenDisk
	}
	if ports.OpenRaft == nil {
		ports.OpenRaft = hraft.Open
	}
	if ports.ScaleLimit == nil {
		ports.ScaleLimit = func(l capacity.Limit) capacity.Limit { return l }
	}
	n.engineLogger = slog.New(newLimitedHandler(n.logger.Handler(), n.stopping))
	var errs [3]error
	n.clientAddress, errs[0] = advertisedAddress("client", cfg.AdvertiseClient, cfg.ListenClient, ports.Client.Addr())
	n.peerAddress, errs[1] = advertisedAddress("peer", cfg.AdvertisePeer, cfg.ListenPeer, ports.Peer.Addr())
	n.join, errs[2] = peer.ParseJoin(cfg.Join)
	if err := errors.Join(errs[:]...); err != nil {
		return nil, fmt.Errorf("configure node: %w", err)
	}
	var err error
	if n.tls, err = cfg.openTLS(n.clientAddress, n.peerAddress, logger); err != nil {
		return nil, fmt.Errorf("configure node: %w", err)
	}
	n.health.certificate = n.tls.clientCertificate()
	return n, nil
}

// Ready returns a channel that is closed when the node first becomes ready to serve clients. If the node stops
// before then, the channel is never closed.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Run runs the node until ctx is cancelled or the node fails, and then closes its ports. It returns nil after a
// graceful shutdown. If a component hangs during shutdown, Run returns an error after a timeout and leaves that
// component running. The process must then exit.
func (n *Node) Run(ctx context.Context) error {
	stopped := make(chan error, 1)
	go func() { stopped <- n.runParts(ctx) }()
	var err error
	select {
	case err = <-stopped:
	case <-ctx.Done():
		err = waitStopped(stopped, stopTimeout)
	case <-n.stopping:
		timeout := stopTimeout
		if n.failure != nil {
			timeout = failTimeout
		}
		if err = waitStopped(stopped, timeout); errors.Is(err, errStopTimeout) {
			err = errors.Join(n.failure, err)
		}
	}
	if err == nil {
		n.logger.Info("stopped")
	}
	return n.explainPermission(n.explainFullDisk(explainEtcdPanic(err)))
}

// inBackground runs f in a goroutine. The returned function cancels f's context and waits for f to return.
func inBackground(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

var errStopTimeout = errors.New("a component did not stop in time")

func waitStopped(stopped <-chan error, timeout time.Duration) error {
	select {
	case err := <-stopped:
		return err
	case <-time.After(timeout):
		return fmt.Errorf("stop node: %w (%v)", errStopTimeout, timeout)
	}
}

// runParts starts the node's components in order, and serves clients. Its deferred calls then stop the
// components in reverse order:
//
//   - The Redis port and the server stop first, because the server needs all other components to transfer its
//     leadership. The client port then delivers the remaining JSON responses.
//   - The log fails all pending commands, the engine stops writing, and its files are closed.
//   - The peer port closes now that raft no longer needs it. The admin port, which has been reporting the
//     shutdown, closes next.
//   - Telemetry exports its remaining data.
//   - The data directory is unlocked last, when it is no longer in use.
func (n *Node) runParts(ctx context.Context) (err error) {
	closing := func(part string, closePart func() error) {
		if e := closePart(); e != nil {
			err = errors.Join(err, fmt.Errorf("stop %s: %w", part, e))
		}
	}
	defer closing("ports", n.ports.Close)
	if err := n.openIdentity(ctx); err != nil {
		return err
	}
	defer closing("identity", n.identity.Close)
	n.logStart()
	defer inBackground(ctx, n.watchCertificates)()
	n.backups = n.newSchedule()
	n.replica = replica.NewWithJournal(n.cfg.Memory.share(16, replica.MaxJournalBytes))
	n.capacity = capacity.NewGuard(n.replica) // before any port accepts connections, which are charged to it

	telemetry, err := openTelemetry(ctx, n.identity.NodeID(), n.cfg.Version, n.logger)
	if err != nil {
		return err
	}
	defer telemetry.close()
	access, err := n.openAccess()
	if err != nil {
		return err
	}
	defer closing("audit log", access.close)
	defer closing("gauges", telemetry.observe(n.metricState).Close)
	api, err := gateway.New(func() gateway.Server { return n.server.Load() }, n.apiHosts())
	if err != nil {
		return err
	}
	admin := n.openAdmin(n.cfg.adminHandler(n.health, access, telemetry.metrics, api), n.newConsole(api, access), telemetry.refusals)
	defer closing("admin port", admin.close)
	acceptClients, acceptRedis := rejectConnections(n.ports.Client), rejectConnections(n.ports.Redis)
	defer acceptClients()
	defer acceptRedis()

	n.openPeerPort(access.audit)
	defer closing("peer port", n.mux.Close)

	engine, storage, err := n.openEngine(ctx) // waits until this node belongs to a cluster
	if engine == nil {
		return n.replaceIfDamaged(ctx, err) // err is nil if ctx was cancelled
	}
	defer failpoint.Here(failpoint.StopDiskClosed)
	closeStorage := sync.OnceValue(storage.Close)
	defer closing("disk", closeStorage)
	defer failpoint.Here(failpoint.StopEngineClosed)
	defer closing("engine", engine.Close)
	log := raftstore.NewLog(engine, raftstore.Config{Barrier: &n.tokenFloor, TracerProvider: telemetry.tracers, MeterProvider: telemetry.meters})
	defer failpoint.Here(failpoint.StopLogClosed)
	defer closing("log", log.Close)
	if n.data, err = n.openDataWatch(func() error { return errors.Join(engine.Close(), closeStorage()) }); err != nil {
		return err
	}
	defer n.data.close()

	n.checkConflicts(ctx, storage)
	acceptClients() // new connections now wait for the server
	acceptRedis()
	if err := n.awaitClaims(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	return n.runServer(ctx, log, access, telemetry, api)
}

// runServer starts the server and its ports for clients, and serves until ctx is cancelled or a component fails.
func (n *Node) runServer(ctx context.Context, log *raftstore.Log, access *access, telemetry *exporter, api http.Handler) error {
	srv, err := server.New(n.serverConfig(log, access, telemetry))
	if err != nil {
		return err
	}
	n.server.Store(srv)
	n.health.setServer(func() error { return cmp.Or(srv.Settled(), n.checkMembership(log.Engine())) })
	redis := n.openRedis(srv, telemetry)
	defer redis.wait()
	grpcClients, jsonClients := n.openClientPort(api, telemetry.refusals)
	err = n.serve(ctx, srv, redis, log, []net.Listener{grpcClients, admission.FromNodes(n.mux.Calls())})
	if closeErr := jsonClients.close(); closeErr != nil {
		err = errors.Join(err, fmt.Errorf("stop client port: %w", closeErr))
	}
	return err
}

func (n *Node) logStart() {
	facts := []any{
		"version", n.cfg.Version, "name", n.cfg.Name, "node", n.identity.NodeID(),
		"data", n.cfg.DataDir, "client", n.clientAddress, "peer", n.peerAddress, "admin", n.ports.Admin.Addr(),
	}
	if n.ports.Redis != nil {
		facts = append(facts, "redis", n.ports.Redis.Addr())
	}
	if budget := n.cfg.Memory; budget.Bytes > 0 {
		facts = append(facts, "memory_budget_mib", budget.Bytes>>20, "memory_budget_from", budget.Source)
	}
	n.logger.Info("coordd starts", append(facts, "tls", n.tls.client != nil, "peer_tls", n.tls.peer != nil)...)
}

func (n *Node) serverConfig(log *raftstore.Log, access *access, telemetry *exporter) server.Config {
	return server.Config{
		NodeID: n.identity.NodeID(), NodeName: n.cfg.Name, ClusterID: n.identity.ClusterID(), ProcessID: n.processID, Version: n.cfg.Version,
		EngineClusterID: n.etcdClusterID, ManualUpgrade: n.cfg.ManualUpgrade, Details: n.details, CheckRoom: n.checkRoom,
		Replica: n.replica, Log: log, Capacity: n.capacity, BacklogBytes: n.cfg.Memory.share(16, stream.MaxBacklogBytes),
		WatchBytes: n.cfg.Memory.share(8, watchbuffer.MaxBytes),
		Rights:     access.rights, Audit: access.audit, TLS: n.tls.client, ClientCertAuth: n.cfg.ClientCertAuth,
		BootstrapsAlone: n.bootstrapsAlone(), Removed: n.wasRemoved,
		AwaitRestore: n.cfg.AwaitRestore, Closed: n.blocked.get, MaxTTL: n.cfg.MaxTTL, Keys: n.cfg.Redis,
		PerClient: n.cfg.perClient(),
		Locate:    n.locate, Dial: n.mux.DialCalls, Ask: n.askPeer, Heard: n.mux.ReportedAddress, Contact: n.contact,
		SetupAllowance: n.mux.SetupAllowance, MoveAdvice: n.moveAdvice,
		TracerProvider: telemetry.tracers, MeterProvider: telemetry.meters, Propagator: telemetry.propagator,
		Logger: n.logger, Debug: n.debugFiles(telemetry.metrics),
	}
}

// serve runs the server until ctx is cancelled or a component fails, and then stops the server.
func (n *Node) serve(ctx context.Context, srv *server.Server, redis *redisPort, log *raftstore.Log, listeners []net.Listener) error {
	var running sync.WaitGroup
	defer running.Wait()
	defer n.storeLogIndex()
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	watched := make(chan error, 5)
	running.Go(func() { watched <- n.watchReadiness(watching, log) })
	running.Go(func() { watched <- n.mux.TrackLastSeen(watching) })
	running.Go(func() { watched <- n.watchClaims(watching, log) })
	running.Go(func() { watched <- n.watchReleases(watching) })
	running.Go(func() { watched <- n.data.run(watching) })
	running.Go(func() { n.watchConflicts(watching, log.Engine()) })
	running.Go(func() { n.trackLogIndex(watching) })
	running.Go(func() { n.replaceLostLeaders(watching, log.Engine()) })
	running.Go(func() { n.findMovedMembers(watching, log.Engine()) })
	running.Go(func() { n.trackCapacity(watching) })
	running.Go(func() { n.backups.Run(watching) })
	served := make(chan error, len(listeners))
	for _, l := range listeners {
		running.Go(func() { served <- srv.Serve(l) })
	}

	var failure error
	select {
	case <-ctx.Done():
		n.logger.Info("stopping: handing over leadership and closing streams")
		failpoint.Here(failpoint.StopTold)
	case <-log.Engine().Failed():
		failure = fmt.Errorf("engine failed, this node cannot continue: %w", log.Engine().Err())
		n.health.setEngine(failure)
	case err := <-served:
		failure = fmt.Errorf("server exited: %w", err)
	case failure = <-watched:
	}
	if failure != nil {
		stopWatching()
		failure = n.outliveData(ctx, log.Engine(), failure)
	}
	n.health.stop()
	n.failure = failure
	close(n.stopping)
	drain, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	if failure != nil {
		n.logger.Error("stopping", "err", failure)
		cancel() // a failed node cannot shut down gracefully
	}
	if err := errors.Join(redis.stop(drain), srv.Stop(drain)); err != nil && failure == nil {
		n.logger.Warn("some calls were aborted", "err", err)
	}
	failpoint.Here(failpoint.StopServed)
	if damaged, err := n.markIfDamaged(failure); !damaged {
		return err
	}
	return fmt.Errorf("%w; restart the node to fetch the data from the other members", failure)
}
