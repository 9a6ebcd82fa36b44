//go:build !race

package server_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/server/membership"
	"coordd.dev/raftstore"
)

// These tests change the address of a member. hashicorp/raft v1.7.3 then has a data race: it writes the
// new address next to an id that another goroutine reads without a lock. The id stays the same.

// The leader changes the address of a member only if that member itself answers at the new one.
func TestMemberMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		id := c.nodes[(c.leader()+1)%3].id
		c.removePeer(id + ":7601")
		c.mu.Lock()
		c.reportedAddresses[id] = "new:7601"
		c.mu.Unlock()
		time.Sleep(time.Minute)
		if got := c.members(); strings.Contains(got, "new") {
			t.Errorf("nobody answers at the new address, but the members are %s", got)
		}
		c.setPeer(membership.Peer{NodeID: "another", ClusterID: "c1", Address: "new:7601"})
		time.Sleep(time.Minute)
		if got := c.members(); strings.Contains(got, "new") {
			t.Errorf("another node answers at the new address, but the members are %s", got)
		}
		c.setPeer(membership.Peer{NodeID: id, ClusterID: "c1", Address: "new:7601", Member: true})
		c.waitForMembers(strings.Replace("n1 n2 n3", id, id+"@new:7601", 1))
	})
}

// Raft does not allow two members to share an address, so a swap takes an intermediate step.
func TestMembersSwapAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		engine := c.nodes[c.leader()].engine
		for _, id := range []string{"a", "b"} {
			if err := engine.SetMember(t.Context(), raftstore.Member{ID: id, Address: id + ":7601"}); err != nil {
				t.Fatal(err)
			}
		}
		for id, at := range map[string]string{"a": "b:7601", "b": "a:7601"} {
			c.setPeer(membership.Peer{NodeID: id, ClusterID: "c1", Address: at, Member: true})
			c.mu.Lock()
			c.reportedAddresses[id] = at
			c.mu.Unlock()
		}
		c.waitForMembers("n1 n2 n3 a@b:7601? b@a:7601?")
	})
}

// A node that lost its data takes the place of its former self, but only while a majority of the
// others answers.
func TestMemberIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		engine := c.nodes[leader].engine
		lost, third := c.nodes[(leader+1)%3].id, c.nodes[(leader+2)%3].id
		c.crash((leader + 1) % 3)
		c.removePeer(third + ":7601")
		c.startNonMember("new", lost+":7601")
		c.setPeer(membership.Peer{NodeID: "new", ClusterID: "c1", Address: lost + ":7601", Replaces: lost})
		time.Sleep(time.Minute)
		if got := fmt.Sprint(engine.Members()); strings.Contains(got, "new") {
			t.Errorf("only one of two other members answers, but the members are %s", got)
		}
		c.setPeer(membership.Peer{NodeID: third, ClusterID: "c1", Address: third + ":7601", Member: true})
		time.Sleep(time.Minute)
		if got := fmt.Sprint(engine.Members()); !strings.Contains(got, "new") || strings.Contains(got, "{"+lost+" ") {
			t.Errorf("the members are %s, want new instead of %s", got, lost)
		}
	})
}

// If a leader ends between the steps of a replacement, the next leader continues.
func TestMemberReplacedHalfway(t *testing.T) {
	for _, isMember := range []bool{false, true} { // the new node, when the first leader ends
		synctest.Test(t, func(t *testing.T) {
			c := startManagedCluster(t)
			leader := c.leader()
			lost := c.nodes[(leader+1)%3].id
			c.crash((leader + 1) % 3)
			c.removePeer(lost + ":7601")
			c.startNonMember("new", lost+":7601")
			c.removePeer(lost + ":7601")
			engine := c.nodes[leader].engine
			if err := engine.SetMember(t.Context(), raftstore.Member{ID: lost, Address: lost + ":7601#replaced", Voter: true}); err != nil {
				t.Fatal(err)
			}
			peer := membership.Peer{NodeID: "new", ClusterID: "c1", Address: lost + ":7601", Replaces: lost}
			if isMember {
				if err := engine.SetMember(t.Context(), raftstore.Member{ID: "new", Address: lost + ":7601"}); err != nil {
					t.Fatal(err)
				}
				peer.Replaces, peer.Member = "", true // a member does not remember whom it replaced
			}
			c.setPeer(peer)
			time.Sleep(time.Minute)
			if got := fmt.Sprint(engine.Members()); strings.Contains(got, "replaced") || !strings.Contains(got, "{new "+lost+":7601 ") {
				t.Errorf("the new node is a member: %t, and the members are %s", isMember, got)
			}
		})
	}
}

// A node that gives up its data again before it has a vote still names the member that it has replaced.
func TestMemberWithoutAVoteIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		engine := c.nodes[c.leader()].engine
		if err := engine.SetMember(t.Context(), raftstore.Member{ID: "second", Address: "n4:7601"}); err != nil {
			t.Fatal(err)
		}
		c.startNonMember("third", "n4:7601")
		c.setPeer(membership.Peer{NodeID: "third", ClusterID: "c1", Address: "n4:7601", Replaces: "first"})
		time.Sleep(time.Minute)
		if got := fmt.Sprint(engine.Members()); !strings.Contains(got, "{third n4:7601 ") || strings.Contains(got, "second") {
			t.Errorf("the members are %s, want third instead of second", got)
		}
	})
}
