package inspect

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/server/apierror"
)

// After a lost connection, a watch continues from the last revision. If changes were missed, it says so
// and lists the present objects again. If the cluster was replaced, it begins at the start.
func TestWatchResumes(t *testing.T) {
	noLeader := apierror.New(coordv1.Reason_REASON_NO_LEADER, "watch", "no leader", "", nil)
	lost := status.Error(codes.Unavailable, "error reading from server: EOF")
	type stream = func(*coordv1.WatchRequest, func(*coordv1.WatchResponse)) error
	answers := func(err error, responses ...*coordv1.WatchResponse) stream {
		return func(_ *coordv1.WatchRequest, send func(*coordv1.WatchResponse)) error {
			for _, r := range responses {
				send(r)
			}
			return err
		}
	}
	node := &fakeNode{
		objects: []*coordv1.ObjectSummary{{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: "gpu", Limit: 4}},
		streams: []stream{
			answers(lost, &coordv1.WatchResponse{}), // nothing has changed yet
			answers(noLeader, resizeMessage(2, 3, "a")),
			answers(noLeader),
			answers(lost, resizeMessage(3, 4, "b"), &coordv1.WatchResponse{Revision: 9}),
			answers(lost, &coordv1.WatchResponse{Skipped: 11, Revision: 20}, resizeMessage(20, 21, "c")),
			answers(apierror.New(coordv1.Reason_REASON_INVALID, "watch", "after is 21, and the last revision is 1", "", nil)),
			answers(status.Error(codes.Unimplemented, "the end"), &coordv1.WatchResponse{Revision: 1}, resizeMessage(1, 2, "d")),
		},
	}
	code, out, errs := node.run(t, "get", "all", "-w", "-o", "json")
	var got []string
	for line := range strings.Lines(out) {
		var v changeJSON
		if err := json.Unmarshal([]byte(line), &v); err != nil {
			t.Fatalf("%v: %q", err, line)
		}
		got = append(got, strings.TrimSpace(v.Type+" "+v.Name+v.Skipped))
	}
	present := "present gpu"
	want := []string{present, "resized a", "resized b", "skipped 11", present, "resized c", "skipped 1", present, "resized d"}
	if d := cmp.Diff(want, got); d != "" || code != app.ExitFailed {
		t.Errorf("exit code %d: %s", code, d)
	}
	var afters []string
	for _, call := range node.calls {
		if strings.HasPrefix(call, "watch") {
			afters = append(afters, strings.TrimPrefix(call, "watch  after "))
		}
	}
	if d := cmp.Diff([]string{"none", "0", "3", "3", "9", "21", "none"}, afters); d != "" {
		t.Error(d)
	}
	for _, text := range []string{"some changes were missed", "the cluster was replaced", "the end"} {
		if !strings.Contains(errs, text) {
			t.Errorf("%q is missing in\n%s", text, errs)
		}
	}
}

func TestWatchFollowsErrorPolicy(t *testing.T) {
	node := new(fakeNode)
	for i, reason := range []coordv1.Reason{coordv1.Reason_REASON_LIMIT, coordv1.Reason_REASON_UNAUTHENTICATED, coordv1.Reason_REASON_FORBIDDEN} {
		node.streams = append(node.streams, func(_ *coordv1.WatchRequest, send func(*coordv1.WatchResponse)) error {
			if i == 1 {
				send(&coordv1.WatchResponse{Revision: 6})
			}
			return apierror.New(reason, "watch", "refused", "", nil)
		})
	}
	node.streams = append(node.streams, answersAfter(t, 6))
	if _, _, errs := node.run(t, "get", "locks", "-w"); !strings.Contains(errs, "refused; retrying") || !strings.Contains(errs, "the end") {
		t.Errorf("stderr is %q", errs)
	}
}

func resizeMessage(after, revision uint64, name string) *coordv1.WatchResponse {
	return &coordv1.WatchResponse{Revision: revision, Changes: []*coordv1.ObjectChange{{
		Revision: after + 1, Type: coordv1.ChangeType_CHANGE_TYPE_RESIZED, Kind: coordv1.Kind_KIND_SEMAPHORE, Name: name, Count: int64(revision),
	}}}
}

