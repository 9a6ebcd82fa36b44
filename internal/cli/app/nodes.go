package app

import (
	"context"
	"errors"
	"math"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/endpoint"
)

// Nodes calls the cluster's endpoints directly, without a session. It connects on first use and reuses
// the connection, because listing many objects takes many calls. It is not safe for concurrent use.
type Nodes struct {
	app     *App
	targets []string
	conn    *grpc.ClientConn // the connection to the current target, or nil
	current int              // index of the target to call next; changes only on failure

	connectTime  time.Duration // how long the first connection took
	lastResponse time.Time     // when the current target last responded

	clusterSelected bool             // selectCluster has run
	cluster         endpoint.Cluster // the expected cluster; zero accepts any
	excludedSome    bool             // endpoints in other clusters were dropped
	replaced        time.Time        // since when all endpoints have belonged to an unrelated cluster, or zero
}

// ErrNotMember indicates that a node has not joined a cluster yet. An [RPC] returns it to fail over to
// the next node.
var ErrNotMember = errors.New("is not a member of a cluster")

// OpenNodes returns a Nodes for the configured endpoints. The caller must close it.
func (a *App) OpenNodes() (*Nodes, error) {
	targets, err := a.Targets()
	if err != nil {
		return nil, err
	}
	return &Nodes{app: a, targets: targets}, nil
}

// WithNodes calls f with the result of [App.OpenNodes] and closes it afterwards.
func (a *App) WithNodes(f func(*Nodes) error) error {
	n, err := a.OpenNodes()
	if err != nil {
		return err
	}
	defer n.Close()
	return f(n)
}

// Close closes the connection. A later call opens a new one.
func (n *Nodes) Close() {
	if n.conn != nil {
		_ = n.conn.Close() // fails only if it is closed already
		n.conn = nil
	}
}

// Target returns the endpoint that gets the next call.
func (n *Nodes) Target() string { return n.targets[n.current] }

// advance moves on to the next target. It discards the failed connection, because reusing it later
// would mean waiting for gRPC's reconnect backoff.
func (n *Nodes) advance() {
	n.Close()
	n.current, n.lastResponse = (n.current+1)%len(n.targets), time.Time{}
}

// String formats the endpoints for an error message.
func (n *Nodes) String() string {
	s := strings.Join(n.targets, ",")
	if n.excludedSome {
		s += " (other endpoints do not belong to cluster " + n.app.tls.cluster + ")"
	}
	return s
}

// CallNode runs f with a new connection to one endpoint.
func (a *App) CallNode(ctx context.Context, target string, f RPC) error {
	conn, err := a.dialNode(target)
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(ctx, conn)
}

func (a *App) dialNode(target string) (*grpc.ClientConn, error) {
	creds := insecure.NewCredentials()
	if a.tls.source != nil {
		creds = credentials.NewTLS(a.tls.source.ClientConfig(a.tls.serverName))
	}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)), // session lists can be large
	}
	if a.token != nil {
		options = append(options, grpc.WithPerRPCCredentials(a.token))
	}
	return grpc.NewClient("passthrough:///"+target, options...)
}

// ListObjects fetches one page.
func (n *Nodes) ListObjects(ctx context.Context, action string, req *coordv1.ListObjectsRequest) (page *coordv1.ListObjectsResponse, err error) {
	err = n.Call(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		page, err = coordv1.NewInspectServiceClient(conn).ListObjects(ctx, req)
		return err
	})
	return page, err
}
