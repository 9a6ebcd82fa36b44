package app

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/retry"
)

// selectCluster verifies, before the first call, that the endpoints belong to one cluster. If the user
// specified a cluster, endpoints in other clusters are dropped. It connects to all endpoints
// concurrently, and keeps one of the connections for the call.
func (n *Nodes) selectCluster(ctx context.Context) error {
	if n.clusterSelected {
		return nil
	}
	asking, cancel := context.WithTimeout(ctx, n.app.ConnectTimeout()/4*3) // leave time for the call
	defer cancel()
	n.Close()
	conns := n.dialAll()
	err := n.selectAmong(asking, conns)
	n.clusterSelected = err == nil
	for target, conn := range conns {
		if target == n.Target() {
			n.conn = conn
		} else {
			_ = conn.Close() // fails only if it is closed already
		}
	}
	return err
}

// dialAll returns a new connection to each target. The caller must close them.
func (n *Nodes) dialAll() map[string]*grpc.ClientConn {
	conns := make(map[string]*grpc.ClientConn)
	for _, target := range slices.Compact(slices.Sorted(slices.Values(n.targets))) {
		if conn, err := n.app.dialNode(target); err == nil { // ignore errors here, because the actual call reports them
			conns[target] = conn
		}
	}
	return conns
}

// selectAmong chooses the cluster and the current target, given a new connection to each target.
func (n *Nodes) selectAmong(ctx context.Context, conns map[string]*grpc.ClientConn) error {
	own := n.app.NamedCluster()
	if conn := conns[n.Target()]; conn != nil && len(n.targets) == 1 && own.ID == "" { // nothing to compare
		n.connectTime = awaitConnection(ctx, conn)
		return nil
	}
	all := n.askStatusOfAll(ctx, conns)
	candidates := all
	if own.ID == "" {
		candidates = endpoint.WithoutLeftovers(all)
	}
	answers, err := n.app.AnswersOfCluster(ctx, own, candidates, len(n.targets))
	if err != nil {
		return err
	}
	n.targets = slices.DeleteFunc(n.targets, func(target string) bool {
		at := func(x endpoint.NodeStatus) bool { return x.Endpoint == target }
		return slices.ContainsFunc(all, at) && !slices.ContainsFunc(answers, at)
	})
	n.cluster, n.current, n.excludedSome = own, 0, len(answers) < len(candidates)
	for _, x := range answers {
		if cluster := endpoint.ClusterOf(x.Status); cluster.ID != "" {
			n.cluster, n.current, n.lastResponse = cluster, slices.Index(n.targets, x.Endpoint), time.Now()
			break
		}
	}
	return nil
}

// awaitConnection blocks until conn has connected or failed to connect, and returns how long that
// took. It returns 0 if ctx is done first.
func awaitConnection(ctx context.Context, conn *grpc.ClientConn) time.Duration {
	start := time.Now()
	conn.Connect() // enters the Connecting state before it returns
	if !conn.WaitForStateChange(ctx, connectivity.Connecting) {
		return 0
	}
	return time.Since(start)
}

// FollowRestore switches n to a cluster that was restored from a backup of n's current cluster, as the Go
// client does. It does not switch if the user has pinned the cluster, or if a node of the old cluster still responds.
//
// Call it with the result of each attempt. It returns that result, or an error that ends the loop if all endpoints
// have belonged to an unrelated cluster for the outage limit.
func (n *Nodes) FollowRestore(ctx context.Context, action string, err error) error {
	since, pinned := cmp.Or(n.replaced, time.Now()), n.app.NamedCluster().ID != ""
	if n.replaced = (time.Time{}); !errors.Is(classify(err), client.ErrWrongCluster) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, n.app.ConnectTimeout())
	defer cancel()
	conns := n.dialAll()
	answers := n.askStatusOfAll(ctx, conns)
	for _, conn := range conns {
		_ = conn.Close() // fails only if it is closed already
	}
	isOwn := func(x endpoint.NodeStatus) bool {
		return x.Status.GetClusterId() != "" && n.cluster.Matches(endpoint.ClusterOf(x.Status))
	}
	if next, ambiguous := endpoint.Successor(n.cluster, answers); ambiguous == nil && next.ID != "" && !pinned && !slices.ContainsFunc(answers, isOwn) {
		n.cluster = next
	}
	if len(answers) < len(n.targets) || slices.ContainsFunc(answers, func(x endpoint.NodeStatus) bool { return !x.Replaces(n.cluster, pinned) }) {
		return err
	}
	if n.replaced = since; time.Since(since) < retry.OutageLimit {
		return err
	}
	f := WrongClusterFailure(action, endpoint.ReplacedError(n.cluster, answers))
	f.Err = retry.ErrClusterReplaced
	return f
}

