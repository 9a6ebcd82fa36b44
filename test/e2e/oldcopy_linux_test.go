package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// The data of a node are replaced by an old copy, as from a backup of its disk. The copy itself is
// not damaged, but the other nodes have seen that this node had more of the log. The node refuses
// to start, the others go on, and the command that the node names repairs it.
func TestOldCopy(t *testing.T) {
	needRaft(t)
	t.Parallel()
	ctx := testContext(t)
	n := startFaultyNode(ctx, t, nil)
	st, err := n.AwaitStatus(ctx)
	testenv.Must(t, err)
	saved := n.copyData(ctx, t)
	n.write(ctx, t, 5)
	n.waitUntilSeen(ctx, t, n.others...)
	testenv.Must(t, n.Kill())
	n.restoreData(ctx, t, saved)
	for range 2 { // a second start changes nothing
		n.expectFailedStart(ctx, t, n.oldCopyTexts(st.GetNodeId())...)
	}
	n.repair(ctx, t, st.GetNodeId())
}

// An entry is on two of three nodes. One of them comes back with an old copy that lacks the entry,
// and the other one is down. The old copy and the third node are a majority without the entry, but
// must not elect a leader: the third node has seen that the old copy once had more.
// TestOldCopyLosesEntries in raftstore/hraft shows the loss without this protection.
func TestOldCopyDoesNotVote(t *testing.T) {
	needRaft(t)
	t.Parallel()
	ctx := testContext(t)
	n := startFaultyNode(ctx, t, nil)
	leader, err := n.cluster.Leader(ctx)
	testenv.Must(t, err)
	if leader == n.Node { // let another node lead
		testenv.Must(t, n.Kill())
		leader, err = n.cluster.Leader(ctx)
		testenv.Must(t, err)
		testenv.Must(t, n.Start(), n.AwaitReady(ctx))
	}
	third := n.others[0]
	if leader == third {
		third = n.others[1]
	}
	st, err := n.AwaitStatus(ctx)
	testenv.Must(t, err)
	saved := n.copyData(ctx, t)
	n.write(ctx, t, 3)
	n.waitUntilSeen(ctx, t, third)
	testenv.Must(t, third.Kill())
	n.write(ctx, t, 3) // acknowledged by the leader and the faulty node
	testenv.Must(t, leader.Kill(), n.Kill())
	n.restoreData(ctx, t, saved)
	testenv.Must(t, n.Start(), n.AwaitServing(ctx)) // no other node runs that could warn it
	testenv.Must(t, third.Start())
	n.expectExit(ctx, t, n.oldCopyTexts(st.GetNodeId())...)
	testenv.Must(t, leader.Start())
	n.write(ctx, t, 1)
	n.checkLedger(ctx, t)
	n.repair(ctx, t, st.GetNodeId())
}

// copyData copies the data of the node while it does not run, and starts it again.
func (n *faultyNode) copyData(ctx context.Context, t *testing.T) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "copy")
	testenv.Must(t, n.Kill(), exec.CommandContext(ctx, "cp", "-a", n.Data, dir).Run(), n.Start(), n.AwaitReady(ctx))
	return dir
}

// restoreData replaces the data of the node, which must not run, by the copy.
func (n *faultyNode) restoreData(ctx context.Context, t *testing.T, dir string) {
	t.Helper()
	testenv.Must(t, os.RemoveAll(n.Data), exec.CommandContext(ctx, "cp", "-a", dir, n.Data).Run())
}

// waitUntilSeen waits until the others have noted that this node has all entries that it has now.
func (n *faultyNode) waitUntilSeen(ctx context.Context, t *testing.T, others ...*daemons.Node) {
	t.Helper()
	st, err := n.AwaitStatus(ctx)
	testenv.Must(t, err)
	testenv.Eventually(t, func() error {
		for _, other := range others {
			var record struct {
				Seen map[string]uint64 `json:"floors"` // the last entry of each node
			}
			b, err := os.ReadFile(filepath.Join(other.Data, "node.json"))
			if err := errors.Join(err, json.Unmarshal(b, &record)); err != nil {
				return err
			}
			if seen := record.Seen[st.GetNodeId()]; seen < st.GetAppliedIndex() {
				return fmt.Errorf("%s has seen this node with entry %d, not with %d", other.Name, seen, st.GetAppliedIndex())
			}
		}
		return nil
	})
}

// oldCopyTexts returns what the node says if its data are an old copy. id is the node's former id.
func (n *faultyNode) oldCopyTexts(id string) []string {
	return []string{n.Data + " is an old copy", "its log ends at entry", "recorded that this node had applied entry", "member replace " + id + " " + n.Peer}
}

// repair follows the advice of a node whose data are an old copy.
func (n *faultyNode) repair(ctx context.Context, t *testing.T, id string) {
	t.Helper()
	testenv.Must(t, os.RemoveAll(n.Data), n.Start(), n.AwaitServing(ctx))
	replaceMember(ctx, t, n.cluster, id, n.Node)
	n.waitUntilVoter(ctx, t)
	testenv.Must(t, n.Terminate())
	n.checkRecovery(ctx, t)
}
