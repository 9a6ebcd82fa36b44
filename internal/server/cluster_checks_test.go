package server_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/testenv"
)

// stopStoring cuts a node off from the log. It still responds to queries, like a node whose disk has failed.
func (c *managedCluster) stopStoring(id string) {
	others := []string{"client"}
	for _, n := range c.nodes {
		if n.id != id {
			others = append(others, n.id)
		}
	}
	c.network.Partition(others, []string{id})
}

// changePeer modifies the response of a node.
func (c *managedCluster) changePeer(id string, change func(*membership.Peer)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[id+":7601"]
	change(&p)
	c.peers[id+":7601"] = p
}

func (c *managedCluster) remove(via int, id string) error {
	_, err := c.clusterService(via).RemoveMember(c.t.Context(), &coordv1.RemoveMemberRequest{NodeId: id})
	return err
}

func (c *managedCluster) add(via int, id string) error {
	_, err := c.clusterService(via).AddMember(c.t.Context(), &coordv1.AddMemberRequest{PeerAddress: id + ":7601"})
	return err
}

// followers returns the ids of the two followers of a three-node cluster.
func (c *managedCluster) followers(leader int) (first, second string) {
	return c.nodes[(leader+1)%3].id, c.nodes[(leader+2)%3].id
}

func wantUnfit(t *testing.T, err error, text string) {
	t.Helper()
	wantReason(t, err, coordv1.Reason_REASON_UNFIT)
	if !strings.Contains(status.Convert(err).Message(), text) {
		t.Errorf("the error is %v, want %q", err, text)
	}
}

// The failed voter is up to date and reports no problem, because the cluster has been idle.
func TestVoterThatStoresNothingIsFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		time.Sleep(time.Minute)
		failed, healthy := c.followers(leader)
		c.stopStoring(failed)
		wantUnfit(t, c.remove(leader, healthy), failed+" is not storing new log entries")
		_, err := c.clusterService(leader).TransferLeader(t.Context(), &coordv1.TransferLeaderRequest{NodeId: failed})
		wantUnfit(t, err, "not storing new log entries")
		testenv.Must(t, c.remove(leader, failed))
		c.wantServing(leader)
	})
}

// No node is ready during a restore, but all of them store entries.
func TestVoterThatIsNotReadyCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		unready, other := c.followers(leader)
		c.changePeer(unready, func(p *membership.Peer) { p.NotReady = "waits for a backup" })
		testenv.Must(t, c.remove(leader, other))
	})
}

// A leader's member list includes changes that might never be committed. A retry must not take them for done.
func TestMissingMemberNeedsCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		time.Sleep(time.Minute)
		first, second := c.followers(leader)
		c.network.Partition([]string{c.nodes[leader].id, "client"}, []string{first, second})
		wantReason(t, c.remove(leader, "n4"), coordv1.Reason_REASON_UNKNOWN_OUTCOME)
	})
}

// Of five voters, one has failed. The cluster can spare any two of the healthy ones, but not three.
func TestConcurrentRemovalsKeepQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		failed, healthy := c.followers(leader)
		for _, id := range []string{"n4", "n5"} {
			c.startNonMember(id, id+":7601")
			testenv.Must(t, c.add(leader, id))
		}
		c.waitForMembers("n1 n2 n3 n4 n5")
		c.stopStoring(failed)
		service := c.clusterService(leader)
		for _, id := range []string{healthy, "n4", "n5"} {
			go func() { _, _ = service.RemoveMember(t.Context(), &coordv1.RemoveMemberRequest{NodeId: id}) }()
		}
		time.Sleep(time.Minute)
		c.wantServing(leader)
	})
}

// A node has caught up, but fails before the leader's next check.
func TestNodeThatStoresNothingIsNotPromoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		time.Sleep(time.Minute)
		c.startNonMember("n4", "n4:7601")
		c.mu.Lock()
		delete(c.replicas, "n4") // n4 now reports only the progress that the test sets
		c.mu.Unlock()
		c.changePeer("n4", func(p *membership.Peer) { p.Version = machine.Version })
		testenv.Must(t, c.add(leader, "n4"))
		time.Sleep(time.Minute)
		applied := c.nodes[leader].replica.Index()
		c.changePeer("n4", func(p *membership.Peer) { p.Applied = applied })
		time.Sleep(time.Minute)
		c.waitForMembers("n1 n2 n3 n4?")
	})
}

func TestAddWhileNodeBootstrapsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		alone, other := c.followers(leader)
		setAlone := func(id string, alone bool) { c.changePeer(id, func(p *membership.Peer) { p.BootstrapsAlone = alone }) }
		c.startNonMember("n4", "n4:7601")
		setAlone("n4", true)
		wantUnfit(t, c.add(leader, "n4"), "the new node would bootstrap")
		setAlone("n4", false)
		setAlone(alone, true)
		wantUnfit(t, c.add(leader, "n4"), alone+" would bootstrap a second cluster")
		wantUnfit(t, c.add(leader, "n4"), "--join n1:7601,n2:7601,n3:7601 ")
		testenv.Must(t, c.add(leader, other)) // it is already a member

		c.changePeer("n4", func(p *membership.Peer) { p.Replaces = "damaged" })
		testenv.Must(t, c.add(leader, "n4"))
		c.waitForMembers("n1 n2 n3 n4")
	})
}

// With one of three voters down, restarting another to give it --join would stop the cluster.
func TestRepairWhileMemberBootstrapsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		alone, failed := c.followers(leader)
		c.changePeer(alone, func(p *membership.Peer) { p.BootstrapsAlone = true })
		c.stopStoring(failed)
		c.startNonMember("n4", "n4:7601")
		c.changePeer("n4", func(p *membership.Peer) { p.BootstrapsAlone = true })
		wantUnfit(t, c.add(leader, "n4"), ": the new node would bootstrap")
		c.changePeer("n4", func(p *membership.Peer) { p.BootstrapsAlone = false })
		testenv.Must(t, c.add(leader, "n4"))
		testenv.Must(t, c.remove(leader, failed))
		c.wantServing(leader)
	})
}
