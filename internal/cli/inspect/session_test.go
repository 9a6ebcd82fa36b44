package inspect

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
)

// A dyingNode stops when it has received a call, before it answers.
type dyingNode struct {
	coordv1.UnimplementedSessionServiceServer
	die func()
}

func (h *dyingNode) RevokeSession(ctx context.Context, _ *coordv1.RevokeSessionRequest) (*coordv1.RevokeSessionResponse, error) {
	h.die()
	<-ctx.Done()
	return nil, ctx.Err()
}

// If a node dies during a change, coordctl says that the outcome is unknown.
func TestRevokeWithoutAnswerIsUnknown(t *testing.T) {
	addr := clitest.Serve(t, func(s *grpc.Server) {
		coordv1.RegisterSessionServiceServer(s, &dyingNode{die: func() { go s.Stop() }})
	})
	a := &app.App{Endpoints: addr, Timeout: app.Duration(time.Minute), Stderr: io.Discard}
	err := revokeSession(t.Context(), a, 42, true)
	if f, _ := errors.AsType[*app.Failure](err); f == nil || f.Code != app.ExitUnknown || f.Hint != app.OutcomeUnknownHint {
		t.Errorf("%v", err)
	}
}
