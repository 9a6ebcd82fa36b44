package inspect

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/rpc/rpcerror"
)

func TestChangesOfLimitersAndMinimumHolds(t *testing.T) {
	for want, c := range map[string]*coordv1.ObjectChange{
		"settings changed; the burst is 7": {Kind: coordv1.Kind_KIND_LIMITER, Type: coordv1.ChangeType_CHANGE_TYPE_RESIZED, Count: 7},
		"deleted or expired":               {Kind: coordv1.Kind_KIND_ONCE, Type: coordv1.ChangeType_CHANGE_TYPE_REMOVED},
		"until its minimum hold is over":   {Type: coordv1.ChangeType_CHANGE_TYPE_DELAYED, EndReason: coordv1.EndReason_END_REASON_RELEASED},
	} {
		if got := changeText(new(app.App), c); !strings.HasSuffix(got, want) {
			t.Errorf("%q does not end in %q", got, want)
		}
	}
}

func TestGroupsAndReasonsCannotActOnTheTerminal(t *testing.T) {
	const text = "mine\x1b[2J"
	parties := []*coordv1.Party{{Group: text}, {}}
	for _, d := range []*coordv1.Description{
		{Kind: coordv1.Kind_KIND_SEMAPHORE, Holders: parties, Waiters: parties, Waiting: 2},
		{Kind: coordv1.Kind_KIND_CHAN, DeadLetters: []*coordv1.DeadLetter{{Reason: text}}},
	} {
		e := &explainer{App: &app.App{Output: app.FormatWide}}
		x := e.explain(&coordv1.ExplainObjectResponse{Description: d}, nil, nil)
		x.desc = d
		if got := e.text(x); strings.Contains(got, "\x1b") || !strings.Contains(got, "mine") {
			t.Errorf("explain prints %q", got)
		}
	}
}

// An oldInspector is a node without limiters. Its only object is a map.
type oldInspector struct {
	coordv1.UnimplementedInspectServiceServer
}

func (oldInspector) ListObjects(_ context.Context, r *coordv1.ListObjectsRequest) (*coordv1.ListObjectsResponse, error) {
	switch r.GetKind() {
	case coordv1.Kind_KIND_LIMITER:
		// Released nodes send only the message, without its parts.
		st, _ := status.New(codes.InvalidArgument, "list objects: kind 9 is not known to this version; choose another").
			WithDetails(&errdetails.ErrorInfo{Domain: rpcerror.Domain, Reason: "INVALID"})
		return nil, st.Err()
	case coordv1.Kind_KIND_MAP:
		return &coordv1.ListObjectsResponse{Objects: []*coordv1.ObjectSummary{{Kind: r.GetKind(), Name: "config"}}}, nil
	default:
		return &coordv1.ListObjectsResponse{}, nil
	}
}

func TestClusterThatIsNotUpgraded(t *testing.T) {
	target := clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterInspectServiceServer(s, oldInspector{}) })
	for _, c := range []struct {
		kinds, want string
		code        int
	}{{"all", "config", 0}, {"limiters", app.UpgradeHint, app.ExitRefused}} {
		var out strings.Builder
		code := execute(t.Context(), []string{"--endpoints", target, "--timeout", "60", "get", c.kinds}, nil, &out, &out, nil)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("get %s exits with %d: %s", c.kinds, code, &out)
		}
	}
}