// The watch of one object contains its present state, so no list is fetched.
func TestWatchOneObject(t *testing.T) {
	node := &fakeNode{explain: busyLock(2)}
	node.streams = append(node.streams, func(_ *coordv1.WatchRequest, send func(*coordv1.WatchResponse)) error {
		send(&coordv1.WatchResponse{Present: node.explain.GetDescription(), Revision: 5})
		send(&coordv1.WatchResponse{Revision: 6, Changes: []*coordv1.ObjectChange{{
			Revision: 6, Type: coordv1.ChangeType_CHANGE_TYPE_ENDED, EndReason: coordv1.EndReason_END_REASON_EXPIRED,
			Kind: coordv1.Kind_KIND_LOCK, Name: "deploy", SessionId: 1, Held: seconds(121),
		}}})
		return status.Error(codes.Unimplemented, "the end")
	})
	_, out, _ := node.run(t, "get", "lock", "deploy", "-w")
	want := `NAME     HOLDER                     HELD   WAITING
deploy   host-0 pid 812 (billing)   2m     2
#6 lock deploy: lost by session 0000000000000001 after 2m1s: its lease expired
`
	if d := cmp.Diff(want, out); d != "" || len(node.calls) != 1 {
		t.Errorf("the calls are %v\n%s", node.calls, d)
	}
}

// If the output cannot be written, the watch ends.
func TestWatchReportsWriteError(t *testing.T) {
	r, w := io.Pipe()
	_ = r.Close()
	node := &fakeNode{}
	node.streams = append(node.streams, func(_ *coordv1.WatchRequest, send func(*coordv1.WatchResponse)) error {
		send(&coordv1.WatchResponse{Revision: 1})
		return status.Error(codes.Unimplemented, "the end")
	})
	var errs bytes.Buffer
	code := execute(t.Context(), []string{"--endpoints", node.serve(t), "--timeout", "60", "get", "locks", "-w"}, nil, w, &errs, nil)
	if code != app.ExitFailed || !strings.Contains(errs.String(), "write output") {
		t.Errorf("exit code %d: %s", code, &errs)
	}
}

// describe -w shows the object after each change, but not again for a change that it has shown already.
func TestDescribeWatch(t *testing.T) {
	node := &fakeNode{explain: busyLock(1)}
	node.explain.Description.Revision = 8
	one := &coordv1.ObjectChange{Revision: 7, Kind: coordv1.Kind_KIND_LOCK, Name: "deploy"}
	node.streams = append(node.streams, func(_ *coordv1.WatchRequest, send func(*coordv1.WatchResponse)) error {
		send(&coordv1.WatchResponse{Present: node.explain.GetDescription(), Revision: 6})
		send(&coordv1.WatchResponse{Revision: 7, Changes: []*coordv1.ObjectChange{one}})
		send(&coordv1.WatchResponse{Revision: 8})
		send(&coordv1.WatchResponse{Revision: 9, Changes: []*coordv1.ObjectChange{one}})
		return status.Error(codes.Unimplemented, "the end")
	})
	_, out, errs := node.run(t, "describe", "lock", "deploy", "-w", "-o", "json")
	if n := strings.Count(out, "\n"); n != 2 {
		t.Errorf("shown %d times, want 2:\n%s%s", n, out, errs)
	}
}

// answersAfter returns a stream that sends responses, and checks that it was requested after a
// revision.
func answersAfter(t *testing.T, after uint64, responses ...*coordv1.WatchResponse) func(*coordv1.WatchRequest, func(*coordv1.WatchResponse)) error {
	return func(req *coordv1.WatchRequest, send func(*coordv1.WatchResponse)) error {
		if req.GetAfter() != after {
			t.Errorf("watch after revision %d, want %d", req.GetAfter(), after)
		}
		for _, r := range responses {
			send(r)
		}
		return status.Error(codes.Unimplemented, "the end")
	}
}

