package inspect

import (
	"context"
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/server/apierror"
)

// A failingLeader describes a lock with one holder, and fails to revoke the hold.
type failingLeader struct {
	coordv1.UnimplementedInspectServiceServer
	coordv1.UnimplementedObjectServiceServer
	err error
}

func (l *failingLeader) DescribeObject(context.Context, *coordv1.DescribeObjectRequest) (*coordv1.DescribeObjectResponse, error) {
	return &coordv1.DescribeObjectResponse{Description: &coordv1.Description{Holders: []*coordv1.Party{{SessionId: 42, Seq: 1}}}}, nil
}

func (l *failingLeader) RevokeHold(context.Context, *coordv1.RevokeHoldRequest) (*coordv1.RevokeHoldResponse, error) {
	return nil, l.err
}

func TestUnlockFails(t *testing.T) {
	for name, test := range map[string]struct {
		leader *failingLeader
		code   int
		text   string
	}{
		"unknown":  {&failingLeader{err: apierror.SafeToRetry("revoke", "the leader has changed")}, app.ExitUnknown, app.OutcomeUnknownHint},
		"released": {&failingLeader{err: apierror.New(coordv1.Reason_REASON_NOT_FOUND, "", "ended", "", nil)}, app.ExitNotFound, "nothing was revoked"},
	} {
		addr := clitest.Serve(t, func(s *grpc.Server) {
			coordv1.RegisterInspectServiceServer(s, test.leader)
			coordv1.RegisterObjectServiceServer(s, test.leader)
		})
		var errs strings.Builder
		code := execute(t.Context(), []string{"--endpoints", addr, "--timeout", "60", "unlock", "--force", "x"}, nil, io.Discard, &errs, nil)
		if code != test.code || !strings.Contains(errs.String(), test.text) {
			t.Errorf("%s: exit code %d with %q, want %d with %q", name, code, errs.String(), test.code, test.text)
		}
	}
}
