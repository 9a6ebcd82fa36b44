package server_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

// All services except the cluster service are healthy only if the node is ready.
func TestHealthFollowsReadiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, nil)
		services := append(protocolServices(t), "")
		wantHealth := func(want healthv1.HealthCheckResponse_ServingStatus) {
			t.Helper()
			synctest.Wait()
			for _, service := range services {
				want := want
				if service == "coord.v1.ClusterService" {
					want = healthv1.HealthCheckResponse_SERVING
				}
				got, err := healthv1.NewHealthClient(n.conn).Check(t.Context(), &healthv1.HealthCheckRequest{Service: service})
				if err != nil || got.GetStatus() != want {
					t.Errorf("the health of service %q is %v, %v, want %v", service, got, err, want)
				}
			}
		}
		wantHealth(healthv1.HealthCheckResponse_NOT_SERVING)
		n.engine.lead()
		wantHealth(healthv1.HealthCheckResponse_SERVING)
		n.engine.setState(func(s *raftstore.State) { s.CaughtUp = false })
		wantHealth(healthv1.HealthCheckResponse_NOT_SERVING)
	})
}

// protocolServices returns the names of all services of the API, so that a new service needs a health
// status too.
func protocolServices(t *testing.T) (names []string) {
	t.Helper()
	protoregistry.GlobalFiles.RangeFilesByPackage("coord.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			names = append(names, string(f.Services().Get(i).FullName()))
		}
		return true
	})
	if len(names) < 2 {
		t.Fatalf("the API has only the services %q", names)
	}
	return names
}

// A client whose leader is gone learns the addresses of all members, whichever call fails first. It
// closes its connection then, and the members that it knew may have been replaced.
func TestEndOfLeaderNamesMembers(t *testing.T) {
	type scene struct {
		t     *testing.T
		n     *node
		a     *streamClient
		watch grpc.ServerStreamingClient[coordv1.WatchResponse]
	}
	loseLeadership := func(s scene) { s.n.engine.follow("") }
	stop := func(s scene) {
		if err := s.n.server.Stop(s.t.Context()); err != nil {
			s.t.Error(err)
		}
	}
	failCommand := func(s scene) { s.n.engine.failNext(raftstore.ErrNotLeader) }
	streamError := func(s scene) error {
		s.a.send(lockOp("x"))
		for {
			if _, err := s.a.receive(); err != nil {
				return err
			}
		}
	}
	watchError := func(s scene) (err error) {
		for err == nil {
			_, err = s.watch.Recv()
		}
		return err
	}
	renewError := func(s scene) error {
		_, err := s.n.sessions.Renew(s.t.Context(), &coordv1.RenewRequest{Leases: []*coordv1.Lease{s.a.lease()}})
		return err
	}
	type testCase struct {
		end      func(scene)
		firstErr func(scene) error
	}
	runEach(t, map[string]testCase{
		"stream, leadership lost": {loseLeadership, streamError},
		"stream, node stops":      {stop, streamError},
		"stream, command fails":   {failCommand, streamError},
		"renewal fails":           {failCommand, renewError},
		"watch, leadership lost":  {loseLeadership, watchError},
		"watch, node stops":       {stop, watchError},
	}, func(t *testing.T, test testCase) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		watch, err := n.inspect.Watch(t.Context(), &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		s := scene{t, n, a, watch}
		test.end(s)
		err = test.firstErr(s)
		if info, _ := errorDetail[*errdetails.ErrorInfo](err); info.GetMetadata()["nodes"] != "addr-n1" {
			t.Errorf("the error does not name the member addr-n1: %v, %v", err, info)
		}
	})
}

// The end of a stream names the new leader if the node knows one.
func TestStreamEndNamesNewLeader(t *testing.T) {
	for _, leader := range []string{"", "n2"} {
		synctest.Test(t, func(t *testing.T) {
			n := startLeader(t)
			n.engine.follow("n2")
			synctest.Wait() // the node looks up the address of n2
			n.engine.lead()
			synctest.Wait()
			a := n.newStreamClient(1)
			a.mustLock("x")
			n.engine.follow(leader)
			synctest.Wait()
			want := ""
			if leader != "" {
				want = "addr-" + leader
			}
			if got := a.wantStreamEnd(coordv1.Reason_REASON_NO_LEADER).GetMetadata()["leader"]; got != want {
				t.Errorf("the new leader is %q, but the stream ended with the address %q", leader, got)
			}
		})
	}
}

