package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"coordd.dev/internal/platform/durable"
	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/raftstore"
)

// A reset gives a data directory a new node id. The old id is never used again, so the new node cannot violate
// the old node's votes or acknowledgements. A reset has two steps:
//
//  1. ResetDamaged or ResetUnused writes the new node's record. The running process still has the old identity,
//     and must exit or reopen the directory.
//  2. The next time the directory is opened, moveAside renames the engine's old directory.

var errReset = errors.New("the data directory already belongs to a new node, because this node's data was set aside")

// HasPeers reports whether the node knows that its cluster has other nodes. A node in PhaseAdopted got its cluster id
// from another node, so other nodes exist even if it has not stored a member list yet.
func (id *Identity) HasPeers() bool {
	r := id.current()
	return r.Phase == PhaseAdopted || id.hasOther(r.Members)
}

// OthersHaveQuorum reports whether a majority of the voters, not counting this node, are ready and follow the same
// leader. That leader has every acknowledged entry, so the cluster does not need this node's data.
func (m *Mux) OthersHaveQuorum(ctx context.Context) bool {
	found, current := m.findQuorum(ctx, m.knownAddresses())
	if !found && len(current) > 0 { // members may have moved or joined since this node last heard of them
		found, _ = m.findQuorum(ctx, current)
	}
	return found
}

// findQuorum asks the given nodes once. It also returns the members according to a node that is ready, if there is one.
func (m *Mux) findQuorum(ctx context.Context, nodes []raftstore.Member) (found bool, members []raftstore.Member) {
	ctx, cancel := m.withTimeout(ctx, roundTimeout)
	defer cancel()
	ready := make(map[string]NodeInfo)
	m.askAll(ctx, nodes, func(info NodeInfo) {
		if info.NotReady == "" && info.NodeID != m.cfg.Identity.NodeID() {
			ready[info.NodeID], members = info, info.Members
		}
		if found = found || isQuorum(ready, info.LeaderID); found {
			cancel()
		}
	})
	return found, members
}

// isQuorum reports whether nodes includes the leader and a majority of its voters, all of which follow it.
func isQuorum(nodes map[string]NodeInfo, leader string) bool {
	voters, following := 0, 0
	for _, member := range nodes[leader].Members {
		if !member.Voter {
			continue
		}
		voters++
		if nodes[member.ID].LeaderID == leader {
			following++
		}
	}
	return following > voters/2
}

// ResetDamaged resets a node whose raft data cannot be trusted. The new node keeps the cluster id, fetches the
// data from the other members, and replaces the old node in the configuration. ResetDamaged returns the new
// node's id and the path that the old data will be moved to.
//
// A reset cannot be undone, so call ResetDamaged only after [Mux.OthersHaveQuorum] has returned true.
func (id *Identity) ResetDamaged() (newID, asidePath string, err error) {
	id.writing.Lock()
	defer id.writing.Unlock()
	if id.reset {
		return "", "", fmt.Errorf("reset node: %w", errReset)
	}
	replaces := cmp.Or(id.record.Replaces, id.nodeID) // Replaces is set if this node never became a member itself
	next := record{
		Version: recordVersion, NodeID: randomID(8), ClusterID: id.record.ClusterID, Phase: PhaseAdopted,
		Members: id.record.Members, LastSeen: id.record.LastSeen, Replaces: replaces, Aside: raftDir + ".damaged-" + id.nodeID,
	}
	if err := writeRecord(id.dir, next); err != nil {
		return "", "", fmt.Errorf("reset node: %w", err)
	}
	failpoint.Here(failpoint.DataGivenUp)
	id.reset = true
	return next.NodeID, filepath.Join(id.dir, next.Aside), nil
}

// ResetUnused resets a node whose single-node cluster was never used. The new node has no cluster. engineDir is
// RaftDir or EtcdDir. ResetUnused returns the name that engineDir will be renamed to.
func (id *Identity) ResetUnused(engineDir string) (asideName string, err error) {
	id.writing.Lock()
	defer id.writing.Unlock()
	if id.reset {
		return "", fmt.Errorf("reset node: %w", errReset)
	}
	next := record{Version: recordVersion, NodeID: randomID(8), Phase: PhaseFresh, Aside: filepath.Base(engineDir) + ".unused-" + id.nodeID}
	if err := writeRecord(id.dir, next); err != nil {
		return "", fmt.Errorf("reset node: %w", err)
	}
	id.reset = true
	return next.Aside, nil
}

// Replaces returns the id of the member that this node replaces after a reset. It returns "" if the node was
// not reset or has already become a member.
func (id *Identity) Replaces() string {
	return id.current().Replaces
}

// moveAside completes a reset. It is safe to crash at any point, because record.Aside is cleared only after the
// rename is durable.
func moveAside(dir string, r record) (record, error) {
	if r.Aside == "" {
		return r, nil
	}
	name, _, _ := strings.Cut(r.Aside, ".")
	from, to := filepath.Join(dir, name), filepath.Join(dir, r.Aside)
	_, err := os.Lstat(to)
	if errors.Is(err, fs.ErrNotExist) {
		err = os.Rename(from, to)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = durable.SyncDir(dir)
	}
	if err != nil {
		return r, fmt.Errorf("set old data aside: %w", err)
	}
	failpoint.Here(failpoint.DataSetAside)
	r.Aside = ""
	return r, writeRecord(dir, r)
}
