package server_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

type watchStream = grpc.ServerStreamingClient[coordv1.WatchResponse]

// watch begins a watch that ends with the test.
func (n *node) watch(req *coordv1.WatchRequest) watchStream {
	n.t.Helper()
	w, err := n.inspect.Watch(n.t.Context(), req)
	if err != nil {
		n.t.Fatal(err)
	}
	return w
}

// receiveWatch returns the next response of a watch.
func receiveWatch(t *testing.T, w watchStream) *coordv1.WatchResponse {
	t.Helper()
	r, err := w.Recv()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// wantChanges checks the next changes of a watch, such as "3 x ended released of 1": revision 3
// released the hold of session 1 on x.
func wantChanges(t *testing.T, w watchStream, want ...string) {
	t.Helper()
	var got []string
	for len(got) < len(want) {
		for _, c := range receiveWatch(t, w).GetChanges() {
			got = append(got, formatChange(c))
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the changes are %q, want %q", got, want)
	}
}

func formatChange(c *coordv1.ObjectChange) string {
	change := strings.ToLower(strings.TrimPrefix(c.GetType().String(), "CHANGE_TYPE_"))
	if c.GetEndReason() != 0 {
		change += " " + strings.ToLower(strings.TrimPrefix(c.GetEndReason().String(), "END_REASON_"))
	}
	return fmt.Sprintf("%d %s %s of %d", c.GetRevision(), c.GetName(), change, c.GetSessionId())
}

func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newStreamClient(1), n.newStreamClient(2)
		held := a.mustLock("x").GetSeq()
		one := n.watch(&coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "x"})
		first := receiveWatch(t, one)
		if h := first.GetPresent().GetHolders(); len(h) != 1 || h[0].GetSessionId() != a.id || first.GetRevision() != 1 {
			t.Fatalf("the watch begins with %v, want the holder %d at revision 1", first, a.id)
		}
		all := n.watch(&coordv1.WatchRequest{After: proto.Uint64(1)})
		b.send(lockOp("y"), lockOp("x"))
		synctest.Wait()
		a.send(endOp(held))
		wantChanges(t, one, "3 x ended released of 1", "4 x granted of 2")
		wantChanges(t, all, "2 y granted of 2", "3 x ended released of 1", "4 x granted of 2")
		resumed := n.watch(&coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, After: proto.Uint64(2)})
		wantChanges(t, resumed, "3 x ended released of 1", "4 x granted of 2")
		n.engine.follow("n2")
		for _, w := range []watchStream{one, all, resumed} {
			_, err := w.Recv()
			wantReason(t, err, coordv1.Reason_REASON_NO_LEADER)
		}
	})
}

// A watch can resume from revision 0, before the first change. Without a revision it begins with the
// present state.
func TestWatchAfterRevisionZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		lock := &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "x", After: proto.Uint64(0)}
		for range 2 {
			if r := receiveWatch(t, n.watch(lock)); r.GetPresent() != nil || r.GetRevision() != 0 {
				t.Fatalf("before the first change the watch begins with %v, want revision 0 without a state", r)
			}
		}
		n.newStreamClient(1).mustLock("x")
		for _, req := range []*coordv1.WatchRequest{lock, {After: proto.Uint64(0)}} {
			wantChanges(t, n.watch(req), "1 x granted of 1")
		}
		lock.After = nil
		if r := receiveWatch(t, n.watch(lock)); r.GetPresent() == nil || len(r.GetChanges()) > 0 {
			t.Errorf("without a revision the watch begins with %v, want the present state", r)
		}
	})
}

// A watch learns the present revision even if its object does not change, so that it can resume from
// there after its stream was cut.
func TestWatchLearnsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		w := n.watch(&coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "quiet"})
		if first := receiveWatch(t, w); first.GetPresent().GetName() != "quiet" || first.GetRevision() != 0 {
			t.Fatalf("the watch begins with %v, want the lock quiet at revision 0", first)
		}
		for range 3 {
			a.wantOutcome(a.send(endOp(a.mustLock("x").GetSeq())), coordv1.Code_CODE_DONE)
		}
		begin := time.Now()
		for revision := uint64(0); revision < 6; {
			r := receiveWatch(t, w)
			if len(r.GetChanges()) > 0 || r.GetSkipped() > 0 {
				t.Fatalf("the watch of a lock that nobody uses received %v", r)
			}
			revision = r.GetRevision()
		}
		if d := time.Since(begin); d > 5*time.Second {
			t.Errorf("the watch learned the revision after %v", d)
		}
		begin = time.Now()
		r := receiveWatch(t, n.watch(&coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "quiet", After: proto.Uint64(6)}))
		if r.GetRevision() != 6 || r.GetPresent() != nil || time.Since(begin) > 0 {
			t.Errorf("the resumed watch received %v after %v, want revision 6 at once", r, time.Since(begin))
		}
	})
}

// If the node does not have all changes since the given revision, the watch learns how many it missed,
// and gets the present state.
func TestWatchMissesChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		a.mustLock("x")
		a.mustLock("y")
		r, w := io.Pipe()
		go func() { _ = w.CloseWithError(n.replica.Snapshot().Persist(w)) }()
		if err := n.replica.Restore(r); err != nil { // a snapshot has no changes
			t.Fatal(err)
		}
		n.newStreamClient(2).mustLock("z") // the present state includes this change
		got := receiveWatch(t, n.watch(&coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "x", After: proto.Uint64(1)}))
		if got.GetSkipped() != 2 || got.GetRevision() != 3 || len(got.GetPresent().GetHolders()) != 1 {
			t.Errorf("the watch received %v, want 2 missed changes and the state at revision 3", got)
		}
	})
}

func TestInvalidWatch(t *testing.T) {
	runEach(t, map[string]*coordv1.WatchRequest{
		"future revision":   {After: proto.Uint64(1)},
		"unknown kind":      {Kind: 99},
		"name without kind": {Name: "x"},
		"name and prefix":   {Kind: coordv1.Kind_KIND_LOCK, Name: "a", Prefix: "a"},
		"long prefix":       {Prefix: strings.Repeat("a", 257)},
		"invalid name":      {Kind: coordv1.Kind_KIND_LOCK, Name: "a\nb"},
	}, func(t *testing.T, req *coordv1.WatchRequest) {
		_, err := startLeader(t).watch(req).Recv()
		wantReason(t, err, coordv1.Reason_REASON_INVALID)
	})
}

// A leader that has not yet noticed its successor must not call the successor's revisions invalid.
func TestWatchResumesAtADeposedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		synctest.Wait()
		n.engine.failNext(raftstore.ErrUnknown)
		_, err := n.watch(&coordv1.WatchRequest{After: proto.Uint64(1)}).Recv()
		wantReason(t, err, coordv1.Reason_REASON_NO_LEADER)
	})
}

func TestTooManyWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		for range replica.MaxWatches - 1 {
			n.replica.Journal.Watch(machine.Filter{}, 0)
		}
		receiveWatch(t, n.watch(&coordv1.WatchRequest{}))
		_, err := n.watch(&coordv1.WatchRequest{}).Recv()
		if limit := wantReason(t, err, coordv1.Reason_REASON_LIMIT).GetMetadata()["limit"]; limit != "watches" {
			t.Errorf("the error names the limit %q, want watches", limit)
		}
	})
}
