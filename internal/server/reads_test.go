package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/raftstore"
)

const readSeq = uint64(core.FirstUnloggedSeq)

func storeOp(value string, idleTimeout *durationpb.Duration) *coordv1.Op {
	return &coordv1.Op{Op: &coordv1.Op_MapOp{MapOp: &coordv1.MapOp{
		Name: "m", Verb: coordv1.MapVerb_MAP_VERB_STORE, Key: []byte("k"), Value: []byte(value), Codec: "raw", IdleTimeout: idleTimeout,
	}}}
}

func unloggedOp(verb coordv1.MapVerb, name, codec string) *coordv1.Op {
	return &coordv1.Op{Seq: readSeq, Op: &coordv1.Op_MapOp{MapOp: &coordv1.MapOp{Name: name, Verb: verb, Key: []byte("k"), Codec: codec}}}
}

func unloggedLoad() *coordv1.Op { return unloggedOp(coordv1.MapVerb_MAP_VERB_LOAD, "m", "") }

// linearizableReads returns each read that needs no log entry. The unary client must be connected to the same node as
// the stream client.
func linearizableReads(c *streamClient, p *unaryClient, inspect coordv1.InspectServiceClient, sessions coordv1.SessionServiceClient) map[string]func() error {
	ctx := c.t.Context()
	return map[string]func() error{
		"stream": func() error {
			c.sendFrame(opsFrame(unloggedLoad()))
			_, err := c.receive()
			return err
		},
		"Load": func() error {
			_, err := p.load("k", false)
			return err
		},
		"Range": func() error {
			_, err := p.maps.Range(ctx, &coordv1.RangeRequest{Name: "m"})
			return err
		},
		"ListObjects": func() error {
			_, err := inspect.ListObjects(ctx, &coordv1.ListObjectsRequest{})
			return err
		},
		"ListSessions": func() error {
			_, err := sessions.ListSessions(ctx, &coordv1.ListSessionsRequest{})
			return err
		},
	}
}

// readsAt returns the linearizableReads of a node, on a map with one entry.
func (c *raftCluster) readsAt(i int) map[string]func() error {
	stream := newStreamClient(c.t, c.sessions(i), uint64(i+1))
	stream.wantOutcome(stream.send(storeOp("a", nil)), coordv1.Code_CODE_DONE)
	return linearizableReads(stream, newUnaryClient(c.t, c.conns[i]), coordv1.NewInspectServiceClient(c.conns[i]), c.sessions(i))
}

func TestReadsNeedNoEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.nodes[c.leader()].replica
		for i := range c.nodes {
			for name, read := range c.readsAt(i) {
				before := leader.Index()
				if err := read(); err != nil || leader.Index() != before {
					t.Errorf("%s at node %d returned %v after %d entries", name, i, err, leader.Index()-before)
				}
			}
		}
	})
}

// A partitioned leader serves no read, even before it has noticed the partition.
func TestReadsAtAPartitionedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		reads := c.readsAt(leader)
		for _, n := range c.nodes {
			if n != c.nodes[leader] {
				c.network.Cut(n.id, c.nodes[leader].id)
			}
		}
		errs := make(chan error, len(reads))
		for _, read := range reads {
			go func() { errs <- read() }()
		}
		for range reads {
			wantReason(t, <-errs, coordv1.Reason_REASON_NO_LEADER)
		}
	})
}

// A listing omits a session whose lease has just expired, although the cluster clock has not advanced yet.
func TestListingAtADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		p := newUnaryClientWithTTL(t, c.conns[leader], time.Second)
		p.mustLock("1", "x")
		time.Sleep(400 * time.Millisecond)
		sessions, err := c.sessions(leader).ListSessions(t.Context(), &coordv1.ListSessionsRequest{})
		if err != nil || len(sessions.GetSessions()) != 1 || sessions.GetSessions()[0].GetRemaining().AsDuration() > 600*time.Millisecond {
			t.Fatalf("ListSessions returned %v, %v; want a session with at most 600 ms left", sessions, err)
		}
		time.Sleep(sessions.GetSessions()[0].GetRemaining().AsDuration())
		objects, err := coordv1.NewInspectServiceClient(c.conns[leader]).ListObjects(t.Context(), &coordv1.ListObjectsRequest{})
		if err != nil || len(objects.GetObjects()) > 0 {
			t.Errorf("ListObjects returned %v, %v; want no object", objects, err)
		}
	})
}

func TestUnloggedReadsAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", ruleJSON("map", "m", "read acquire", "")))
		c := n.newStreamClientAs("p", 1)
		c.wantOutcome(c.send(storeOp("a", nil)), coordv1.Code_CODE_DONE)
		for op, want := range map[*coordv1.Op]coordv1.Code{
			unloggedOp(coordv1.MapVerb_MAP_VERB_LOAD, "other", ""):  coordv1.Code_CODE_FORBIDDEN,
			unloggedOp(coordv1.MapVerb_MAP_VERB_RANGE, "other", ""): coordv1.Code_CODE_FORBIDDEN,
			unloggedOp(coordv1.MapVerb_MAP_VERB_LOAD, "m", "json"):  coordv1.Code_CODE_MISMATCH,
			unloggedOp(coordv1.MapVerb_MAP_VERB_DELETE, "m", ""):    coordv1.Code_CODE_INVALID,
			{Seq: readSeq, Op: leaveOp().GetOp()}:                   coordv1.Code_CODE_INVALID,
		} {
			c.sendFrame(opsFrame(op))
			if o := c.wantOutcome(readSeq, want); want == coordv1.Code_CODE_FORBIDDEN && len(o.GetData()) == 0 {
				t.Errorf("the rejection of %v has no explanation", op)
			}
		}
		c.wantUnloggedLoad("a")
		c.wantOutcome(c.send(noopOp()), coordv1.Code_CODE_DONE) // the reads have used no seq
	})
}

func (c *streamClient) wantUnloggedLoad(want string) {
	c.t.Helper()
	c.sendFrame(opsFrame(unloggedLoad()))
	if o := c.wantOutcome(readSeq, coordv1.Code_CODE_DONE); string(o.GetData()) != want {
		c.t.Errorf("the value is %q, want %q", o.GetData(), want)
	}
}

// A read waits for an earlier op of its stream, even if that op is still queued behind another entry.
func TestUnloggedReadFollowsEarlierOps(t *testing.T) {
	runEach(t, map[string]error{"applied": nil, "failed": raftstore.ErrUnknown}, func(t *testing.T, failure error) {
		n := startLeader(t)
		c := n.newStreamClient(1)
		unblock := n.engine.block()
		n.log.Tick()
		synctest.Wait()
		store := c.send(storeOp("a", nil))
		c.sendFrame(opsFrame(unloggedLoad()))
		synctest.Wait()
		unblock = n.engine.blockAfter(unblock)
		synctest.Wait()
		n.engine.failNext(failure)
		unblock()
		if failure != nil {
			if o, err := c.receive(); err == nil {
				t.Errorf("the stream returned %v", o)
			}
			return
		}
		c.wantOutcome(store, coordv1.Code_CODE_DONE)
		if o := c.wantOutcome(readSeq, coordv1.Code_CODE_DONE); string(o.GetData()) != "a" {
			t.Errorf("the read returned %v", o)
		}
	})
}

func TestReadsRestartTheIdleTimer(t *testing.T) {
	runEach(t, map[string]func(*streamClient, *unaryClient, string){
		"stream": func(c *streamClient, _ *unaryClient, want string) { c.wantUnloggedLoad(want) },
		"unary":  func(_ *streamClient, p *unaryClient, want string) { p.wantLoad("k", want) },
	}, func(t *testing.T, load func(*streamClient, *unaryClient, string)) {
		const timeout = core.MinIdleTimeout
		n := startLeader(t)
		c, err := tryStreamClient(t, n.sessions, 1, 10*timeout)
		if err != nil {
			t.Fatal(err)
		}
		p := n.newUnaryClient()
		c.wantOutcome(c.send(storeOp("a", durationpb.New(timeout))), coordv1.Code_CODE_DONE)
		for range 4 {
			time.Sleep(timeout * 2 / 3)
			load(c, p, "a")
		}
		time.Sleep(timeout)
		load(c, p, "")
	})
}