// AnswersOfCluster returns the status responses that came from the given cluster. If no cluster is
// given, it checks that all responses came from the same cluster.
//
// An unresponsive endpoint might belong to the given cluster, so AnswersOfCluster reports that cluster
// as missing only if every endpoint responded. The "asked" argument is the number of endpoints that
// were queried.
func (a *App) AnswersOfCluster(ctx context.Context, own endpoint.Cluster, answers []endpoint.NodeStatus, asked int) ([]endpoint.NodeStatus, error) {
	ours := slices.DeleteFunc(slices.Clone(answers), func(x endpoint.NodeStatus) bool { return !own.Matches(endpoint.ClusterOf(x.Status)) })
	if len(ours) == 0 && len(answers) == asked {
		return nil, endpoint.MismatchError(own, answers)
	}
	return ours, endpoint.CheckSameCluster(ours, func(target string) (*coordv1.StatusResponse, error) { return a.StatusOf(ctx, target) })
}

// minAnswerWait is the minimum time to wait for the remaining endpoints after the first one responds.
// It is short because some endpoints might be down. If the first response took longer than this, its
// latency is used as the timeout instead.
const minAnswerWait = 100 * time.Millisecond

// askStatusOfAll queries all targets concurrently and returns the responses in target order. It also
// sets n.connectTime.
func (n *Nodes) askStatusOfAll(ctx context.Context, conns map[string]*grpc.ClientConn) (answers []endpoint.NodeStatus) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		endpoint.NodeStatus
		err error
	}
	targets := slices.DeleteFunc(slices.Clone(n.targets), func(target string) bool { return conns[target] == nil })
	results, began := make(chan result, len(targets)), time.Now()
	for _, target := range targets {
		go func() { // exits when ctx is cancelled
			s, err := coordv1.NewClusterServiceClient(conns[target]).Status(ctx, &coordv1.StatusRequest{})
			results <- result{endpoint.NodeStatus{Endpoint: target, Status: s}, err}
		}()
	}
	stopLimit := func() {}
	for range targets {
		r := <-results
		if r.err != nil {
			continue
		}
		if answers = append(answers, r.NodeStatus); len(answers) == 1 {
			n.connectTime = time.Since(began)
			stopLimit = RunAfterRunning(max(minAnswerWait, n.connectTime), cancel)
		}
	}
	stopLimit()
	place := func(x endpoint.NodeStatus) int { return slices.Index(targets, x.Endpoint) }
	slices.SortFunc(answers, func(x, y endpoint.NodeStatus) int { return cmp.Compare(place(x), place(y)) })
	return answers
}

// StatusOf asks one endpoint for its status.
func (a *App) StatusOf(ctx context.Context, target string) (s *coordv1.StatusResponse, err error) {
	err = a.CallNode(ctx, target, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		s, err = coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		return err
	})
	return s, err
}

// WrongClusterFailure converts a cluster mismatch error into a Failure.
func WrongClusterFailure(action string, err error) *Failure {
	reason, hint := Explain(err)
	return &Failure{Action: action, Reason: "wrong cluster: " + reason, Hint: hint, Code: ExitRefused, Err: client.ErrWrongCluster}
}
