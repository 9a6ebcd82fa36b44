package app

import (
	"context"
	"strings"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// envOuterCluster tells a nested coordctl which cluster the outer one uses. Its value is the cluster
// ID and the comma-separated endpoints, with a space between them. It never affects which endpoints a
// command connects to.
const envOuterCluster = "COORD_OUTER_CLUSTER"

// OuterClusterEnv returns the environment variable that describes a cluster to nested commands.
func OuterClusterEnv(id string, targets []string) string {
	return envOuterCluster + "=" + id + " " + strings.Join(targets, ",")
}

// expectOuterCluster restricts a nested command to the cluster of the outer coordctl, as --cluster would, unless the
// command has its own --endpoints.
func (a *App) expectOuterCluster() error {
	id, endpoints, nested := strings.Cut(a.Getenv(envOuterCluster), " ")
	targets, _ := a.Targets() // the command reports invalid endpoints with its own exit code
	switch named := a.NamedCluster().ID; {
	case !nested, a.Endpoints != "", named == id:
	case named != "":
		return a.otherClusterFailure()
	case strings.Join(targets, ",") != endpoints:
		a.tls.cluster, a.expectsOuter = id, true
	}
	return nil
}

// otherClusterFailure returns the failure of a nested command that would use a different cluster.
func (a *App) otherClusterFailure() *Failure {
	_, endpoints, _ := strings.Cut(a.Getenv(envOuterCluster), " ")
	return &Failure{
		Action: "wrong cluster", Reason: "the outer coordctl uses a different one, at " + display.Sanitize(endpoints), Code: ExitCoordctl,
		Hint: "nested commands do not inherit flags, so set COORD_ENDPOINTS for both, or pass --endpoints to this one",
	}
}

// FetchClusterID returns the ID of the cluster at the endpoints, or "" if no node reports it in time.
func (a *App) FetchClusterID(ctx context.Context) (id string) {
	// The command's own calls report any problem with the connection.
	_ = a.CallAnyNode(ctx, "status", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		s, err := coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		id = s.GetClusterId()
		return err
	})
	return id
}
