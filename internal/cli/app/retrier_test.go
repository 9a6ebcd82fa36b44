package app

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/cli/clitest"
)

func TestRetrier(t *testing.T) {
	for _, tt := range []struct {
		err                  error
		startup, established bool
		lines                int // printed in 90 s
	}{
		{nil, false, false, 0},
		{ExitCode(1), false, false, 0},
		{&Failure{Action: "gave up", Code: ExitTimeout}, false, false, 0},
		{SessionError("recv", client.ErrMismatch), false, false, 0},
		{SessionError("recv", client.ErrForbidden), false, true, 2},
		{WrongClusterFailure("get", client.ErrWrongCluster), false, true, 2},
		{client.ErrLimit, true, true, 2},
		{ErrNoAnswer, true, true, 0},
		{CallError("get", "", io.EOF), true, true, 0},
		{CallError("get", "", status.Error(codes.Internal, "stream reset by a proxy")), true, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r Retrier
			var log strings.Builder
			startup, established := r.Survives(tt.err), true
			r.Succeeded()
			for began := time.Now(); established && time.Since(began) < 90*time.Second; {
				established = r.Retry(t.Context(), &log, "test", tt.err)
			}
			if startup != tt.startup || established != tt.established || strings.Count(log.String(), "\n") != tt.lines {
				t.Errorf("%+v: got %v, %v and %q", tt, startup, established, &log)
			}
		})
	}
}

// A restoredNode belongs to a cluster that was restored from a backup of the cluster "old".
type restoredNode struct {
	coordv1.UnimplementedClusterServiceServer
}

func (restoredNode) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return &coordv1.StatusResponse{ClusterId: "new", ProcessId: "p", RestoredFrom: []string{"old"}}, nil
}

func TestFollowRestore(t *testing.T) {
	addr := clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, restoredNode{}) })
	for _, tt := range []struct{ own, pinned, want string }{{"old", "", "new"}, {"old", "old", "old"}, {"other", "", "other"}} {
		n := &Nodes{app: &App{Timeout: Duration(time.Hour), tls: tlsFlags{cluster: tt.pinned}}, targets: []string{addr}}
		n.cluster.ID = tt.own
		if n.FollowRestore(t.Context(), client.ErrWrongCluster); n.cluster.ID != tt.want {
			t.Errorf("%+v: got cluster %s", tt, n.cluster)
		}
	}
}
