package server_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

func TestListObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newStreamClient(1), n.newStreamClient(2)
		for i := range 25 {
			a.mustLock(fmt.Sprintf("lock/%02d", i))
		}
		a.wantOutcome(a.send(waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{{Kind: coordv1.Kind_KIND_ELECTION, Name: "cron", Value: "a"}}})), coordv1.Code_CODE_GRANTED)
		b.send(lockOp("lock/03"))
		synctest.Wait()
		var names []string
		pages := 0
		for token, more := "", true; more; more = token != "" {
			page, err := n.inspect.ListObjects(t.Context(), &coordv1.ListObjectsRequest{PageSize: 10, PageToken: token})
			if err != nil {
				t.Fatal(err)
			}
			pages++
			for _, o := range page.GetObjects() {
				names = append(names, o.GetName())
				if o.GetName() == "lock/03" && (o.GetWaiting() != 1 || o.GetHolders() != 1 || o.GetHolder().GetSessionId() != a.id) {
					t.Errorf("lock/03 is listed as %v, want one waiter and the holder %d", o, a.id)
				}
			}
			token = page.GetNextPageToken()
		}
		if pages != 3 || len(names) != 26 || names[0] != "lock/00" || names[25] != "cron" {
			t.Errorf("%d pages list %q, want 3 pages with 25 locks and an election", pages, names)
		}
		some, err := n.inspect.ListObjects(t.Context(), &coordv1.ListObjectsRequest{Kind: coordv1.Kind_KIND_LOCK, Prefix: "lock/1"})
		if err != nil || len(some.GetObjects()) != 10 {
			t.Errorf("with the prefix lock/1 the list is %v, %v, want 10 locks", some, err)
		}
		for _, req := range []*coordv1.ListObjectsRequest{{PageSize: 1001}, {PageSize: -1}, {PageToken: "!"}, {Kind: 99}} {
			_, err := n.inspect.ListObjects(t.Context(), req)
			wantReason(t, err, coordv1.Reason_REASON_INVALID)
		}
	})
}

// The list says whether a channel exists or is only waited for, and how full it is.
func TestListChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		p.mustSend("1", "one", 3)
		if err := p.closeChannel("2"); err != nil {
			t.Fatal(err)
		}
		go func() {
			_, _ = p.channels.Receive(t.Context(), &coordv1.ReceiveRequest{Lease: p.lease, RequestId: "3", Name: "d"})
		}()
		synctest.Wait()
		list, err := n.inspect.ListObjects(t.Context(), &coordv1.ListObjectsRequest{Kind: coordv1.Kind_KIND_CHAN})
		if err != nil || len(list.GetObjects()) != 2 {
			t.Fatalf("the list is %v, %v, want two channels", list, err)
		}
		c, d := list.GetObjects()[0], list.GetObjects()[1]
		if !c.GetStored() || c.GetLimit() != 3 || c.GetHeld() != 1 || c.GetState() != coordv1.ObjectState_OBJECT_STATE_CHANNEL_CLOSED {
			t.Errorf("the closed channel with one of three elements is listed as %v", c)
		}
		if d.GetStored() || d.GetWaiting() != 1 {
			t.Errorf("the channel that does not exist, but has a waiter, is listed as %v", d)
		}
	})
}

