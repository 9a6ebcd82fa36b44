package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/rpcerror"
)

func statusCommand(a *app.App) *cobra.Command {
	var watch bool
	interval := app.Duration(time.Second)
	cmd := &cobra.Command{
		Use:   "status [-w] [--interval DUR]",
		Short: "Show the health of the cluster and its nodes",
		Long: `Show the health of the cluster and its nodes, and suggest fixes for any problems.

One endpoint is enough, because coordctl discovers the other members from it. To query
remote members without TLS, pass --insecure-allow-remote and do not use a token. If a
member does not respond, its row shows its name and the address that was tried. If other
nodes can still reach that member, the READY column shows "unknown".

The second table describes each node's log, and might be a few seconds out of date:

  BEHIND     the number of entries not yet applied
  LOG        the range of stored entries
  SNAPSHOT   the last entry in the latest snapshot
  SIZE       disk usage of the log and snapshot (with the etcd engine, of all etcd data)

With the etcd engine, ETCD MEMBER is the member that the node uses, and ETCD SPACE is how
much of etcd's quota is in use, including history. New data is rejected at 75%.

If a client or the cluster reaches 80% of a limit, the status is DEGRADED and a warning
suggests a command to run. See "coordctl usage" for details.

The status is also DEGRADED if a node's certificate is about to expire, or if the node has
no recent keys for a token issuer. If there are issuers, a third table shows their keys' age.
Nodes that disagree about access control make the status DEGRADED too.

With -w, refresh the status until interrupted. Add -o json to get one line per update.

Exit codes:

  0  at least one node is ready
  1  nodes are responding, but none is ready
  5  the endpoints belong to different clusters
  6  cluster unavailable`,
		Example: `  coordctl status
  coordctl status -w
  coordctl --endpoints 10.0.0.1:7600,10.0.0.2:7600 --cacert ca.pem status -o json`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			targets, err := a.Targets()
			switch {
			case err != nil:
				return err
			case watch:
				w := &statusWatcher{App: a, targets: targets, interval: time.Duration(interval)}
				return a.Interruptible(cmd.Context(), w.run)
			case cmd.Flags().Changed("interval"):
				return app.UsageError(cmd, "--interval requires -w")
			}
			return showStatus(cmd.Context(), a, targets)
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh the status until interrupted")
	cmd.Flags().Var(&interval, "interval", "refresh interval for -w")
	return cmd
}

func showStatus(ctx context.Context, a *app.App, targets []string) error {
	limit := a.ConnectTimeout()
	if !a.TimeoutSet {
		limit *= 2 // one timeout for the endpoints, and another for the members that they report
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	nodes := surveyNodes(ctx, a, targets, a.ConnectTimeout(), time.Duration(a.Timeout), nil)
	if err := noAnswerFailure("status", nodes, targets); err != nil {
		return err
	}
	result := diagnoseCluster(a, nodes)
	result.addWarnings(ctx, a)
	if err := a.PrintResult(result, func(t *app.Table) { writeStatus(t, &result) }); err != nil {
		return err
	}
	if err := checkOneCluster(ctx, a, "status", nodes[:len(targets)]); err != nil {
		return err
	}
	if result.State == stateDown {
		return app.ExitCode(app.ExitFailed)
	}
	return nil
}

// noAnswerFailure returns the most informative error if no node responded, and nil otherwise.
func noAnswerFailure(action string, nodes []nodeJSON, targets []string) error {
	if slices.ContainsFunc(nodes, func(v nodeJSON) bool { return v.response != nil }) {
		return nil
	}
	// Among errors of equal rank, MaxFunc returns the first.
	worst := slices.MaxFunc(nodes[:len(targets)], func(a, b nodeJSON) int { return cmp.Compare(app.ErrorRank(a.err), app.ErrorRank(b.err)) })
	fail := app.CallError(action, strings.Join(targets, ","), worst.err)
	if rpcerror.ReasonOf(worst.err) != coordv1.Reason_REASON_UNAUTHENTICATED {
		fail.Code = app.ExitUnavailable // even if a program other than coordd responded
	}
	return fail
}

// checkOneCluster returns a failure if the endpoints do not belong to one cluster.
func checkOneCluster(ctx context.Context, a *app.App, action string, endpoints []nodeJSON) error {
	var answers []endpoint.NodeStatus
	for _, v := range endpoints {
		if v.response != nil {
			answers = append(answers, endpoint.NodeStatus{Endpoint: v.Endpoint, Status: v.response})
		}
	}
	own := a.NamedCluster()
	if _, err := a.AnswersOfCluster(ctx, own, answers, len(answers)); err != nil {
		return app.WrongClusterFailure(action, err)
	}
	return nil
}

// diagnoseCluster runs diagnose on the nodes of the user's cluster. Nodes of other clusters do not affect
// the diagnosis, but are still listed in the result.
func diagnoseCluster(a *app.App, nodes []nodeJSON) statusJSON {
	setBehind(nodes)
	isForeign := foreignTo(a.NamedCluster())
	result := diagnose(slices.DeleteFunc(slices.Clone(nodes), isForeign))
	result.Nodes = nodes
	clusters := make(map[string]bool)
	for _, v := range nodes {
		if v.Cluster != "" && !isForeign(v) {
			clusters[v.Cluster+"/"+v.Etcd] = true
		}
	}
	if len(clusters) > 1 {
		result.State, result.Problems = stateDegraded, nil
		result.Summary = fmt.Sprintf("the endpoints belong to %d clusters; select one with --cluster", len(clusters))
	}
	return result
}

// foreignTo returns a function that reports whether a node belongs to a cluster other than own.
func foreignTo(own endpoint.Cluster) func(nodeJSON) bool {
	return func(v nodeJSON) bool { return v.response != nil && !own.Matches(endpoint.ClusterOf(v.response)) }
}

// writeStatus writes the diagnosis and the tables.
func writeStatus(t *app.Table, s *statusJSON) {
	t.Row(s.text())
	statusTables(t, s.Nodes)
}
