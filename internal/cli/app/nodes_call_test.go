package app

import (
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/rpcerror"
)

func rejection(reason string) error {
	s, _ := status.New(codes.FailedPrecondition, reason).WithDetails(&errdetails.ErrorInfo{Domain: rpcerror.Domain, Reason: reason})
	return s.Err()
}

// Each case scripts the results of consecutive attempts against two nodes, in virtual time.
func TestFailover(t *testing.T) {
	down := status.Error(codes.Unavailable, "Error while dialing: connection refused")
	reset := status.Error(codes.Unavailable, "error reading from server: EOF")
	s, _ := status.New(codes.Unavailable, "no key").WithDetails(&errdetails.ErrorInfo{Domain: rpcerror.Domain, Reason: "OVERLOADED"})
	noKey, expired := s.Err(), rejection("UNAUTHENTICATED")
	const timeout = 10 * time.Second
	for _, c := range []struct {
		name, method string
		results      []error // later attempts hang
		attempts     int
		code         int
		maybeDone    bool
		took         time.Duration
	}{
		{"second node", "Call", []error{down, nil}, 2, 0, false, 0},
		{"all down", "Call", []error{down, down}, 2, ExitUnavailable, false, 0},
		{"rejected", "Call", []error{rejection("FORBIDDEN")}, 1, ExitRefused, false, 0},
		{"lost response", "Call", []error{reset, rejection("NOT_FOUND")}, 2, ExitNotFound, true, 0},
		{"interrupted by a shutdown", "Call", []error{rejection("STOPPING"), rejection("NOT_FOUND")}, 2, ExitNotFound, true, 0},
		{"unknown outcome", "Call", []error{rejection("UNKNOWN_OUTCOME")}, 1, ExitUnknown, true, 0},
		{"shared timeout", "Call", nil, 2, ExitTimeout, true, timeout},
		{"election", "Retry", []error{rejection("NO_LEADER"), down, nil}, 3, 0, false, retryInterval},
		{"earlier round", "Retry", []error{rejection("NO_LEADER"), down, rejection("NOT_FOUND")}, 3, ExitNotFound, true, retryInterval},
		{"timeout keeps the reason", "Retry", []error{down, down}, 4, ExitUnavailable, true, timeout},
		{"idle timeout per node", "Stream", nil, 2, ExitTimeout, true, 2 * timeout},
		{"key arrives", "Call", []error{noKey, down, nil}, 3, 0, false, keyRetryInterval},
		{"key never arrives", "Call", slices.Repeat([]error{noKey}, 20), 20, ExitUnavailable, false, timeout - keyRetryInterval},
		{"key arrives for a stream", "Stream", []error{noKey, noKey, nil}, 3, 0, false, keyRetryInterval},
		{"token expires in flight", "Call", []error{expired, nil}, 2, 0, false, 0},
		{"no newer token", "Call", []error{down, expired}, 2, ExitRefused, false, 0},
		{"final", "Final", []error{reset}, 1, ExitUnavailable, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := (&Route{app: &App{Timeout: Duration(timeout)}, targets: []string{"a:1", "b:1"}}).OpenNodes()
			defer n.Close()
			attempts, began := 0, time.Now()
			n.app.token = func() string { return strconv.FormatBool(attempts > 0) } // changes during the first attempt
			call := func(ctx context.Context, _ grpc.ClientConnInterface) error {
				if attempts++; attempts <= len(c.results) {
					return c.results[attempts-1]
				}
				<-ctx.Done()
				return status.FromContextError(ctx.Err()).Err()
			}
			var err error
			switch c.method {
			case "Call":
				err = n.Call(t.Context(), "test", call)
			case "Retry":
				err = n.Retry(t.Context(), "test", call, (*Failure).IsOutage)
			default:
				err = n.Stream(t.Context(), "test", func(ctx context.Context, try *Attempt) error {
					try.Final = c.method == "Final"
					return call(ctx, try.Conn)
				})
			}
			f := new(Failure)
			if err != nil {
				f = AsFailure(err)
			}
			if took := time.Since(began); attempts != c.attempts || f.Code != c.code || f.MaybeDone != c.maybeDone || took != c.took {
				t.Errorf("got %d attempts in %v and %#v, want %+v", attempts, took, f, c)
			}
		})
	}
}

// A watchedNode sends its cluster id as the name of an object, and then drops the stream.
type watchedNode struct {
	coordv1.UnimplementedClusterServiceServer
	coordv1.UnimplementedInspectServiceServer
	cluster  atomic.Value
	rejected atomic.Int32
}

func (n *watchedNode) start(t *testing.T, cluster string) string {
	n.cluster.Store(cluster)
	return clitest.Serve(t, func(s *grpc.Server) {
		coordv1.RegisterClusterServiceServer(s, n)
		coordv1.RegisterInspectServiceServer(s, n)
	})
}

func (n *watchedNode) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return &coordv1.StatusResponse{ClusterId: n.cluster.Load().(string)}, nil
}

func (n *watchedNode) Watch(_ *coordv1.WatchRequest, s grpc.ServerStreamingServer[coordv1.WatchResponse]) error {
	own := n.cluster.Load().(string)
	if want := metadata.ValueFromIncomingContext(s.Context(), endpoint.MetadataKey); len(want) > 0 && want[0] != own {
		if n.rejected.Add(1) == 3 {
			return rejection("UNFIT") // ends the test
		}
		return rejection("WRONG_CLUSTER")
	}
	_ = s.Send(&coordv1.WatchResponse{Revision: 1, Present: &coordv1.Description{Name: own}})
	return rejection("STOPPING")
}

// A watch stays with a cluster that the user named, both at the start and when the cluster is replaced.
// Otherwise it follows the replacement.
func TestWatchChecksCluster(t *testing.T) {
	for named, want := range map[string][]string{"production": {"production"}, "": {"production", "replacement"}} {
		var node, staging watchedNode
		endpoints := []string{clitest.UnusedAddress(t), node.start(t, "production")}
		if named != "" {
			endpoints[0] = staging.start(t, "staging")
		}
		a := &App{Endpoints: strings.Join(endpoints, ","), Timeout: Duration(time.Minute), Stderr: io.Discard}
		a.tls.cluster = named
		var seen []string
		err := a.WithNodes(func(n *Nodes) error {
			return n.Watch(t.Context(), "get", new(coordv1.WatchRequest), func(_ context.Context, r *coordv1.WatchResponse, restarted bool) error {
				if !restarted {
					t.Error("the watch resumed at another cluster's revision")
				}
				node.cluster.Store("replacement")
				if seen = append(seen, r.GetPresent().GetName()); len(seen) == 2 {
					return ExitCode(0)
				}
				return nil
			})
		})
		if !slices.Equal(seen, want) {
			t.Errorf("--cluster %q: saw %q, want %q: %v", named, seen, want, err)
		}
	}
}