// After a change, a watch calls the nodes for the present state. If none answers, it tries again.
func TestWatchContinuesAfterFailedCall(t *testing.T) {
	noLeader := apierror.New(coordv1.Reason_REASON_NO_LEADER, "", "no leader", "", nil)
	overloaded := apierror.New(coordv1.Reason_REASON_OVERLOADED, "", "busy", "", nil)
	change := &coordv1.WatchResponse{Revision: 7, Changes: []*coordv1.ObjectChange{
		{Revision: 7, Kind: coordv1.Kind_KIND_LOCK, Name: "deploy"},
	}}
	first := &coordv1.WatchResponse{Revision: 6}
	skipped := &coordv1.WatchResponse{Revision: 9, Skipped: 3}
	for _, tc := range []struct {
		args    string
		message *coordv1.WatchResponse
		shown   string
		times   int
	}{
		{"describe lock deploy", change, `"name":"deploy"`, 2},
		{"get locks", skipped, `"type":"present"`, 2},
	} {
		node := &fakeNode{explain: busyLock(1), errors: []error{nil, noLeader, overloaded}}
		node.explain.Description.Revision = 6
		node.objects = append(node.objects, lockOf("deploy"))
		node.streams = append(node.streams, answersAfter(t, 0, first, tc.message), answersAfter(t, 6, tc.message), answersAfter(t, 6, tc.message))
		code, out, errs := node.run(t, append(strings.Fields(tc.args), "-w", "-o", "json")...)
		if n := strings.Count(out, tc.shown); code != app.ExitFailed || n != tc.times || !strings.Contains(errs, "the end") {
			t.Errorf("%s: exit code %d, shown %d times, want %d:\n%s%s", tc.args, code, n, tc.times, out, errs)
		}
	}
}

// If no node can list the present objects at the start, the command fails after it has asked each node
// once.
func TestWatchAsksEachNodeOnceAtStart(t *testing.T) {
	noLeader := apierror.New(coordv1.Reason_REASON_NO_LEADER, "", "no leader", "", nil)
	var asked []string
	endpoints := make([]string, 2)
	nodes := make([]*fakeNode, 2)
	for i := range nodes {
		nodes[i] = &fakeNode{errors: []error{noLeader, noLeader}}
		nodes[i].streams = append(nodes[i].streams, answersAfter(t, 0, &coordv1.WatchResponse{Revision: 6}))
		endpoints[i] = nodes[i].serve(t)
	}
	var errs bytes.Buffer
	code := execute(t.Context(), []string{"--endpoints", strings.Join(endpoints, ","), "--timeout", "60", "get", "locks", "-w"}, nil, io.Discard, &errs, nil)
	for _, n := range nodes {
		asked = append(asked, n.calls...)
	}
	if got := strings.Join(asked, ", "); code != app.ExitUnavailable || got != "watch  after none, list , list " {
		t.Errorf("exit code %d, the calls are %q: %s", code, got, &errs)
	}
}

// If another node has to answer a call, the watch continues there.
func TestWatchFollowsNodeThatAnswers(t *testing.T) {
	first := &coordv1.WatchResponse{Revision: 6}
	change := &coordv1.WatchResponse{Revision: 7, Changes: []*coordv1.ObjectChange{{Revision: 7}}}
	alone, well := &fakeNode{}, &fakeNode{explain: busyLock(1)}
	alone.errors = []error{apierror.New(coordv1.Reason_REASON_NO_LEADER, "", "no leader", "", nil)}
	alone.streams = append(alone.streams, answersAfter(t, 0, first))
	well.streams = append(well.streams, answersAfter(t, 6, change))
	well.explain.Description.Revision = 6
	var out, errs bytes.Buffer
	endpoints := alone.serve(t) + "," + well.serve(t)
	code := execute(t.Context(), []string{"--endpoints", endpoints, "--timeout", "60", "describe", "lock", "deploy", "-w", "-o", "json"}, nil, &out, &errs, nil)
	if n := strings.Count(out.String(), "\n"); code != app.ExitFailed || n != 2 {
		t.Errorf("exit code %d, shown %d times, want 2:\n%s%s", code, n, &out, &errs)
	}
}
