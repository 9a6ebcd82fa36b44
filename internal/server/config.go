package server

import (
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
	Replica *replica.Replica // the state machine of Log
	Log     *raftstore.Log   // the caller closes it after Stop

	NodeID    string // of this node in the configuration of the log
	NodeName  string // shown to people; default NodeID
	ClusterID string // given to a new cluster; if the log has another one, the server fails
	ProcessID string // distinguishes processes with copies of one data directory; default random
	Version   string // of coordd, shown to people

	// EngineClusterID is the id of the etcd cluster that has the log, or empty with another engine.
	// It distinguishes copies of an etcd that was restored more than once.
	EngineClusterID string

	// AwaitRestore refuses sessions and changes until a backup is restored into the cluster.
	AwaitRestore bool

	// CheckRoom returns an error if the storage of the log cannot take a backup of this size. It may be nil.
	CheckRoom func(bytes int64) error

	// Capacity rejects growth that the nodes have no room for. By default, there is no limit.
	Capacity *capacity.Guard

	// BacklogBytes limits the results that are queued for slow clients; default stream.MaxBacklogBytes.
	BacklogBytes int64

	// WatchBytes limits the responses that are buffered for watches; default watchbuffer.MaxBytes.
	WatchBytes int64

	// Details returns what Status and SurveyMembers report about the process. It may be nil.
	Details func() *coordv1.MemberDetails

	// ManualUpgrade keeps the cluster at its version of the machine until FinishUpgrade, unless it is new.
	ManualUpgrade bool

	// InitialVersion returns the state machine version that all initial members of the cluster support,
	// or 0 if it is unknown. It may be nil.
	InitialVersion func() uint64

	// Removed reports whether the node is known not to be a member, although its own configuration
	// lists it. It does not block, and may be nil.
	Removed func() bool

	// Closed returns an error while the node must refuse sessions and changes. The channel is closed
	// when that may have changed. A nil function never closes the node.
	Closed func() (changed <-chan struct{}, why error)

	// MaxTTL is the longest lease of a new session, while this node leads; default LongestTTL.
	MaxTTL time.Duration

	// Rights say who may do what. Nil allows everything to everybody.
	Rights *rights.Rights
	// ClientCertAuth and BootstrapsAlone describe the node's settings, for Status.
	ClientCertAuth, BootstrapsAlone bool
	// Audit records who did what. It may be nil.
	Audit *audit.Log

	// PerClient limits how much of the node one client may use.
	PerClient admission.Quota

	// Keys has the options for Redis clients; see Server.Keys.
	Keys keys.Options

	// Locate returns the client address of a member. For this node it does not block.
	Locate func(ctx context.Context, nodeID string) (clientAddr string, err error)
	// Dial connects to the server of a member, to a listener from admission.FromNodes.
	Dial func(ctx context.Context, nodeID string) (net.Conn, error)
	// Ask asks the node at a peer address what it is. If it is nil, the members never change.
	Ask func(ctx context.Context, address string) (membership.Peer, error)
	// Heard returns the peer address that a member last reported as its own, or "". It is set if Ask is.
	Heard func(nodeID string) string
	// Contact returns what this node knows about another member. It does not block, and may be nil.
	Contact func(nodeID string) membership.Contact
	// SetupAllowance returns the time to add to the timeouts of Locate, Dial and Ask, because connecting
	// to other nodes is slow. It may be nil.
	SetupAllowance func() time.Duration
	// TLS is required of the connections of clients, unless it is nil. It does not apply to listeners
	// from admission.FromNodes, nor to connections that have TLS already.
	TLS *tls.Config
	// Debug adds files about the process and its machine to those of CollectDebug. It removes secrets and
	// names from them with r. It may be nil.
	Debug func(ctx context.Context, r *redact.Redactor, add func(file string, data []byte) error) error
	// Logger defaults to slog.Default.
	Logger *slog.Logger

	// The default is the global one of OpenTelemetry.
	TracerProvider trace.TracerProvider
	MeterProvider  metric.MeterProvider
	Propagator     propagation.TextMapPropagator
}

func (c Config) validate() error {
	var faults []error
	fault := func(bad bool, problem string) {
		if bad {
			faults = append(faults, errors.New(problem))
		}
	}
	fault(c.Replica == nil, "Replica is nil")
	fault(c.Log == nil, "Log is nil")
	fault(c.NodeID == "", "NodeID is empty")
	fault(c.ClusterID == "", "ClusterID is empty")
	fault(c.Locate == nil, "Locate is nil")
	fault(c.Dial == nil, "Dial is nil")
	fault((c.Ask == nil) != (c.Heard == nil), "only one of Ask and Heard is set")
	return errors.Join(faults...)
}

func (c Config) withDefaults() Config {
	if c.InitialVersion == nil {
		c.InitialVersion = func() uint64 { return 0 }
	}
	if c.Removed == nil {
		c.Removed = func() bool { return false }
	}
	if c.NodeName == "" {
		c.NodeName = c.NodeID
	}
	if c.ProcessID == "" {
		c.ProcessID = rand.Text()
	}
	if c.Capacity == nil {
		c.Capacity = capacity.NewGuard(c.Replica)
	}
	if c.WatchBytes == 0 {
		c.WatchBytes = watchbuffer.MaxBytes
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
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.TracerProvider == nil {
		c.TracerProvider = otel.GetTracerProvider()
	}
	if c.MeterProvider == nil {
		c.MeterProvider = otel.GetMeterProvider()
	}
	if c.Propagator == nil {
		c.Propagator = otel.GetTextMapPropagator()
	}
	return c
}

// rpcTelemetry returns the options for traces and metrics of calls, both received and forwarded.
// Health checks and reflection are left out because they are frequent, and unknown methods because
// a client can choose their names.
func (c Config) rpcTelemetry() []otelgrpc.Option {
	return []otelgrpc.Option{
		otelgrpc.WithTracerProvider(c.TracerProvider),
		otelgrpc.WithMeterProvider(c.MeterProvider),
		otelgrpc.WithPropagators(c.Propagator),
		otelgrpc.WithFilter(func(i *stats.RPCTagInfo) bool {
			// AwaitLeader would look like a slow call.
			return strings.HasPrefix(i.FullMethodName, protocolPrefix) && i.FullMethodName != coordv1.ClusterService_AwaitLeader_FullMethodName
		}),
	}
}