// If a snapshot replaces the state, streams end, because the outcomes in between are missing. The
// client attaches again and gets them.
func TestRestoreCutsStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		held := a.mustLock("x").GetSeq()
		before := n.replica.State()
		var snapshot bytes.Buffer
		if err := n.replica.Snapshot().Persist(&snapshot); err != nil {
			t.Fatal(err)
		}
		if err := n.replica.Restore(bytes.NewReader(snapshot.Bytes()[:snapshot.Len()-1])); err == nil {
			t.Error("Restore accepted a snapshot without its last byte")
		}
		if err := n.replica.Restore(&snapshot); err != nil {
			t.Fatal(err)
		}
		if after := n.replica.State(); after != before {
			t.Errorf("the restored state is %+v, want %+v", after, before)
		}
		a.wantStreamEnd(coordv1.Reason_REASON_NO_LEADER)
		a.reattach(held)
		a.wantOutcome(held, coordv1.Code_CODE_GRANTED)
	})
}

// The leader proposes an entry when a lease ends, so that the next waiter gets the lock in time.
func TestLeaseEndsWithoutOtherEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		begin := time.Now()
		a := n.newStreamClient(1)
		a.mustLock("x")
		time.Sleep(time.Second)
		n.newStreamClient(2).mustLock("x")
		if d := time.Since(begin); d != testTTL {
			t.Errorf("the waiter got the lock after %v, want the TTL of the holder, %v", d, testTTL)
		}
		a.wantStreamEnd(coordv1.Reason_REASON_SESSION_OVER)
	})
}

// The log of a new cluster gets the wall time at once. Otherwise the first holds of a node that stops
// within seconds would be dated to its next start.
func TestNewClusterHasWallTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderWith(t, withoutPeers)
		for _, entry := range n.loggedEntries() {
			for _, data := range entry.Commands {
				command, err := machine.DecodeCommand(data)
				if err != nil {
					t.Fatal(err)
				}
				if _, ok := command.(*machine.WallTime); ok {
					return
				}
			}
		}
		t.Errorf("none of the %d entries has the wall time", len(n.loggedEntries()))
	})
}

// withoutPeers configures a cluster whose members can change, but of which no other node answers.
func withoutPeers(c *server.Config, _ *raftstore.Config) {
	c.Ask = func(context.Context, string) (membership.Peer, error) {
		return membership.Peer{}, errors.New("connection refused")
	}
	c.Heard = func(string) string { return "" }
}

// What the leader writes by itself during a day does not make a cluster count as used.
func TestUnusedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, withoutPeers)
		isUsed := func() bool {
			return slices.ContainsFunc(n.loggedEntries(), func(e raftstore.Entry) bool { return !replica.Unused(e) })
		}
		n.engine.lead()
		time.Sleep(24 * time.Hour)
		if len(n.loggedEntries()) == 0 {
			t.Error("the log is empty")
		}
		if isUsed() {
			t.Error("the cluster counts as used before any client came")
		}
		n.newStreamClient(1)
		if !isUsed() {
			t.Error("the cluster counts as unused after a client opened a session")
		}
	})
}

func TestNoServiceBeforeClusterIsFounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, nil)
		begin := time.Now()
		found := n.leadBeforeFounding()
		opened := make(chan *streamClient)
		go func() { opened <- n.newStreamClient(1) }() // waits for the leader
		time.Sleep(leaderWait / 2)
		if l, _ := n.log.Leadership(); !l.Leading {
			t.Fatal("the node does not lead")
		}
		if err := n.server.Ready(); err == nil {
			t.Error("the node is ready before its cluster is founded")
		}
		found()
		a := <-opened
		if d := time.Since(begin); d != leaderWait/2 {
			t.Errorf("the session opened after %v, want %v", d, leaderWait/2)
		}
		token := a.mustLock("x").GetToken()
		if floor := uint64(begin.UnixMilli()) << 20; token <= floor {
			t.Errorf("the first token is %d, want more than %d", token, floor)
		}
	})
}

