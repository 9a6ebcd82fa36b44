package run

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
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

// A nodeWithoutSessions leads the cluster aaa, but refuses to open sessions, for a reason.
type nodeWithoutSessions struct {
	reason error
	coordv1.UnimplementedClusterServiceServer
	coordv1.UnimplementedSessionServiceServer
}

func (nodeWithoutSessions) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return &coordv1.StatusResponse{ClusterId: "aaa", NodeId: "n1", Leading: true}, nil
}

func (n nodeWithoutSessions) AttachMany(coordv1.SessionService_AttachManyServer) error {
	return n.reason
}

// coordctl waits for a lock while a new cluster waits for its backup, and when the leader has just
// died.
func TestWaitsForRestoreAndNewLeader(t *testing.T) {
	for want, reason := range map[string]error{
		"the cluster waits for a backup: coordctl snapshot restore FILE": apierror.New(coordv1.Reason_REASON_RESTORED,
			"Attach", "the cluster waits for a backup: coordctl snapshot restore FILE", "", nil, &errdetails.RetryInfo{RetryDelay: durationpb.New(time.Second)}),
		"no leader is responding": apierror.New(coordv1.Reason_REASON_NO_LEADER, "", "forward to leader 2a: connection refused", "try again", nil),
	} {
		synctest.Test(t, func(t *testing.T) {
			err := nodeWithoutSessions{reason: reason}.dialError(t, nodeAddress)
			if !worthRetrying(err) || app.DialReason(err) != want {
				t.Errorf("coordctl gives up, or does not say %q: %v", want, err)
			}
		})
	}
}

const nodeAddress = "127.0.0.1:2"

// dialError returns the error of a dial in a bubble. The node answers at nodeAddress, and nobody listens
// at other addresses.
func (n nodeWithoutSessions) dialError(t *testing.T, endpoints string, options ...client.Option) error {
	t.Helper()
	listener, server := bufconn.Listen(1<<16), grpc.NewServer()
	coordv1.RegisterClusterServiceServer(server, n)
	coordv1.RegisterSessionServiceServer(server, n)
	go func() { _ = server.Serve(listener) }() // ends with Stop
	defer server.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := client.Dial(ctx, endpoints, append(options, client.WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
		if address != nodeAddress {
			return nil, syscall.ECONNREFUSED
		}
		return listener.DialContext(ctx)
	}))...)
	return err
}

// If only nodes of other clusters answer, waiting does not help.
func TestDoesNotWaitForOtherClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := nodeWithoutSessions{}.dialError(t, nodeAddress+",127.0.0.1:1", client.WithCluster("bbb"))
		if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "it belongs to cluster aaa, not bbb") || worthRetrying(err) {
			t.Errorf("worthRetrying(%v) = %v", err, worthRetrying(err))
		}
	})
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
