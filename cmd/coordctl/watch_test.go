package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/testenv/engine"
)

// After a lost connection, a watch continues from the last revision. If changes were missed, it says so
// and lists the present objects again. If the cluster is a new one, it begins at the start.
func TestWatchResumes(t *testing.T) {
	noLeader := apierror.New(coordv1.Reason_REASON_NO_LEADER, "watch: no leader", nil)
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
			answers(apierror.New(coordv1.Reason_REASON_INVALID, "watch: after is 21, and the last revision is 1", nil)),
			answers(status.Error(codes.Internal, "the end"), &coordv1.WatchResponse{Revision: 1}, resizeMessage(1, 2, "d")),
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
	if d := cmp.Diff(want, got); d != "" || code != exitFailed {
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
	for _, text := range []string{"up to 11 changes were missed", "the cluster is a new one", "the end"} {
		if !strings.Contains(errs, text) {
			t.Errorf("%q is missing in\n%s", text, errs)
		}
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
		return status.Error(codes.Internal, "the end")
	})
	_, out, _ := node.run(t, "get", "lock", "deploy", "-w")
	want := `NAME     HOLDER                     HELD   WAITING
deploy   host-0 pid 812 (billing)   2m     2
#6 lock deploy: lost by session 0000000000000001 after 2m1s: its lease ran out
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
		return status.Error(codes.Internal, "the end")
	})
	var errs bytes.Buffer
	code := run(t.Context(), []string{"--endpoints", node.serve(t), "--timeout", "60", "get", "locks", "-w"}, nil, w, &errs, nil)
	if code != exitFailed || !strings.Contains(errs.String(), "write output") {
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
		return status.Error(codes.Internal, "the end")
	})
	_, out, errs := node.run(t, "describe", "lock", "deploy", "-w", "-o", "json")
	if n := strings.Count(out, "\n"); n != 2 {
		t.Errorf("shown %d times, want 2:\n%s%s", n, out, errs)
	}
}

// startWatch starts a command in a process of its own, and returns its output after the first line.
func startWatch(t *testing.T, target string, args ...string) (*exec.Cmd, *bufio.Reader, io.Closer) {
	t.Helper()
	cmd := coordctl(target, args...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var errs bytes.Buffer
	cmd.Stderr = &errs
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	r := bufio.NewReader(out)
	if _, err := r.ReadString('\n'); err != nil {
		t.Fatalf("there is no output: %v\n%s", err, &errs)
	}
	return cmd, r, out
}

func TestWatchInterrupted(t *testing.T) {
	target := coordtest.New(t, engine.FromEnv(t)).Target()
	for _, args := range [][]string{{"get", "locks", "-w"}, {"describe", "lock", "nothing", "-w"}, {"explain", "lock", "nothing", "-w"}} {
		cmd, out, _ := startWatch(t, target, args...)
		if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, out)
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != exitSignal+int(syscall.SIGINT) {
			t.Errorf("%v: %v", args, err)
		}
	}
}

// A watch ends when nobody reads its output any more, even if nothing changes.
func TestWatchEndsWhenReaderIsGone(t *testing.T) {
	ended := make(chan struct{})
	node := &fakeNode{}
	node.streams = append(node.streams, func(_ *coordv1.WatchRequest, send func(*coordv1.WatchResponse)) error {
		send(&coordv1.WatchResponse{Revision: 1})
		<-ended
		return nil
	})
	cmd, _, out := startWatch(t, node.serve(t), "get", "locks", "-w")
	_ = out.Close()
	err := cmd.Wait()
	close(ended)
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || exit.ExitCode() != exitSignal+int(syscall.SIGPIPE) {
		t.Errorf("%v", err)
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
		return status.Error(codes.Internal, "the end")
	}
}

// After a change, a watch calls the nodes for the present state. If none answers, it tries again.
func TestWatchContinuesAfterFailedCall(t *testing.T) {
	noLeader := apierror.New(coordv1.Reason_REASON_NO_LEADER, "no leader", nil)
	overloaded := apierror.New(coordv1.Reason_REASON_OVERLOADED, "busy", nil)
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
		if n := strings.Count(out, tc.shown); code != exitFailed || n != tc.times || !strings.Contains(errs, "the end") {
			t.Errorf("%s: exit code %d, shown %d times, want %d:\n%s%s", tc.args, code, n, tc.times, out, errs)
		}
	}
}

// If no node can list the present objects at the start, the command fails after it has asked each node
// once.
func TestWatchAsksEachNodeOnceAtStart(t *testing.T) {
	noLeader := apierror.New(coordv1.Reason_REASON_NO_LEADER, "no leader", nil)
	var asked []string
	endpoints := make([]string, 2)
	nodes := make([]*fakeNode, 2)
	for i := range nodes {
		nodes[i] = &fakeNode{errors: []error{noLeader, noLeader}}
		nodes[i].streams = append(nodes[i].streams, answersAfter(t, 0, &coordv1.WatchResponse{Revision: 6}))
		endpoints[i] = nodes[i].serve(t)
	}
	var errs bytes.Buffer
	code := run(t.Context(), []string{"--endpoints", strings.Join(endpoints, ","), "--timeout", "60", "get", "locks", "-w"}, nil, io.Discard, &errs, nil)
	for _, n := range nodes {
		asked = append(asked, n.calls...)
	}
	if got := strings.Join(asked, ", "); code != exitUnavailable || got != "watch  after none, list , list " {
		t.Errorf("exit code %d, the calls are %q: %s", code, got, &errs)
	}
}

// If another node has to answer a call, the watch continues there.
func TestWatchFollowsNodeThatAnswers(t *testing.T) {
	first := &coordv1.WatchResponse{Revision: 6}
	change := &coordv1.WatchResponse{Revision: 7, Changes: []*coordv1.ObjectChange{{Revision: 7}}}
	alone, well := &fakeNode{}, &fakeNode{explain: busyLock(1)}
	alone.errors = []error{apierror.New(coordv1.Reason_REASON_NO_LEADER, "no leader", nil)}
	alone.streams = append(alone.streams, answersAfter(t, 0, first))
	well.streams = append(well.streams, answersAfter(t, 6, change))
	well.explain.Description.Revision = 6
	var out, errs bytes.Buffer
	endpoints := alone.serve(t) + "," + well.serve(t)
	code := run(t.Context(), []string{"--endpoints", endpoints, "--timeout", "60", "describe", "lock", "deploy", "-w", "-o", "json"}, nil, &out, &errs, nil)
	if n := strings.Count(out.String(), "\n"); code != exitFailed || n != 2 {
		t.Errorf("exit code %d, shown %d times, want 2:\n%s%s", code, n, &out, &errs)
	}
}

// A watch continues after a change of leader, and shows each change once.
func TestWatchSurvivesLeaderChange(t *testing.T) {
	cluster := coordtest.NewCluster(t, 3, engine.FromEnv(t))
	mu := cluster.Dial(client.WithTTL(time.Hour)).Mutex("watched")
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	lockOnce := func() {
		hold, err := mu.LockContext(ctx)
		if err == nil {
			err = hold.Unlock(ctx)
		}
		if err != nil {
			t.Error(err)
		}
	}
	lockOnce()
	r, w := io.Pipe()
	defer r.Close()
	var errs bytes.Buffer
	watching.Go(func() {
		code := run(ctx, []string{"--endpoints", cluster.Target(), "--timeout", "60", "get", "lock", "watched", "-w", "-o", "json"}, nil, w, &errs, nil)
		_ = w.CloseWithError(fmt.Errorf("coordctl ended: %d: %s", code, &errs))
	})
	lines := bufio.NewReader(r)
	next := func() (v changeJSON) {
		line, err := lines.ReadString('\n')
		if err == nil {
			err = json.Unmarshal([]byte(line), &v)
		}
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	if v := next(); v.Type != "present" {
		t.Fatalf("the first line is %+v", v)
	}
	var got []string
	for range 3 {
		lockOnce()
		for range 2 {
			v := next()
			got = append(got, v.Type+" "+v.Revision)
		}
		cluster.KillLeader().Restart()
	}
	if s := strings.Join(got, ", "); s != "granted 3, ended 4, granted 5, ended 6, granted 7, ended 8" {
		t.Error(s)
	}
}

// If a node accepts the connection but does not answer, the watch goes on to the next node.
func TestWatchSkipsSilentNode(t *testing.T) {
	cluster := coordtest.New(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	r, w := io.Pipe()
	defer r.Close()
	watching.Go(func() {
		var errs bytes.Buffer
		code := run(ctx, []string{"--endpoints", silent.Addr().String() + "," + cluster.Target(), "--timeout", "6", "get", "locks", "-w", "-o", "json"}, nil, w, &errs, nil)
		_ = w.CloseWithError(fmt.Errorf("coordctl ended: %d: %s", code, &errs))
	})
	if _, err := cluster.Dial().Mutex("watched").LockContext(ctx); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(r).ReadString('\n'); err != nil {
		t.Errorf("%q: %v", line, err)
	}
}
