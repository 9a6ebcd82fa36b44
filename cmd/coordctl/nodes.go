package main

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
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

// nodes are the endpoints that a command calls directly, without a session. A connection is made when
// it is needed and then kept, because a long list takes many calls. Only one goroutine may use nodes.
type nodes struct {
	app     *app
	targets []string
	conns   []*grpc.ClientConn // by target; nil: not connected yet
	current int                // index of the target to call next: the one that answered last

	clusterSelected bool             // selectCluster has run
	cluster         endpoint.Cluster // the cluster that calls are for; zero: any
	excludedSome    bool             // some endpoints are left out, because they belong to other clusters
}

// errNotMember is returned for a node that does not belong to a cluster yet, so that the next one is
// called.
var errNotMember = errors.New("waits to be added to its cluster")

// memberKey is the metadata key of an error that names the member with a given address.
const memberKey = "member"

// openNodes returns the nodes of the command line. The caller must close them.
func (a *app) openNodes() (*nodes, error) {
	targets, err := a.targets()
	if err != nil {
		return nil, &failure{action: err.Error(), hint: "write host:port[,host:port...]", code: exitUsage}
	}
	return &nodes{app: a, targets: targets, conns: make([]*grpc.ClientConn, len(targets))}, nil
}

func (n *nodes) close() {
	for _, conn := range n.conns {
		if conn != nil {
			_ = conn.Close() // fails only if it is closed already
		}
	}
}

// conn returns the connection to the current target.
func (n *nodes) conn() (*grpc.ClientConn, error) {
	if n.conns[n.current] == nil {
		conn, err := n.app.dialNode(n.targets[n.current])
		if err != nil {
			return nil, err
		}
		n.conns[n.current] = conn
	}
	return n.conns[n.current], nil
}

// advance makes the next target the current one. It closes the connection, because gRPC waits longer
// and longer before it dials a failed connection again.
func (n *nodes) advance() {
	if conn := n.conns[n.current]; conn != nil {
		_ = conn.Close() // fails only if it is closed already
		n.conns[n.current] = nil
	}
	n.current = (n.current + 1) % len(n.targets)
}

// String returns the endpoints for an error.
func (n *nodes) String() string {
	s := strings.Join(n.targets, ",")
	if n.excludedSome {
		s += " (other endpoints do not belong to cluster " + n.app.tls.cluster + ")"
	}
	return s
}

// callAnyNode is nodes.call for commands that make one call.
func (a *app) callAnyNode(ctx context.Context, action string, f func(context.Context, grpc.ClientConnInterface) error) error {
	n, err := a.openNodes()
	if err != nil {
		return err
	}
	defer n.close()
	return n.call(ctx, action, f)
}

// call runs f with one node after the other until one answers. Each gets an equal share of the
// remaining time. A refusal is an answer too, unless another node may know better, as after "no
// leader".
func (n *nodes) call(ctx context.Context, action string, f func(context.Context, grpc.ClientConnInterface) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(n.app.timeout))
	defer cancel()
	if err := n.checkCluster(ctx, action); err != nil {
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
		if failed == nil || errorRank(err) >= errorRank(failed) {
			failed = err
		}
		if !anotherNodeMayHelp(err) {
			failed = err
			break
		}
		maybeDone = maybeDone || mayHaveHappened(err)
		n.advance()
	}
	fail := callError(action, n.String(), failed)
	fail.maybeDone = maybeDone
	if reasonOf(failed) == coordv1.Reason_REASON_NO_LEADER && len(reasons) > 1 {
		fail.reason, fail.hint = "no leader at "+strings.Join(reasons, ", nor at "), "try again"
	}
	return fail
}

// callCurrent calls the current target. left is the number of targets among which the remaining time is
// shared.
func (n *nodes) callCurrent(ctx context.Context, left int, f func(context.Context, grpc.ClientConnInterface) error) error {
	conn, err := n.conn()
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

// callNode runs f with a new connection to one endpoint.
func (a *app) callNode(ctx context.Context, target string, f func(context.Context, grpc.ClientConnInterface) error) error {
	conn, err := a.dialNode(target)
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(ctx, conn)
}

func (a *app) dialNode(target string) (*grpc.ClientConn, error) {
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
	reason := callError("", target, err).reason
	if _, after, ok := strings.Cut(humanize.Sanitize(status.Convert(err).Message()), ": "); ok && reasonOf(err) != coordv1.Reason_REASON_UNSPECIFIED {
		reason = after
	}
	reason, _, _ = strings.Cut(reason, "; ")
	return reason
}

// errorRank tells which of several nodes' errors says most: an answer of coordd, then an error of TLS,
// then no answer in time, then a refused connection.
func errorRank(err error) int {
	switch {
	case reasonOf(err) != coordv1.Reason_REASON_UNSPECIFIED:
		return 3
	case certs.ParseFault(status.Convert(err).Message()) != "":
		return 2
	case mayHaveHappened(err):
		return 1
	default:
		return 0
	}
}

// anotherNodeMayHelp reports whether the same call may succeed at another node.
func anotherNodeMayHelp(err error) bool {
	if errors.Is(err, errNotMember) {
		return true
	}
	switch reasonOf(err) {
	case coordv1.Reason_REASON_NO_LEADER, coordv1.Reason_REASON_STOPPING, coordv1.Reason_REASON_OVERLOADED,
		coordv1.Reason_REASON_RESTORED, coordv1.Reason_REASON_WRONG_CLUSTER:
		return true
	default:
		code := status.Code(err)
		return code == codes.Unavailable || code == codes.DeadlineExceeded
	}
}

// checkCluster returns a failure if the endpoints do not belong to one cluster.
func (n *nodes) checkCluster(ctx context.Context, action string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(n.app.timeout))
	defer cancel()
	if err := n.selectCluster(ctx); err != nil {
		return wrongClusterFailure(action, err)
	}
	return nil
}

