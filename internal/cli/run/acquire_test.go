package run

import (
	"context"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/server/apierror"
)

// newTestRunner returns a runner for a claim, or for the lock "deploy" if the claim is zero.
func newTestRunner(o Options, claim Claim) *runner {
	o.verb = "lock"
	if claim.Name == "" {
		claim = lockClaim("deploy", false, false, 0)
	}
	if o.conflictCode == 0 {
		o.conflictCode = app.ExitNotAcquired
	}
	return &runner{App: &app.App{}, Options: &o, claim: claim, targets: []string{"127.0.0.1:7600"}}
}

// A nodeWithoutSessions refuses to open sessions, for a reason.
type nodeWithoutSessions struct {
	reason error
	coordv1.UnimplementedClusterServiceServer
	coordv1.UnimplementedSessionServiceServer
}

func (nodeWithoutSessions) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return &coordv1.StatusResponse{ClusterId: "c", NodeId: "n1", Leading: true}, nil
}

func (c nodeWithoutSessions) Attach(grpc.BidiStreamingServer[coordv1.AttachRequest, coordv1.AttachResponse]) error {
	return c.reason
}

// coordctl waits for a lock while a new cluster waits for its backup, and when the leader has just
// died.
func TestWaitsForRestoreAndNewLeader(t *testing.T) {
	for want, reason := range map[string]error{
		"the cluster waits for a backup: coordctl snapshot restore FILE": apierror.New(coordv1.Reason_REASON_RESTORED,
			"Attach: the cluster waits for a backup: coordctl snapshot restore FILE", nil, &errdetails.RetryInfo{RetryDelay: durationpb.New(time.Second)}),
		"no leader answers": apierror.New(coordv1.Reason_REASON_NO_LEADER,
			"forward to leader 2a: connection refused; try again", nil),
	} {
		t.Run(want, func(t *testing.T) { testDialIsRetried(t, nodeWithoutSessions{reason: reason}, want) })
	}
}

// testDialIsRetried checks that coordctl dials a node again after the given reason.
func testDialIsRetried(t *testing.T, node nodeWithoutSessions, want string) {
	t.Helper()
	addr := clitest.Serve(t, func(s *grpc.Server) {
		coordv1.RegisterClusterServiceServer(s, node)
		coordv1.RegisterSessionServiceServer(s, node)
	})
	var err error
	for _, limit := range []time.Duration{time.Second, 10 * time.Second, time.Minute} { // the node may answer too late
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		_, err = client.Dial(ctx, addr)
		cancel()
		if worthRetrying(err) && app.DialReason(err) == want {
			return
		}
	}
	t.Errorf("coordctl gives up: %v", err)
}

// If only nodes of other clusters answer, waiting does not help.
func TestDoesNotWaitForOtherClusters(t *testing.T) {
	a, _ := clitest.StartSingleNode(t, "aaa")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := client.Dial(ctx, a+",127.0.0.1:1", client.WithCluster("bbb"))
	if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "it belongs to cluster aaa, not bbb") || worthRetrying(err) {
		t.Errorf("worthRetrying(%v) = %v", err, worthRetrying(err))
	}
}

// If a signal comes at the same time as the grant or the end of -w, either it ends the run, or the
// command gets it. It is never lost.
func TestSignalDuringGrantIsNotLost(t *testing.T) {
	for range 1000 {
		ctx, cancel := context.WithCancelCause(t.Context())
		r := &runner{signals: make(chan os.Signal, 1)}
		wait := r.cancelOnSignal(ctx, cancel)
		r.signals <- syscall.SIGTERM
		cancel(errWaitOver)
		e := wait()
		if e != nil && e.Sig != syscall.SIGTERM {
			t.Fatalf("caught signal %v", e.Sig)
		}
		if left := len(r.signals); (e != nil) == (left == 1) {
			t.Fatalf("caught %v, and %d signals are left for the command", e, left)
		}
	}
}
