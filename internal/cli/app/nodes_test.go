package app

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/server/apierror"
)

// If an earlier attempt may have been carried out, "not found" can mean that it has done the work.
func TestMayHaveHappened(t *testing.T) {
	for _, tc := range []struct {
		err  error
		want bool
	}{
		{status.Error(codes.DeadlineExceeded, "context deadline exceeded"), true},
		{status.Error(codes.Unavailable, "error reading from server: EOF"), true},
		{status.Error(codes.Unavailable, `connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused"`), false},
		{apierror.New(coordv1.Reason_REASON_NO_LEADER, "", "no leader", "", nil), true},
		{status.Error(codes.InvalidArgument, "x"), false},
		{errors.New("x"), false},
	} {
		if got := MayHaveHappened(tc.err); got != tc.want {
			t.Errorf("mayHaveHappened(%v) = %v", tc.err, got)
		}
	}
}

// If several nodes fail, the user sees the most informative error.
func TestErrorRank(t *testing.T) {
	refused := status.Error(codes.Unavailable, `connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused"`)
	demands := status.Error(codes.Unavailable, `error reading from server: remote error: tls: certificate required`)
	silent := status.Error(codes.DeadlineExceeded, "context deadline exceeded")
	nobody := apierror.New(coordv1.Reason_REASON_UNAUTHENTICATED, "", "no credentials", "", nil)
	if ErrorRank(refused) >= ErrorRank(silent) || ErrorRank(silent) >= ErrorRank(demands) || ErrorRank(demands) >= ErrorRank(nobody) {
		t.Errorf("refused %d, silent %d, TLS %d, coordd %d", ErrorRank(refused), ErrorRank(silent), ErrorRank(demands), ErrorRank(nobody))
	}
}

// A nodeThatLostItsLeader answers calls with "no leader".
type nodeThatLostItsLeader struct {
	coordv1.UnimplementedSessionServiceServer
}

func (nodeThatLostItsLeader) ListSessions(context.Context, *coordv1.ListSessionsRequest) (*coordv1.ListSessionsResponse, error) {
	return nil, apierror.New(coordv1.Reason_REASON_NO_LEADER, "list sessions", "no leader is known", "", nil)
}

// "no leader" from one node says more than a refused connection to another.
func TestNoLeaderRanksAboveRefusedConnections(t *testing.T) {
	leaderless := clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterSessionServiceServer(s, nodeThatLostItsLeader{}) })
	gone := clitest.UnusedAddress(t)
	for _, endpoints := range []string{leaderless + "," + gone, gone + "," + leaderless} {
		a := &App{Endpoints: endpoints, Timeout: Duration(time.Minute)}
		err := a.CallAnyNode(t.Context(), "list sessions", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := coordv1.NewSessionServiceClient(conn).ListSessions(ctx, &coordv1.ListSessionsRequest{})
			return err
		})
		f, _ := errors.AsType[*Failure](err)
		if f == nil || f.Code != ExitUnavailable || !strings.Contains(f.Reason, leaderless+": no leader is known") ||
			!strings.Contains(f.Reason, gone+": connection refused") {
			t.Errorf("%s: %v", endpoints, err)
		}
	}
}

// MayHaveHappened recognizes a refused connection by the text of gRPC's error. This test fails if gRPC
// changes the text.
func TestRefusedConnectionHasNotHappened(t *testing.T) {
	err := new(App).CallNode(t.Context(), clitest.UnusedAddress(t), func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		return err
	})
	if status.Code(err) != codes.Unavailable || MayHaveHappened(err) {
		t.Errorf("%v: may have happened: %v", err, MayHaveHappened(err))
	}
}

func TestNoDevelopmentClusterForRemoteEndpoints(t *testing.T) {
	a := &App{Endpoints: "127.0.0.1:7600,n1.example:7600", Insecure: true}
	if f := a.WithEndpointsHint(&Failure{Hint: StartClusterHint, Unreachable: true}); f.Hint == StartClusterHint {
		t.Errorf("the hint is %q", f.Hint)
	}
}

// Services and cron jobs often lack an environment variable that a shell has.
func TestEndpointsHint(t *testing.T) {
	a := &App{}
	f := a.WithEndpointsHint(&Failure{Action: "no coordd at " + endpoint.Default, Reason: "connection refused", Hint: StartClusterHint, Unreachable: true})
	if want := "COORD_ENDPOINTS is not set, and no coordd at 127.0.0.1:7600: connection refused; set the variable, pass --endpoints, or start one: coordd dev"; f.Error() != want {
		t.Errorf("%s, want %s", f, want)
	}
}

type nodeWithStatus struct {
	coordv1.UnimplementedClusterServiceServer
	status *coordv1.StatusResponse
	before func()
}

func (n nodeWithStatus) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	n.before()
	return n.status, nil
}

// After a recovery from quorum loss, the endpoints may still include a node of the old cluster.
func TestLeftoverNodeIsIgnored(t *testing.T) {
	serve := func(st *coordv1.StatusResponse, before func()) string {
		st.Members = []*coordv1.Member{{Id: st.GetNodeId(), PeerAddress: "n1:7601"}}
		return clitest.Serve(t, func(s *grpc.Server) {
			coordv1.RegisterClusterServiceServer(s, nodeWithStatus{status: st, before: before})
		})
	}
	asked, markAsked := context.WithCancel(t.Context()) // coordctl waits only briefly after the first response
	defer markAsked()
	old := serve(&coordv1.StatusResponse{ClusterId: "old", NodeId: "a"}, func() { <-asked.Done() })
	restored := serve(&coordv1.StatusResponse{ClusterId: "new", NodeId: "b", LeaderId: "b", RestoredFrom: []string{"old"}}, markAsked)
	a := &App{Endpoints: old + "," + restored, Timeout: Duration(time.Minute)}
	var got *coordv1.StatusResponse
	err := a.CallAnyNode(t.Context(), "status", func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		got, err = coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		return err
	})
	if err != nil || got.GetClusterId() != "new" {
		t.Errorf("the call reached cluster %q, %v; want the restored one", got.GetClusterId(), err)
	}
}