// Busy outcomes and Describe ops on a stream have a description of the lock.
func TestDescriptionsOnStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newStreamClient(1), n.newStreamClient(2)
		wait := lockOp("x")
		wait.GetWait().Note = "why"
		token := a.wantOutcome(a.send(wait), coordv1.Code_CODE_GRANTED).GetToken()
		time.Sleep(time.Second)
		try := lockOp("x")
		try.GetWait().Try = true
		got := b.wantOutcome(b.send(try), coordv1.Code_CODE_BUSY).GetDescription()
		want := &coordv1.Description{
			Kind: coordv1.Kind_KIND_LOCK, Name: "x", Index: n.replica.Index(),
			Holders: []*coordv1.Party{{
				SessionId: a.id, Seq: 1, Who: &coordv1.Who{Name: "test"}, Note: "why", Token: token, Count: 1,
				For: durationpb.New(time.Second), Renewed: durationpb.New(time.Second), Ttl: durationpb.New(testTTL),
			}},
			Revision: 1,
		}
		if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
			t.Error(diff)
		}
		b.send(lockOp("x"))
		describe := b.send(&coordv1.Op{Op: &coordv1.Op_Describe{Describe: &coordv1.Describe{Kind: coordv1.Kind_KIND_LOCK, Name: "x"}}})
		got = b.wantOutcome(describe, coordv1.Code_CODE_DONE).GetDescription()
		want = proto.CloneOf(want)
		want.Index, want.Waiting = n.replica.Index(), 1
		want.Waiters = []*coordv1.Party{{
			SessionId: b.id, Seq: 2, Who: &coordv1.Who{Name: "test"}, Count: 1, For: durationpb.New(0),
			Renewed: durationpb.New(time.Second), Ttl: durationpb.New(testTTL),
		}}
		if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
			t.Error(diff)
		}
	})
}

// Three earlier holds of 1, 3 and 2 s give a median of 2 s. The present hold lasts 0.5 s so far.
func TestDescribeAndExplain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newStreamClient(1), n.newStreamClient(2)
		for _, held := range []time.Duration{time.Second, 3 * time.Second, 2 * time.Second} {
			seq := a.mustLock("x").GetSeq()
			time.Sleep(held)
			a.wantOutcome(a.send(endOp(seq)), coordv1.Code_CODE_DONE)
		}
		a.mustLock("x")
		b.send(lockOp("x"))
		time.Sleep(500 * time.Millisecond)
		b.wantOutcome(b.send(noopOp()), coordv1.Code_CODE_DONE) // its entry advances the clock of the cluster
		e, err := n.inspect.ExplainObject(t.Context(), &coordv1.ExplainObjectRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "x"})
		if err != nil {
			t.Fatal(err)
		}
		h := e.GetDescription().GetHolders()[0]
		if h.GetFor().AsDuration() != 500*time.Millisecond || h.GetWho().GetName() != "test" || h.GetRenewed().AsDuration() != 6500*time.Millisecond {
			t.Errorf("the holder is %v, want test, for 0.5s, renewed 6.5s ago", h)
		}
		times := e.GetHoldTimes()
		if times.GetCount() != 3 || times.GetMedian().AsDuration() != 2*time.Second || times.GetLongest().AsDuration() != 3*time.Second {
			t.Errorf("the hold times are %v, want 3 holds, median 2s, longest 3s", times)
		}
		if w := e.GetExpectedWaits(); len(w) != 1 || w[0].AsDuration() != 1500*time.Millisecond || e.GetExpectedWaitOfNext().AsDuration() != 3500*time.Millisecond {
			t.Errorf("the expected waits are %v and %v for a new call, want 1.5s and 3.5s", w, e.GetExpectedWaitOfNext())
		}
		past, err := n.inspect.GetHistory(t.Context(), &coordv1.GetHistoryRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "x", Limit: 2})
		if err != nil || len(past.GetHolds()) != 2 {
			t.Fatalf("the history is %v, %v, want 2 holds", past, err)
		}
		if p := past.GetHolds()[0]; p.GetHeld().AsDuration() != 2*time.Second || p.GetEndReason() != coordv1.EndReason_END_REASON_RELEASED || p.GetToken() == 0 {
			t.Errorf("the last hold is %v, want 2s, released", p)
		}
		holder := past.GetHolds()[0].GetSessionId()
		for session, want := range map[uint64]int{holder: 3, holder + 1_000: 0} {
			past, err := n.inspect.GetHistory(t.Context(), &coordv1.GetHistoryRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "x", SessionId: session})
			if err != nil || len(past.GetHolds()) != want {
				t.Errorf("the history of session %d is %v, %v, want %d holds", session, past, err, want)
			}
		}
		_, err = n.inspect.DescribeObject(t.Context(), &coordv1.DescribeObjectRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "nothing"})
		wantReason(t, err, coordv1.Reason_REASON_NOT_FOUND)
		_, err = n.inspect.DescribeObject(t.Context(), &coordv1.DescribeObjectRequest{Name: "x"})
		wantReason(t, err, coordv1.Reason_REASON_INVALID)
	})
}

