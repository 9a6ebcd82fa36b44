package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"strings"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/stats"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/redact"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/server/rights"
	"coordd.dev/internal/server/watchbuffer"
	"coordd.dev/raftstore"
)

// Config configures a Server.
type Config struct {
	Replica *replica.Replica // Log's state machine
	Log     *raftstore.Log   // the caller closes it after Stop

	NodeID    string // this node's id in the log's configuration
	NodeName  string // display name; defaults to NodeID
	ClusterID string // assigned to a new cluster; the server fails if the log has a different id
	ProcessID string // distinguishes processes that run on copies of one data directory; random by default
	Version   string // the coordd version, for display

	// EngineClusterID is the id of the etcd cluster that stores the log, or empty with another engine.
	// It distinguishes copies of an etcd that was restored more than once.
	EngineClusterID string

	// AwaitRestore makes the server reject sessions and writes until a backup has been restored into the
	// cluster. It has no effect once the cluster has had a session.
	AwaitRestore bool

	// CheckRoom returns an error if the log's storage has no room for a backup of this size. It may be nil.
	CheckRoom func(bytes int64) error

	// Capacity rejects growth that the nodes have no room for. By default, there is no limit.
	Capacity *capacity.Guard

	// BacklogBytes limits the results that are queued for slow clients; default stream.MaxBacklogBytes.
	BacklogBytes int64

	// WatchBytes limits the responses that are buffered for watches; default watchbuffer.MaxBytes.
	WatchBytes int64

	// Details returns the process information that Status and SurveyMembers report. It may be nil.
	Details func() *coordv1.MemberDetails

	// ManualUpgrade keeps an existing cluster at its current state machine version until FinishUpgrade
	// is called. It does not affect a new cluster.
	ManualUpgrade bool

	// Removed reports whether the node is known not to be a member, although its own configuration
	// lists it. It does not block, and may be nil.
	Removed func() bool

	// MoveAdvice returns what an operator must do if there is no leader because members have moved, or "".
	// It does not block, and may be nil.
	MoveAdvice func() string

	// Closed returns an error while the node must reject sessions and writes. The returned channel is
	// closed when the error may have changed. If Closed is nil, the node is always open.
	Closed func() (changed <-chan struct{}, why error)

	// MaxTTL is the maximum TTL of sessions that are opened while this node is the leader. It defaults
	// to LongestTTL.
	MaxTTL time.Duration

	// Rights defines the clients' permissions. If it is nil, access is unrestricted.
	Rights *rights.Rights
	// ClientCertAuth and BootstrapsAlone describe the node's settings, for Status.
	ClientCertAuth, BootstrapsAlone bool
	// Audit records who did what. It may be nil.
	Audit *audit.Log

	// PerClient limits each client's use of this node's resources.
	PerClient admission.Quota

	// Keys has the options for Redis clients; see Server.Keys.
	Keys keys.Options

	// Locate returns the client address of a member. It does not block when called with this node's id.
	Locate func(ctx context.Context, nodeID string) (clientAddr string, err error)
	// Dial connects to another member's server. The remote listener must be wrapped with admission.FromNodes.
	Dial func(ctx context.Context, nodeID string) (net.Conn, error)
	// Ask queries the node at a peer address for its identity and status. If Ask is nil, the membership
	// is fixed.
	Ask func(ctx context.Context, address string) (membership.Peer, error)
	// Heard returns the peer address that a member last advertised, or "". It must be set if and only if
	// Ask is.
	Heard func(nodeID string) string
	// Contact returns what this node knows about another member. It does not block, and may be nil.
	Contact func(nodeID string) membership.Contact
	// SetupAllowance returns extra time to add to the timeouts of Locate, Dial and Ask when connections
	// to other nodes are slow to establish. It may be nil.
	SetupAllowance func() time.Duration
	// If TLS is not nil, client connections must use it. It does not apply to listeners from
	// admission.FromNodes, or to connections that already use TLS.
	TLS *tls.Config
	// Debug adds files about the process and its host to the output of CollectDebug. It must use r to
	// redact secrets and names. It may be nil.
	Debug func(ctx context.Context, r *redact.Redactor, add func(file string, data []byte) error) error
	// Logger defaults to slog.Default.
	Logger *slog.Logger

	// These default to OpenTelemetry's global providers and propagator.
	TracerProvider trace.TracerProvider
	MeterProvider  metric.MeterProvider
	Propagator     propagation.TextMapPropagator
}

func (c Config) validate() error {
	var errs []error
	check := func(bad bool, problem string) {
		if bad {
			errs = append(errs, errors.New(problem))
		}
	}
	check(c.Replica == nil, "Replica is nil")
	check(c.Log == nil, "Log is nil")
	check(c.NodeID == "", "NodeID is empty")
	check(c.ClusterID == "", "ClusterID is empty")
	check(c.Locate == nil, "Locate is nil")
	check(c.Dial == nil, "Dial is nil")
	check((c.Ask == nil) != (c.Heard == nil), "only one of Ask and Heard is set")
	return errors.Join(errs...)
}

func (c Config) withDefaults() Config {
	if c.MoveAdvice == nil {
		c.MoveAdvice = func() string { return "" }
	}
	if c.Removed == nil {
		c.Removed = func() bool { return false }
	}
	if c.Closed == nil {
		c.Closed = func() (<-chan struct{}, error) { return nil, nil }
	}
	if c.Capacity == nil {
		c.Capacity = capacity.NewGuard(c.Replica)
	}
	if c.Details == nil {
		c.Details = func() *coordv1.MemberDetails { return nil }
	}
	if c.Contact == nil {
		c.Contact = func(string) membership.Contact { return membership.Contact{} }
	}
	if c.SetupAllowance == nil {
		c.SetupAllowance = func() time.Duration { return 0 }
	}
	c.NodeName = cmp.Or(c.NodeName, c.NodeID)
	c.ProcessID = cmp.Or(c.ProcessID, rand.Text())
	c.WatchBytes = cmp.Or(c.WatchBytes, watchbuffer.MaxBytes)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.TracerProvider = cmp.Or(c.TracerProvider, otel.GetTracerProvider())
	c.MeterProvider = cmp.Or(c.MeterProvider, otel.GetMeterProvider())
	c.Propagator = cmp.Or(c.Propagator, otel.GetTextMapPropagator())
	return c
}

// rpcTelemetry returns the options for tracing and measuring both received and forwarded calls. Health checks
// and reflection are excluded because they are frequent. Unknown methods are excluded because a client can
// choose arbitrary names for them.
func (c Config) rpcTelemetry() []otelgrpc.Option {
	return []otelgrpc.Option{
		otelgrpc.WithTracerProvider(c.TracerProvider),
		otelgrpc.WithMeterProvider(c.MeterProvider),
		otelgrpc.WithPropagators(c.Propagator),
		otelgrpc.WithFilter(func(i *stats.RPCTagInfo) bool {
			// Exclude AwaitLeader, because it blocks by design and would look like a slow call.
			return strings.HasPrefix(i.FullMethodName, protocolPrefix) && i.FullMethodName != coordv1.ClusterService_AwaitLeader_FullMethodName
		}),
	}
}
