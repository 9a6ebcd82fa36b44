package server_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/testing/protocmp"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

func TestStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, nil)
		before, err := n.cluster.Status(t.Context(), &coordv1.StatusRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if before.GetReady() || before.GetNotReadyReason() == "" {
			t.Errorf("without a leader the status is %v, want not ready", before)
		}
		n.engine.lead()
		synctest.Wait()
		a, b := n.newStreamClient(1), n.newStreamClient(2)
		a.mustLock("x")
		b.send(lockOp("x"))
		synctest.Wait()
		got, err := n.cluster.Status(t.Context(), &coordv1.StatusRequest{})
		if err != nil {
			t.Fatal(err)
		}
		want := &coordv1.StatusResponse{
			AccessControl: "no credentials file",
			OpenCalls:     new(int64(2)),
			ClusterId:     "c1", NodeId: "n1", NodeName: "one", ProcessId: "p1", Version: "test", Engine: "fake",
			Term: 1, LeaderId: "n1", LeaderAddress: "addr-n1", Leading: true, Ready: true, LatestMachineVersion: machine.Version, MachineVersion: machine.Version,
			AppliedIndex: n.replica.Index(), Clock: got.GetClock(), StateHash: n.replica.Hash().Hash,
			Members: []*coordv1.Member{{Id: "n1", Name: "one", PeerAddress: "peer1", ClientAddress: "addr-n1", Voter: true, Leader: true}},
			Log:     &coordv1.Log{FirstIndex: 1, LastIndex: n.replica.Index()},
			Counts:  &coordv1.Counts{Sessions: 2, Holds: 1, Waiters: 1},
		}
		if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
			t.Error(diff)
		}
	})
}

// A follower adds a node. It gets a vote when it has caught up, can become the leader, and can be
// removed while it leads.
func TestAddAndRemoveMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		c.startNonMember("n4", "n4:7601")
		added, err := c.clusterService((leader+1)%3).AddMember(t.Context(), &coordv1.AddMemberRequest{PeerAddress: "n4:7601", NodeId: "n4"})
		if err != nil || added.GetMember().GetId() != "n4" || added.GetMember().GetVoter() {
			t.Fatalf("AddMember returned %v, %v, want n4 without a vote", added, err)
		}
		c.waitForMembers("n1 n2 n3 n4")
		again, err := c.clusterService(leader).AddMember(t.Context(), &coordv1.AddMemberRequest{PeerAddress: "n4:7601"})
		if err != nil || !again.GetMember().GetVoter() {
			t.Errorf("the second AddMember returned %v, %v, want n4 with a vote", again, err)
		}
		moved, err := c.clusterService(leader).TransferLeader(t.Context(), &coordv1.TransferLeaderRequest{NodeId: "n4"})
		if err != nil || moved.GetLeaderId() != "n4" || c.leader() != 3 {
			t.Fatalf("TransferLeader returned %v, %v, and node %d leads, want 3", moved, err, c.leader())
		}
		if _, err := c.clusterService(3).RemoveMember(t.Context(), &coordv1.RemoveMemberRequest{NodeId: "n4"}); err != nil {
			t.Fatalf("remove the leader: %v", err)
		}
		c.crash(3)
		c.waitForMembers("n1 n2 n3")
		c.wantServing(0)
	})
}

// A new member gets no vote before it has caught up with the log.
func TestNewMemberBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		c.startNonMember("n4", "n4:7601")
		c.network.Partition([]string{"n1", "n2", "n3", "client"}, []string{"n4"})
		if _, err := c.clusterService(leader).AddMember(t.Context(), &coordv1.AddMemberRequest{PeerAddress: "n4:7601"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if got := c.nodes[leader].engine.Members(); got[3].Voter {
			t.Error("n4 has a vote, but no entries")
		}
		c.network.Heal()
		time.Sleep(time.Minute)
		c.waitForMembers("n1 n2 n3 n4")
	})
}

func TestMemberChangesRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		service := c.clusterService(leader)
		lost := c.nodes[(leader+1)%3].id
		c.setPeer(membership.Peer{NodeID: "new", Address: "new:1"})
		c.setPeer(membership.Peer{NodeID: "foreign", Address: "foreign:1", ClusterID: "c2"})
		c.setPeer(membership.Peer{NodeID: "removed", Address: "removed:1", ClusterID: "c1", Member: true})
		c.setPeer(membership.Peer{NodeID: "wiped", Address: lost + ":7601", ClusterID: "c1"})
		c.setPeer(membership.Peer{NodeID: "etcd", Address: "etcd:1", ClusterID: "c1", Engine: "etcd"})
		c.setPeer(membership.Peer{NodeID: "old", Address: "old:1", ClusterID: "c1", Progress: replica.Progress{Version: 1}})
		time.Sleep(time.Minute)
		for address, want := range map[string]string{
			"nobody:1":     "no node responds at this address",
			"new:1":        "does not belong to a cluster yet",
			"foreign:1":    "belongs to cluster c2",
			"removed:1":    "was removed from this cluster",
			"etcd:1":       "the node uses the etcd engine",
			"old:1":        "the node is too old",
			lost + ":7601": "coordctl member replace " + lost + " " + lost + ":7601",
		} {
			_, err := service.AddMember(t.Context(), &coordv1.AddMemberRequest{PeerAddress: address})
			wantReason(t, err, coordv1.Reason_REASON_UNFIT)
			if !strings.Contains(status.Convert(err).Message(), want) {
				t.Errorf("AddMember of %s returned %v, want %q", address, err, want)
			}
		}
		own := c.nodes[leader].id
		if got, err := service.AddMember(t.Context(), &coordv1.AddMemberRequest{PeerAddress: own + ":7601"}); err != nil || got.GetMember().GetId() != own {
			t.Errorf("AddMember of the leader, which is a member, returned %v, %v", got, err)
		}
		_, err := service.AddMember(t.Context(), &coordv1.AddMemberRequest{PeerAddress: own + ":7601", NodeId: "n4"})
		wantReason(t, err, coordv1.Reason_REASON_UNFIT)
		_, err = service.AddMember(t.Context(), &coordv1.AddMemberRequest{})
		wantReason(t, err, coordv1.Reason_REASON_INVALID)
		_, err = service.RemoveMember(t.Context(), &coordv1.RemoveMemberRequest{NodeId: "nobody"})
		wantReason(t, err, coordv1.Reason_REASON_NOT_FOUND)
		_, err = service.TransferLeader(t.Context(), &coordv1.TransferLeaderRequest{NodeId: "nobody"})
		wantReason(t, err, coordv1.Reason_REASON_NOT_FOUND)

		silent, other := c.nodes[(leader+1)%3].id, c.nodes[(leader+2)%3].id
		c.removePeer(silent + ":7601")
		_, err = service.RemoveMember(t.Context(), &coordv1.RemoveMemberRequest{NodeId: other})
		wantReason(t, err, coordv1.Reason_REASON_UNFIT) // only one of the two remaining members answers
		if _, err := service.RemoveMember(t.Context(), &coordv1.RemoveMemberRequest{NodeId: silent}); err != nil {
			t.Errorf("remove the member that is unreachable: %v", err)
		}
	})
}

// A transfer to a member that is down is refused, and not reported as an unknown outcome.
func TestTransferToMemberThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		down := c.crash((leader + 1) % 3)
		_, err := c.clusterService(leader).TransferLeader(t.Context(), &coordv1.TransferLeaderRequest{NodeId: down.id})
		wantReason(t, err, coordv1.Reason_REASON_UNFIT)
	})
}

// The cluster uses a version of the machine once every member knows it (rule H2).
func TestUpgradeWaitsForAllMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newManagedCluster(t, func(r *replica.Replica) raftstore.Machine { return r })
		c.setVersions(core.OldestServed)
		c.start()
		leader := c.leader()
		wantVersion := func(want uint64, situation string) {
			t.Helper()
			time.Sleep(time.Minute)
			for _, n := range c.nodes {
				if got := n.replica.State().Version; got != want {
					t.Errorf("%s: %s uses version %d, want %d", situation, n.id, got, want)
				}
			}
		}
		wantVersion(core.OldestServed, "the members run the previous release")
		c.setVersions(0)
		c.removePeer(c.nodes[(leader+1)%3].id + ":7601")
		wantVersion(core.OldestServed, "one member does not answer")
		c.setVersions(0)
		wantVersion(machine.Version, "all members know the latest version")
	})
}

// One member with ManualUpgrade holds back the cluster, whichever node leads, but not at the version of a new one.
func TestManualUpgrade(t *testing.T) {
	testenv.System(t)
	synctest.Test(t, func(t *testing.T) {
		const old = machine.Version - 1
		c := newManagedCluster(t, func(r *replica.Replica) raftstore.Machine { return r })
		c.configure = func(cfg *server.Config, log *raftstore.Config) {
			c.configureNode(cfg, log)
			cfg.ManualUpgrade = cfg.NodeID == "n1"
		}
		know := func(version uint64, ids ...string) {
			for _, id := range ids {
				c.setPeer(membership.Peer{NodeID: id, ClusterID: "c1", Address: id + ":7601", Member: true,
					ManualUpgrade: id == "n1", Progress: replica.Progress{Version: version}})
			}
		}
		finish := func() (*coordv1.FinishUpgradeResponse, error) {
			return c.clusterService(0).FinishUpgrade(t.Context(), &coordv1.FinishUpgradeRequest{})
		}
		know(old, "n1", "n2", "n3")
		c.start()
		<-c.nodes[c.leader()].replica.Servable()
		know(machine.Version, "n1", "n2", "n3")
		for _, id := range []string{"n1", "n2"} {
			if _, err := c.clusterService(0).TransferLeader(t.Context(), &coordv1.TransferLeaderRequest{NodeId: id}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(membership.Interval + time.Second)
			if got := c.nodes[c.leader()].replica.State().Version; got != old {
				t.Fatalf("under %s the cluster uses version %d, want %d", id, got, old)
			}
		}

		know(old, "n3")
		_, err := finish()
		wantReason(t, err, coordv1.Reason_REASON_UNFIT)
		c.removePeer("n3:7601")
		_, err = finish()
		wantReason(t, err, coordv1.Reason_REASON_UNFIT)
		know(machine.Version, "n3")
		for _, previous := range []uint64{old, machine.Version} {
			if got, err := finish(); got.GetPreviousMachineVersion() != previous || got.GetMachineVersion() != machine.Version {
				t.Errorf("FinishUpgrade at version %d: %v, %v", previous, got, err)
			}
		}
	})
}
