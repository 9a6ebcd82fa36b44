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
	"coordd.dev/internal/rpc/retry"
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

// A statusNode only reports its status.
type statusNode struct {
	coordv1.UnimplementedClusterServiceServer
	status *coordv1.StatusResponse
}

func (n statusNode) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return n.status, nil
}

func TestFollowRestore(t *testing.T) {
	serve := func(status *coordv1.StatusResponse) string {
		return clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, statusNode{status: status}) })
	}
	restored := serve(&coordv1.StatusResponse{ClusterId: "new", ProcessId: "p", RestoredFrom: []string{"old"}, Ready: true})
	unready := serve(&coordv1.StatusResponse{ClusterId: "new", ProcessId: "q"})
	empty := serve(&coordv1.StatusResponse{ProcessId: "r"})
	for _, tt := range []struct {
		targets, own, pinned string
		want                 string
		ends                 bool // once the outage limit has passed
	}{
		{restored, "old", "", "new", false},
		{restored, "old", "old", "old", true},
		{restored, "other", "", "other", true},
		{unready, "other", "", "other", false},
		{restored + "," + clitest.UnusedAddress(t), "other", "", "other", false},
		{restored + "," + empty, "old", "", "new", false},
	} {
		n := &Nodes{app: &App{Timeout: Duration(time.Hour), tls: tlsFlags{cluster: tt.pinned}}, targets: strings.Split(tt.targets, ",")}
		n.cluster.ID = tt.own
		var r Retrier
		r.Succeeded()
		if err := n.FollowRestore(t.Context(), "watch", client.ErrWrongCluster); n.cluster.ID != tt.want || !r.Survives(err) {
			t.Errorf("%+v: got cluster %s and %v", tt, n.cluster, err)
		}
		if !n.replaced.IsZero() {
			n.replaced = n.replaced.Add(-retry.OutageLimit)
		}
		if err := n.FollowRestore(t.Context(), "watch", client.ErrWrongCluster); r.Survives(err) == tt.ends {
			t.Errorf("%+v: after the outage limit, got %v", tt, err)
		}
	}
}