// A node that knows no leader still answers stale reads, with the log index of its state.
func TestStaleDescribe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		n.newStreamClient(1).mustLock("x")
		n.engine.follow("")
		req := &coordv1.DescribeObjectRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "x", Stale: true}
		got, err := n.inspect.DescribeObject(t.Context(), req)
		if err != nil || got.GetDescription().GetIndex() != n.replica.Index() || len(got.GetDescription().GetHolders()) != 1 {
			t.Errorf("the stale description is %v, %v, want one holder at index %d", got, err, n.replica.Index())
		}
		req.Name = "y"
		_, err = n.inspect.DescribeObject(t.Context(), req)
		info := wantReason(t, err, coordv1.Reason_REASON_NOT_FOUND)
		if got, want := info.GetMetadata()["index"], fmt.Sprint(n.replica.Index()); got != want {
			t.Errorf("the error names index %q, want %s", got, want)
		}
		req.Stale = false
		if _, err := n.inspect.DescribeObject(t.Context(), req); status.Code(err) != codes.Unavailable {
			t.Errorf("a read that is not stale returned %v, want UNAVAILABLE", err)
		}
	})
}

// b waits for x. The graph shows why: a holds x and keeps it while it waits for y, which b holds. It
// includes all calls that were sent before the request.
func TestGetWaitGraph(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newStreamClient(1), n.newStreamClient(2)
		held := a.mustLock("x").GetSeq()
		b.mustLock("y")
		wait := lockOp("y")
		wait.GetWait().Lineage = []*coordv1.NamedHold{{SessionId: a.id, Seq: held}}
		wait.GetWait().Site = "a.go:7"
		a.send(wait)
		b.send(lockOp("x"))
		synctest.Wait()

		got, err := n.inspect.GetWaitGraph(t.Context(), &coordv1.GetWaitGraphRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "x"})
		if err != nil {
			t.Fatal(err)
		}
		var types []coordv1.WaitGraphEdgeType
		for _, e := range got.GetEdges() {
			types = append(types, e.GetType())
		}
		if !slices.Equal(types, []coordv1.WaitGraphEdgeType{
			coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_HELD,
			coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_KEPT,
			coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_HELD,
		}) || got.GetCut() || got.GetUnsearched() != 0 {
			t.Fatalf("the graph is %v, want the edges HELD, KEPT and HELD", got)
		}
		if e := got.GetEdges()[1]; e.GetFromSessionId() != a.id || e.GetFromSeq() != held || e.GetOn().GetName() != "x" {
			t.Errorf("the KEPT edge is %v, want the hold of x", e)
		}
		if w := got.GetCalls()[2]; !w.GetWaits() || w.GetObjects()[0].GetSite() != "a.go:7" || w.GetParty().GetSessionId() != a.id {
			t.Errorf("the third call is %v, want the wait of session %d at a.go:7", w, a.id)
		}
		all, err := n.inspect.GetWaitGraph(t.Context(), &coordv1.GetWaitGraphRequest{Limit: 2})
		if err != nil || len(all.GetEdges()) != 2 || !all.GetCut() {
			t.Errorf("with limit 2 the graph is %v, %v", all, err)
		}
		for _, req := range []*coordv1.GetWaitGraphRequest{
			{Kind: 99, Name: "x"}, {Name: "x"}, {Kind: coordv1.Kind_KIND_LOCK}, {Limit: 4_097}, {Limit: -1},
		} {
			_, err := n.inspect.GetWaitGraph(t.Context(), req)
			wantReason(t, err, coordv1.Reason_REASON_INVALID)
		}
	})
}
