package inspect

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
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/top"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/engine"
)

// newTopCluster returns a cluster whose first node has answered with s.
func newTopCluster(t *testing.T, endpoints string, s *coordv1.StatusResponse) *topCluster {
	t.Helper()
	a := &app.App{Endpoints: endpoints, Timeout: app.Duration(time.Minute)}
	n, err := a.OpenNodes()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	c := &topCluster{app: a, reader: n}
	c.Discover(s)
	return c
}

// The calls of this test and the next return made-up errors, so nothing connects to the addresses.
func TestTopTellsUnknownOutcomesFromFailures(t *testing.T) {
	refused := status.Error(codes.Unavailable, "error while dialing: connection refused")
	broken := status.Error(codes.Unavailable, "error reading from server: EOF")
	ended := apierror.New(coordv1.Reason_REASON_NOT_FOUND, "RevokeHold", "the hold has ended", "", nil)
	for _, c := range []struct {
		errors  []error // of the nodes
		unknown bool
		text    string
	}{
		{[]error{refused, refused}, false, "connection refused"},
		{[]error{refused, ended}, false, "the hold has ended"},
		{[]error{broken, refused}, true, "EOF"},
		{[]error{apierror.SafeToRetry("RevokeHold", "the leader changed"), ended}, true, "the hold has ended"},
		{[]error{broken, ended}, true, "the hold has ended"},
		{[]error{status.Error(codes.Canceled, "context canceled")}, true, "cancelled"},
		{[]error{apierror.New(coordv1.Reason_REASON_UNKNOWN_OUTCOME, "", "the leader changed", "", nil)}, true, "the leader changed"},
	} {
		calls := 0
		err := newTopCluster(t, "127.0.0.1:1,127.0.0.1:2", nil).Change(t.Context(), func(context.Context, grpc.ClientConnInterface) error {
			calls++
			return c.errors[calls-1]
		})
		if err == nil || errors.Is(err, top.ErrUnknown) != c.unknown || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%v: got %v, want %q, unknown: %v", c.errors, err, c.text, c.unknown)
		}
	}
}

func TestTopUsesOtherMembersThatItMayReach(t *testing.T) {
	c := newTopCluster(t, "localhost:1", &coordv1.StatusResponse{NodeId: "a", Members: []*coordv1.Member{
		{Id: "a", ClientAddress: "127.0.0.1:1"}, {Id: "b", ClientAddress: "127.0.0.1:2"}, {Id: "c"}, {Id: "d", ClientAddress: "needs-tls.invalid:1"},
	}})
	var asked []string
	err := c.Read(t.Context(), func(_ context.Context, conn grpc.ClientConnInterface) error {
		node, _ := conn.(*grpc.ClientConn)
		asked = append(asked, strings.TrimPrefix(node.Target(), "passthrough:///"))
		return status.Error(codes.Unavailable, "connection refused")
	})
	if got := strings.Join(asked, " "); got != "localhost:1 127.0.0.1:2" || !strings.HasSuffix(err.Error(), "; check the nodes and the network") {
		t.Errorf("asked %s: %v", got, err)
	}
}

func TestTopSendsBackNoMoreThanItShowed(t *testing.T) {
	testenv.System(t)
	cluster := coordtest.New(t, engine.FromEnv(t))
	jobs := client.NewChan[string](cluster.Dial(client.WithTTL(time.Hour)), "jobs", 10)
	if err := jobs.SetRetryPolicy(t.Context(), client.RetryPolicy{MaxAttempts: 1, DeadLetter: "failed"}); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		jobs.Send("job")
		d, err := jobs.RecvAck(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Reject(t.Context(), errors.New("bad")); err != nil {
			t.Fatal(err)
		}
	}
	c := newTopCluster(t, cluster.Target(), nil)
	if moved, err := c.Redrive(t.Context(), "jobs", "other", 2); moved != 0 || err == nil {
		t.Errorf("from another dead-letter channel: %d, %v", moved, err)
	}
	if moved, err := c.Redrive(t.Context(), "jobs", "failed", 2); moved != 2 || err != nil {
		t.Errorf("%d, %v", moved, err)
	}
}
