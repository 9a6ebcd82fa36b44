package admin

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

// addWarnings adds warnings about limits that are nearly reached or cannot be enforced. It makes a stale
// read on a node that has just reported that it is ready, so that the call does not wait for a leader.
func (s *statusJSON) addWarnings(ctx context.Context, a *app.App) {
	isForeign := foreignTo(a.NamedCluster())
	ready := slices.DeleteFunc(slices.Clone(s.Nodes), func(v nodeJSON) bool { return !v.Ready || isForeign(v) })
	if len(ready) == 0 {
		return
	}
	newest := slices.MaxFunc(ready, func(a, b nodeJSON) int { return cmp.Compare(a.memberRank(), b.memberRank()) })
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // an unresponsive endpoint may have used up ctx's deadline
	defer cancel()
	defer app.RunAfterRunning(memberWait+newest.latency, cancel)()
	err := a.CallNode(ctx, newest.Endpoint, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		usage, err := coordv1.NewUsageServiceClient(conn).GetUsage(ctx, &coordv1.GetUsageRequest{Stale: true})
		s.Warnings = usage.GetWarnings()
		return err
	})
	if err == nil && len(s.Warnings) > 0 {
		s.State = stateDegraded
		s.Summary += "; capacity needs attention"
	}
}