// leadBeforeFounding makes the node lead, and blocks the entry that founds the cluster until found is
// called.
func (n *node) leadBeforeFounding() (found func()) {
	unblockBarrier := n.engine.block()
	n.engine.lead()
	synctest.Wait()
	found = n.engine.blockAfter(unblockBarrier)
	synctest.Wait()
	return found
}

func TestFoundingIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, nil)
		found := n.leadBeforeFounding()
		n.engine.failNext(raftstore.ErrUnknown)
		found()
		time.Sleep(time.Second)
		if err := n.server.Ready(); err != nil {
			t.Error(err)
		}
	})
}

// A node stops if its log belongs to another cluster than its configuration.
func TestLogOfAnotherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		other := startNode(t, func(c *server.Config, _ *raftstore.Config) { c.ClusterID = "c2" })
		for i, entry := range n.loggedEntries() {
			if _, err := other.replica.Apply(uint64(i)+1, entry); err != nil {
				t.Fatal(err)
			}
		}
		err := <-other.served
		other.served <- nil // for stop
		if err == nil || !strings.Contains(err.Error(), "cluster c1") {
			t.Errorf("Serve returned %v", err)
		}
		if other.server.Ready() == nil {
			t.Error("the node is ready with the log of another cluster")
		}
	})
}

// A divergingReplica applies an entry that no other node has after diverge was set.
type divergingReplica struct {
	*replica.Replica
	diverge *atomic.Bool
}

func (r divergingReplica) Apply(index uint64, e raftstore.Entry) ([]any, error) {
	results, err := r.Replica.Apply(index, e)
	if len(e.Commands) > 0 && err == nil && r.diverge.CompareAndSwap(true, false) {
		_, err = r.Replica.Apply(index, raftstore.Entry{Increment: time.Nanosecond})
	}
	return results, err
}

// A node whose state differs from that of the majority stops, and the others continue (rule H3).
func TestDivergedNodeStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var diverge []*atomic.Bool
		c := newManagedCluster(t, func(r *replica.Replica) raftstore.Machine {
			diverge = append(diverge, new(atomic.Bool))
			return divergingReplica{r, diverge[len(diverge)-1]}
		})
		c.start()
		leader := c.leader()
		time.Sleep(time.Minute) // the nodes compare their hashes, which are equal
		for _, n := range c.nodes {
			if err := n.server.Ready(); err != nil {
				t.Fatalf("%s is not ready: %v", n.id, err)
			}
		}
		bad := (leader + 1) % 3
		diverge[bad].Store(true)
		c.wantServing(leader)
		time.Sleep(time.Minute)
		if err := c.nodes[bad].server.Ready(); !errors.Is(err, server.ErrDiverged) {
			t.Fatalf("Ready of the node that differs returned %v", err)
		}
		for range 2 {
			if err := <-c.nodes[bad].served; !errors.Is(err, server.ErrDiverged) {
				t.Errorf("Serve of the node that differs returned %v", err)
			}
			c.nodes[bad].served <- nil // for stop
		}
		c.nodes[bad].crashed = true
		c.wantServing(leader)
	})
}

// With etcd, a diverged node keeps its id and replays the log, which contains the verdict that stopped it.
func TestVerdictOnAnEarlierStateIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		n := c.nodes[c.leader()]
		report := &machine.HashReport{Index: 1, Hashes: []machine.NodeHash{{Node: n.id, Hash: 1}, {Node: "x", Hash: 2}, {Node: "y", Hash: 2}}}
		if _, _, err := n.log.Propose(t.Context(), machine.AppendCommand(nil, report)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if err := n.server.Ready(); err != nil {
			t.Error(err)
		}
	})
}
