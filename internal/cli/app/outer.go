package app

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/humanize"
)

// envOuterCluster tells a nested coordctl which cluster the outer one uses. Its value is the cluster
// ID and the comma-separated endpoints, with a space between them. It never affects which cluster a
// command connects to.
const envOuterCluster = "COORD_OUTER_CLUSTER"

// clusterIDTimeout is the default limit for [App.FetchClusterID], which delays the actual command.
const clusterIDTimeout = 2 * time.Second

// OuterClusterEnv returns the environment variable that describes a cluster to nested commands.
func OuterClusterEnv(id string, targets []string) string {
	return envOuterCluster + "=" + id + " " + strings.Join(targets, ",")
}

// WarnOfOtherCluster prints a warning if cmd runs inside a coordctl that uses a different cluster.
// It contacts the cluster only if the endpoints differ.
func (a *App) WarnOfOtherCluster(cmd *cobra.Command) {
	outerID, outerEndpoints, nested := strings.Cut(a.Getenv(envOuterCluster), " ")
	if _, local := cmd.Annotations[NeedsNoCluster]; !nested || local || !cmd.HasParent() || isCompletion(cmd) {
		return
	}
	targets, err := a.Targets()
	endpoints := strings.Join(targets, ",")
	if err != nil || endpoints == outerEndpoints && a.NamedCluster().ID == "" || a.NamedCluster().ID == outerID {
		return
	}
	if id := a.FetchClusterID(cmd.Context()); id != "" && id != outerID {
		fmt.Fprintf(a.Stderr, "coordctl: warning: this command uses the cluster at %s, but the outer coordctl uses a different one at %s; "+
			"nested commands do not inherit flags, so set COORD_ENDPOINTS (if this is intended, unset %s)\n",
			endpoints, humanize.Sanitize(outerEndpoints), envOuterCluster)
	}
}

// FetchClusterID returns the ID of the cluster at the endpoints, or "" if no node reports it in time.
func (a *App) FetchClusterID(ctx context.Context) (id string) {
	if !a.TimeoutSet {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, clusterIDTimeout)
		defer cancel()
	}
	// The command's own calls report any problem with the connection.
	_ = a.CallAnyNode(ctx, "status", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		s, err := coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		id = s.GetClusterId()
		return err
	})
	return id
}
