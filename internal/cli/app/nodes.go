package app

import (
	"context"
	"errors"
	"math"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/certs"
	"coordd.dev/internal/endpoint"
	"coordd.dev/internal/humanize"
)

// Nodes are the endpoints that a command calls directly, without a session. A connection is made when
// it is needed and then kept, because a long list takes many calls. Only one goroutine may use nodes.
type Nodes struct {
	app     *App
	targets []string
	conns   []*grpc.ClientConn // by target; nil: not connected yet
	current int                // index of the target to call next: the one that answered last

	clusterSelected bool             // selectCluster has run
	cluster         endpoint.Cluster // the cluster that calls are for; zero: any
	excludedSome    bool             // some endpoints are left out, because they belong to other clusters
}

// ErrNotMember is returned for a node that does not belong to a cluster yet, so that the next one is
// called.
var ErrNotMember = errors.New("waits to be added to its cluster")

// OpenNodes returns the nodes of the command line. The caller must close them.
func (a *App) OpenNodes() (*Nodes, error) {
	targets, err := a.Targets()
	if err != nil {
		return nil, &Failure{Action: err.Error(), Hint: "write host:port[,host:port...]", Code: ExitUsage}
	}
	return &Nodes{app: a, targets: targets, conns: make([]*grpc.ClientConn, len(targets))}, nil
}

// Close closes all connections.
func (n *Nodes) Close() {
	for _, conn := range n.conns {
		if conn != nil {
			_ = conn.Close() // fails only if it is closed already
		}
	}
}

// Len returns the number of endpoints.
func (n *Nodes) Len() int { return len(n.targets) }

// Target returns the endpoint that gets the next call.
func (n *Nodes) Target() string { return n.targets[n.current] }

// Conn returns the connection to the current target.
func (n *Nodes) Conn() (*grpc.ClientConn, error) {
	if n.conns[n.current] == nil {
		conn, err := n.app.dialNode(n.targets[n.current])
		if err != nil {
			return nil, err
		}
		n.conns[n.current] = conn
	}
	return n.conns[n.current], nil
}

// Advance makes the next target the current one. It closes the connection, because gRPC waits longer
// and longer before it dials a failed connection again.
func (n *Nodes) Advance() {
	if conn := n.conns[n.current]; conn != nil {
		_ = conn.Close() // fails only if it is closed already
		n.conns[n.current] = nil
	}
	n.current = (n.current + 1) % len(n.targets)
}

// String returns the endpoints for an error.
func (n *Nodes) String() string {
	s := strings.Join(n.targets, ",")
	if n.excludedSome {
		s += " (other endpoints do not belong to cluster " + n.app.tls.cluster + ")"
	}
	return s
}

// CallAnyNode is [Nodes.Call] for commands that make one call.
func (a *App) CallAnyNode(ctx context.Context, action string, f func(context.Context, grpc.ClientConnInterface) error) error {
	n, err := a.OpenNodes()
	if err != nil {
		return err
	}
	defer n.Close()
	return n.Call(ctx, action, f)
}

// Call runs f with one node after the other until one answers. Each gets an equal share of the
// remaining time. A refusal is an answer too, unless another node may know better, as after "no
// leader".
func (n *Nodes) Call(ctx context.Context, action string, f func(context.Context, grpc.ClientConnInterface) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(n.app.Timeout))
	defer cancel()
	if err := n.CheckCluster(ctx, action); err != nil {
		return err
	}
	maybeDone := false // a node may have carried out the call without an answer
	var failed error   // the most informative error; of several, the last
	var reasons []string
	for left := len(n.targets); left > 0; left-- {
		target := n.targets[n.current]
		err := n.callCurrent(ctx, left, f)
		if err == nil {
			return nil
		}
		reasons = append(reasons, target+": "+shortReason(target, err))
		if failed == nil || ErrorRank(err) >= ErrorRank(failed) {
			failed = err
		}
		if !AnotherNodeMayHelp(err) {
			failed = err
			break
		}
		maybeDone = maybeDone || MayHaveHappened(err)
		n.Advance()
	}
	fail := CallError(action, n.String(), failed)
	fail.MaybeDone = maybeDone
	if ReasonOf(failed) == coordv1.Reason_REASON_NO_LEADER && len(reasons) > 1 {
		fail.Reason, fail.Hint = "no leader at "+strings.Join(reasons, ", nor at "), "try again"
	}
	return fail
}

// callCurrent calls the current target. left is the number of targets among which the remaining time is
// shared.
func (n *Nodes) callCurrent(ctx context.Context, left int, f func(context.Context, grpc.ClientConnInterface) error) error {
	conn, err := n.Conn()
	if err != nil {
		return err
	}
	deadline, _ := ctx.Deadline() // call sets one
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/time.Duration(left))
	defer cancel()
	if n.cluster.ID != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, endpoint.MetadataKey, n.cluster.String())
	}
	return f(ctx, conn)
}

// CallNode runs f with a new connection to one endpoint.
func (a *App) CallNode(ctx context.Context, target string, f func(context.Context, grpc.ClientConnInterface) error) error {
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
		creds = credentials.NewTLS(a.tls.clientConfig())
	}
	options, err := a.addToken([]grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)), // a list of many sessions
	})
	if err != nil {
		return nil, err
	}
	return grpc.NewClient("passthrough:///"+target, options...)
}

// shortReason returns why a call to one target failed, without the name of the call and without a hint.
func shortReason(target string, err error) string {
	reason := CallError("", target, err).Reason
	if _, after, ok := strings.Cut(humanize.Sanitize(status.Convert(err).Message()), ": "); ok && ReasonOf(err) != coordv1.Reason_REASON_UNSPECIFIED {
		reason = after
	}
	reason, _, _ = strings.Cut(reason, "; ")
	return reason
}

// ErrorRank tells which of several nodes' errors says most: an answer of coordd, then an error of TLS,
// then no answer in time, then a refused connection.
func ErrorRank(err error) int {
	switch {
	case ReasonOf(err) != coordv1.Reason_REASON_UNSPECIFIED:
		return 3
	case certs.ParseFault(status.Convert(err).Message()) != "":
		return 2
	case MayHaveHappened(err):
		return 1
	default:
		return 0
	}
}

// AnotherNodeMayHelp reports whether the same call may succeed at another node.
func AnotherNodeMayHelp(err error) bool {
	if errors.Is(err, ErrNotMember) {
		return true
	}
	switch ReasonOf(err) {
	case coordv1.Reason_REASON_NO_LEADER, coordv1.Reason_REASON_STOPPING, coordv1.Reason_REASON_OVERLOADED,
		coordv1.Reason_REASON_RESTORED, coordv1.Reason_REASON_WRONG_CLUSTER:
		return true
	default:
		code := status.Code(err)
		return code == codes.Unavailable || code == codes.DeadlineExceeded
	}
}

// ListObjects fetches one page.
func (n *Nodes) ListObjects(ctx context.Context, action string, req *coordv1.ListObjectsRequest) (page *coordv1.ListObjectsResponse, err error) {
	err = n.Call(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		page, err = coordv1.NewInspectServiceClient(conn).ListObjects(ctx, req)
		return err
	})
	return page, err
}