// selectCluster runs before the first call. It checks that the endpoints belong to one cluster. If the
// user named a cluster, it leaves out the endpoints of others.
func (n *nodes) selectCluster(ctx context.Context) error {
	own, _ := endpoint.ParseCluster(n.app.tls.cluster) // loadTLS has checked it
	if n.clusterSelected || len(n.targets) == 1 && own.ID == "" {
		return nil
	}
	n.clusterSelected = true
	deadline, _ := ctx.Deadline() // checkCluster sets one
	asking, cancel := context.WithTimeout(ctx, time.Until(deadline)/time.Duration(len(n.targets)+1))
	defer cancel()
	all := n.app.askStatusOfAll(asking, n.targets)
	answers, err := n.app.answersOfCluster(asking, own, all, len(n.targets))
	if err != nil {
		return err
	}
	n.targets = slices.DeleteFunc(n.targets, func(target string) bool {
		at := func(x endpoint.NodeStatus) bool { return x.Endpoint == target }
		return slices.ContainsFunc(all, at) && !slices.ContainsFunc(answers, at)
	})
	n.conns = make([]*grpc.ClientConn, len(n.targets))
	n.cluster, n.excludedSome = own, len(answers) < len(all)
	for _, x := range answers {
		if cluster := endpoint.ClusterOf(x.Status); cluster.ID != "" {
			n.cluster, n.current = cluster, slices.Index(n.targets, x.Endpoint)
			break
		}
	}
	return nil
}

// answersOfCluster returns the answers of the nodes of own, which is the cluster that the user named.
// If it is zero, all nodes must belong to one cluster. It is also an error if all endpoints answered,
// and none of them belongs to own. asked is the number of endpoints that were asked.
func (a *app) answersOfCluster(ctx context.Context, own endpoint.Cluster, answers []endpoint.NodeStatus, asked int) ([]endpoint.NodeStatus, error) {
	ours := slices.DeleteFunc(slices.Clone(answers), func(x endpoint.NodeStatus) bool { return !own.Matches(endpoint.ClusterOf(x.Status)) })
	if len(ours) == 0 && len(answers) == asked {
		return nil, endpoint.MismatchError(own, answers)
	}
	return ours, endpoint.CheckSameCluster(ours, func(target string) (*coordv1.StatusResponse, error) { return a.statusOf(ctx, target) })
}

// minAnswerWait is the least time that other endpoints get to say which cluster they belong to, once
// one has answered. They get more if the first answer took longer.
const minAnswerWait = 100 * time.Millisecond

// askStatusOfAll asks all targets at the same time, and returns the answers in the order of the
// targets.
func (a *app) askStatusOfAll(ctx context.Context, targets []string) (answers []endpoint.NodeStatus) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		endpoint.NodeStatus
		err error
	}
	results, began := make(chan result, len(targets)), time.Now()
	late := time.AfterFunc(time.Duration(a.timeout), cancel)
	defer late.Stop()
	for _, target := range targets {
		go func() { // ends with ctx
			s, err := a.statusOf(ctx, target)
			results <- result{endpoint.NodeStatus{Endpoint: target, Status: s}, err}
		}()
	}
	for range targets {
		r := <-results
		if r.err != nil {
			continue
		}
		if answers = append(answers, r.NodeStatus); len(answers) == 1 {
			late.Reset(max(minAnswerWait, time.Since(began)))
		}
	}
	place := func(x endpoint.NodeStatus) int { return slices.Index(targets, x.Endpoint) }
	slices.SortFunc(answers, func(x, y endpoint.NodeStatus) int { return cmp.Compare(place(x), place(y)) })
	return answers
}

func (a *app) statusOf(ctx context.Context, target string) (s *coordv1.StatusResponse, err error) {
	err = a.callNode(ctx, target, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		s, err = coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		return err
	})
	return s, err
}

// wrongClusterFailure returns the failure of a command whose endpoints do not belong to one cluster.
func wrongClusterFailure(action string, err error) *failure {
	reason, hint, _ := strings.Cut(err.Error(), "; ")
	return &failure{action: action, reason: "wrong cluster: " + reason, hint: hint, code: exitRefused}
}
