package main

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/clitest"
)

// A fullNode has a client at its quota, whose two sessions take a call each to revoke. It opens no sessions.
type fullNode struct {
	coordv1.UnimplementedClusterServiceServer
	coordv1.UnimplementedUsageServiceServer
	step func() error // runs in each call that revokes
}

func (fullNode) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return &coordv1.StatusResponse{NodeName: "n1", Leading: true, Ready: true}, nil
}

func (fullNode) GetUsage(context.Context, *coordv1.GetUsageRequest) (*coordv1.GetUsageResponse, error) {
	return &coordv1.GetUsageResponse{Warnings: []string{"principal a has 2 of 2 sessions"}}, nil
}

func (n fullNode) RevokeSessions(_ context.Context, req *coordv1.RevokeSessionsRequest) (_ *coordv1.RevokeSessionsResponse, err error) {
	if req.GetPageToken() != "" {
		err = n.step()
	}
	return &coordv1.RevokeSessionsResponse{Progress: map[string]*coordv1.CleanupProgress{
		"": {Removed: 1, Left: 1, NextPageToken: "1"}, "1": {Removed: 1, NextPageToken: "2"}, "2": {Left: 1},
	}[req.GetPageToken()]}, err
}

// expect runs a command line against n. It checks that the output has the texts of want, and returns the exit code.
func (n fullNode) expect(ctx context.Context, t *testing.T, line string, want ...string) int {
	t.Helper()
	target := clitest.Serve(t, func(s *grpc.Server) {
		coordv1.RegisterClusterServiceServer(s, n)
		coordv1.RegisterUsageServiceServer(s, n)
	})
	var out strings.Builder
	code := execute(ctx, patient(strings.Fields(line+" --endpoints "+target)), nil, &out, &out, nil)
	for _, text := range want {
		if !strings.Contains(out.String(), text) {
			t.Errorf("%s does not say %q:\n%s", line, text, &out)
		}
	}
	return code
}

func TestStatusWarnsOfQuotas(t *testing.T) {
	if code := (fullNode{}).expect(t.Context(), t, "status", "DEGRADED", "2 of 2 sessions"); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

func TestCleanupOutlastsAnOutage(t *testing.T) {
	faults := make(chan error, 1)
	faults <- status.Error(codes.Unavailable, "EOF")
	close(faults)
	n := fullNode{step: func() error { return <-faults }}
	if code := n.expect(t.Context(), t, "session revoke --principal a -y", "ended 1 session, and possibly more", "revoked 1 session"); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

func TestCleanupSaysWhereItStopped(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n := fullNode{step: func() error { cancel(); return nil }}
	n.expect(ctx, t, "session revoke --principal a -y", "stopped early")
}
