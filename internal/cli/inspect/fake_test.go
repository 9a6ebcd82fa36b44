package inspect

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/server/apierror"
)

// A fakeNode gives the answers of a test, and records the calls.
type fakeNode struct {
	coordv1.UnimplementedInspectServiceServer
	objects  []*coordv1.ObjectSummary
	explain  *coordv1.ExplainObjectResponse
	past     []*coordv1.PastHold
	streams  []func(*coordv1.WatchRequest, func(*coordv1.WatchResponse)) error // one for each call of Watch, in order
	errors   []error                                                           // of the first calls of ListObjects and DescribeObject
	mu       sync.Mutex
	calls    []string
	watching int
}

func (n *fakeNode) record(action string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.calls = append(n.calls, action)
}

func (n *fakeNode) nextError() (err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.errors) > 0 {
		err, n.errors = n.errors[0], n.errors[1:]
	}
	return err
}

func (n *fakeNode) ListObjects(_ context.Context, req *coordv1.ListObjectsRequest) (*coordv1.ListObjectsResponse, error) {
	n.record("list " + req.GetPrefix())
	if err := n.nextError(); err != nil {
		return nil, err
	}
	from, _ := strconv.Atoi(req.GetPageToken()) // the first call has none
	out := &coordv1.ListObjectsResponse{Index: 7}
	for index := from; index < len(n.objects); index++ {
		o := n.objects[index]
		if req.GetKind() != o.GetKind() || !strings.HasPrefix(o.GetName(), req.GetPrefix()) {
			continue
		}
		if len(out.GetObjects()) == int(req.GetPageSize()) {
			out.NextPageToken = strconv.Itoa(index)
			break
		}
		out.Objects = append(out.Objects, o)
	}
	return out, nil
}

// find returns an error if the node has no such object.
func (n *fakeNode) find(kind coordv1.Kind, name string) error {
	d := n.explain.GetDescription()
	if d.GetKind() == kind && d.GetName() == name {
		return nil
	}
	return apierror.New(coordv1.Reason_REASON_NOT_FOUND, "describe", "there is no such object", "", nil)
}

func (n *fakeNode) DescribeObject(_ context.Context, req *coordv1.DescribeObjectRequest) (*coordv1.DescribeObjectResponse, error) {
	n.record("describe")
	if err := n.nextError(); err != nil {
		return nil, err
	}
	return &coordv1.DescribeObjectResponse{Description: n.explain.GetDescription()}, n.find(req.GetKind(), req.GetName())
}

func (n *fakeNode) ExplainObject(_ context.Context, req *coordv1.ExplainObjectRequest) (*coordv1.ExplainObjectResponse, error) {
	n.record("explain")
	return n.explain, n.find(req.GetKind(), req.GetName())
}

func (n *fakeNode) GetHistory(context.Context, *coordv1.GetHistoryRequest) (*coordv1.GetHistoryResponse, error) {
	n.record("history")
	return &coordv1.GetHistoryResponse{Holds: n.past}, nil
}

func (n *fakeNode) Watch(req *coordv1.WatchRequest, ss grpc.ServerStreamingServer[coordv1.WatchResponse]) error {
	after := "none"
	if req.After != nil {
		after = fmt.Sprint(req.GetAfter())
	}
	n.record(fmt.Sprintf("watch %s after %s", req.GetName(), after))
	n.mu.Lock()
	stream := n.streams[n.watching]
	n.watching++
	n.mu.Unlock()
	return stream(req, func(r *coordv1.WatchResponse) { _ = ss.Send(r) })
}

// serve starts the node, and returns its address.
func (n *fakeNode) serve(t *testing.T) string {
	t.Helper()
	return clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterInspectServiceServer(s, n) })
}

// run runs coordctl against the node.
func (n *fakeNode) run(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	args = append([]string{"--timeout", "60", "--endpoints", n.serve(t)}, args...)
	code = execute(t.Context(), args, strings.NewReader(""), &out, &errs, nil)
	return code, out.String(), errs.String()
}

func lockOf(name string) *coordv1.ObjectSummary {
	return &coordv1.ObjectSummary{Kind: coordv1.Kind_KIND_LOCK, Name: name}
}

func seconds(n int) *durationpb.Duration { return durationpb.New(time.Duration(n) * time.Second) }

// busyLock returns a lock that is held, with n waiters.
func busyLock(n int) *coordv1.ExplainObjectResponse {
	party := func(i int) *coordv1.Party {
		return &coordv1.Party{
			SessionId: uint64(i + 1), Who: &coordv1.Who{Name: "billing", Metadata: map[string]string{"host": fmt.Sprintf("host-%d", i), "pid": "812"}},
			For: seconds(120 - i), Ttl: seconds(10), Renewed: seconds(3), Count: 1,
		}
	}
	d := &coordv1.Description{Kind: coordv1.Kind_KIND_LOCK, Name: "deploy", Index: 99, Waiting: int64(n), Holders: []*coordv1.Party{party(0)}}
	d.Holders[0].Token = 17
	r := &coordv1.ExplainObjectResponse{Description: d}
	for i := range n {
		d.Waiters = append(d.Waiters, party(i+1))
	}
	return r
}
