package peer

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"coordd.dev/raftstore"
)

// memberDir makes a data directory of a member with raft's data, and returns the node's id.
func memberDir(t *testing.T, others ...raftstore.Member) (dir, nodeID string) {
	t.Helper()
	dir = t.TempDir()
	id := openIdentity(t, dir)
	if err := errors.Join(id.Adopt("c1"), id.ConfirmMember(),
		id.SetMembers(append(others, raftstore.Member{ID: id.NodeID(), Address: "a:1", Voter: true}))); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(id.RaftDir(), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(id.RaftDir(), "log"), []byte("promises"), 0o600); err != nil {
		t.Fatal(err)
	}
	nodeID = id.NodeID()
	closeIdentity(t, id)
	return dir, nodeID
}

// After the reset the directory belongs to a new node, which says whom it replaces until it is a
// member itself. The old data are set aside and not touched again.
func TestResetDamaged(t *testing.T) {
	dir, old := memberDir(t, raftstore.Member{ID: "n2", Address: "b:1", Voter: true})
	id := openIdentity(t, dir)
	as, aside, err := id.ResetDamaged()
	if err != nil {
		t.Fatal(err)
	}
	if id.NodeID() != old || id.Phase() != PhaseMember {
		t.Errorf("the running process is now node %s in phase %s", id.NodeID(), id.Phase())
	}
	// Later writes of the old process must not undo the reset.
	if err := id.ConfirmMember(); err != nil {
		t.Error(err)
	}
	if err := id.SetMembers(nil); err != nil {
		t.Error(err)
	}
	if _, _, err := id.ResetDamaged(); !errors.Is(err, errReset) {
		t.Errorf("the second reset: %v", err)
	}
	closeIdentity(t, id)

	for range 2 {
		id = openIdentity(t, dir)
		if id.NodeID() != as || id.NodeID() == old || id.Replaces() != old || id.Phase() != PhaseAdopted || id.ClusterID() != "c1" {
			t.Errorf("opened as node %s, which replaces %q, in phase %s of cluster %s", id.NodeID(), id.Replaces(), id.Phase(), id.ClusterID())
		}
		if data, err := os.ReadFile(filepath.Join(aside, "log")); err != nil || string(data) != "promises" {
			t.Errorf("set aside: %q, %v", data, err)
		}
		if _, err := os.Stat(id.RaftDir()); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("raft's directory: %v", err)
		}
		closeIdentity(t, id)
	}

	// The new node's own data stay in place, even if somebody has removed the old data.
	if err := errors.Join(os.MkdirAll(filepath.Join(dir, raftDir), 0o700), os.RemoveAll(aside)); err != nil {
		t.Fatal(err)
	}
	id = openIdentity(t, dir)
	if _, err := os.Stat(id.RaftDir()); err != nil {
		t.Error(err)
	}
	if err := id.ConfirmMember(); err != nil || id.Replaces() != "" {
		t.Errorf("a member still replaces %q, %v", id.Replaces(), err)
	}
	closeIdentity(t, id)
}

// A new node that is reset before it became a member still replaces the first one.
func TestResetDamagedTwice(t *testing.T) {
	dir, old := memberDir(t, raftstore.Member{ID: "n2", Address: "b:1", Voter: true})
	seen := map[string]bool{old: true}
	for range 3 {
		id := openIdentity(t, dir)
		as, _, err := id.ResetDamaged()
		if err != nil || seen[as] {
			t.Fatalf("the new node is %s, %v", as, err)
		}
		seen[as] = true
		closeIdentity(t, id)
		id = openIdentity(t, dir)
		if id.NodeID() != as || id.Replaces() != old {
			t.Errorf("%s is to replace %s", id.NodeID(), id.Replaces())
		}
		closeIdentity(t, id)
	}
}

// A node may be killed after it has received the log and before it has stored the members. It got
// its cluster id from other nodes, so it is not the only one with the data.
func TestResetDamagedBeforeMembersAreStored(t *testing.T) {
	dir := t.TempDir()
	id := openIdentity(t, dir)
	old := id.NodeID()
	if err := id.Adopt("c1"); err != nil {
		t.Fatal(err)
	}
	as, _, err := id.ResetDamaged()
	if err != nil {
		t.Fatal(err)
	}
	closeIdentity(t, id)
	id = openIdentity(t, dir)
	if id.NodeID() != as || id.Replaces() != old || id.ClusterID() != "c1" {
		t.Errorf("opened as node %s, which replaces %q in cluster %s", id.NodeID(), id.Replaces(), id.ClusterID())
	}
	closeIdentity(t, id)
}

// If the process dies during a reset, the next one finishes it, and sets aside only the old data.
func TestResetDamagedCrash(t *testing.T) {
	dir, old := memberDir(t, raftstore.Member{ID: "n2", Address: "b:1", Voter: true})
	id := openIdentity(t, dir)
	_, aside, err := id.ResetDamaged()
	if err != nil {
		t.Fatal(err)
	}
	closeIdentity(t, id)
	before, err := os.ReadFile(filepath.Join(dir, recordFile))
	if err != nil {
		t.Fatal(err)
	}
	id = openIdentity(t, dir)
	closeIdentity(t, id)
	// The process died after it had renamed the directory, and before it had written that to the
	// record.
	if err := os.WriteFile(filepath.Join(dir, recordFile), before, 0o600); err != nil {
		t.Fatal(err)
	}
	id = openIdentity(t, dir)
	defer closeIdentity(t, id)
	if data, err := os.ReadFile(filepath.Join(aside, "log")); err != nil || string(data) != "promises" || id.Replaces() != old {
		t.Errorf("set aside: %q, %v, for %s", data, err, id.Replaces())
	}
}

func TestIsQuorum(t *testing.T) {
	members := []raftstore.Member{{ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "c", Voter: true}, {ID: "learner"}}
	following := func(leader string) NodeInfo { return NodeInfo{LeaderID: leader, Members: members} }
	for _, test := range []struct {
		name  string
		nodes map[string]NodeInfo
		want  bool
	}{
		{"the leader and a follower", map[string]NodeInfo{"a": following("a"), "b": following("a")}, true},
		{"the leader alone", map[string]NodeInfo{"a": following("a")}, false},
		{"the leader and a non-voter", map[string]NodeInfo{"a": following("a"), "learner": following("a")}, false},
		{"followers of a leader that is gone", map[string]NodeInfo{"b": following("a"), "c": following("a")}, false},
		{"two leaders", map[string]NodeInfo{"a": following("a"), "b": following("b")}, false},
	} {
		if got := isQuorum(test.nodes, "a"); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
