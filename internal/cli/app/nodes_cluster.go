package app

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/endpoint"
)

// selectCluster verifies, before the first call, that the endpoints belong to one cluster. If the user
// specified a cluster, endpoints in other clusters are dropped.
func (n *Nodes) selectCluster(ctx context.Context) error {
	own := n.app.NamedCluster()
	if n.clusterSelected || len(n.targets) == 1 && own.ID == "" {
		return nil
	}
	asking, cancel := context.WithTimeout(ctx, time.Duration(n.app.Timeout)/time.Duration(len(n.targets)+1))
	defer cancel()
	all := n.app.askStatusOfAll(asking, n.targets)
	answers, err := n.app.AnswersOfCluster(asking, own, all, len(n.targets))
	if err != nil {
		return err
	}
	n.targets = slices.DeleteFunc(n.targets, func(target string) bool {
		at := func(x endpoint.NodeStatus) bool { return x.Endpoint == target }
		return slices.ContainsFunc(all, at) && !slices.ContainsFunc(answers, at)
	})
	n.Close()
	n.clusterSelected, n.current = true, 0
	n.cluster, n.excludedSome = own, len(answers) < len(all)
	for _, x := range answers {
		if cluster := endpoint.ClusterOf(x.Status); cluster.ID != "" {
			n.cluster, n.current = cluster, slices.Index(n.targets, x.Endpoint)
			break
		}
	}
	return nil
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

// askStatusOfAll queries all targets concurrently and returns the responses in target order.
func (a *App) askStatusOfAll(ctx context.Context, targets []string) (answers []endpoint.NodeStatus) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		endpoint.NodeStatus
		err error
	}
	results, began := make(chan result, len(targets)), time.Now()
	stopLimit := RunAfter(time.Duration(a.Timeout), cancel)
	defer func() { stopLimit() }()
	for _, target := range targets {
		go func() { // exits when ctx is cancelled
			s, err := a.StatusOf(ctx, target)
			results <- result{endpoint.NodeStatus{Endpoint: target, Status: s}, err}
		}()
	}
	for range targets {
		r := <-results
		if r.err != nil {
			continue
		}
		if answers = append(answers, r.NodeStatus); len(answers) == 1 {
			stopLimit()
			stopLimit = RunAfterRunning(max(minAnswerWait, time.Since(began)), cancel)
		}
	}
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
	return &Failure{Action: action, Reason: "wrong cluster: " + reason, Hint: hint, Code: ExitRefused}
}
