package peer

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"coordd.dev/internal/durable"
	"coordd.dev/internal/failpoint"
)

// A reset makes a data directory that of a new node with a new id. What the old node promised to
// others can then never be broken, because nobody uses the old id again. The reset takes two steps:
//
//  1. ResetDamaged or ResetUnused writes the record of the new node. The process is still the old
//     node, and must end or reopen the directory.
//  2. When the directory is opened next, moveAside renames the directory with the engine's old
//     data.

var (
	// ErrNoOtherMember means that no other member could give the node its data back.
	ErrNoOtherMember = errors.New("no other member has the data")

	errReset = errors.New("the data directory already belongs to a new node, because this node's data was set aside")
)

// ResetDamaged resets a node whose raft data cannot be trusted. The new node stays in the cluster,
// gets the data from the other members, and replaces the old node there. ResetDamaged returns the
// id of the new node and the path to which the old data will be moved.
//
// If the node knows of no other node of its cluster, the error is ErrNoOtherMember and nothing has
// changed.
func (id *Identity) ResetDamaged() (newID, asidePath string, err error) {
	id.writing.Lock()
	defer id.writing.Unlock()
	if id.reset {
		return "", "", fmt.Errorf("reset node: %w", errReset)
	}
	// A node in PhaseAdopted got its cluster id from other nodes, even if it has not stored them yet.
	if id.record.Phase != PhaseAdopted && !id.hasOther(id.record.Members) {
		return "", "", fmt.Errorf("reset node: %w", ErrNoOtherMember)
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

// ResetUnused resets a node that was the only member of a cluster that nobody ever used. The new
// node has no cluster. engineDir is RaftDir or EtcdDir. ResetUnused returns the name that engineDir
// will get.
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

// Replaces returns the id of the member that this node replaces after a reset. It is empty for all
// other nodes, and once this node is a member itself.
func (id *Identity) Replaces() string {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.record.Replaces
}

// moveAside finishes a reset. A crash may interrupt it anywhere: the record says what is to be
// renamed until the rename is on disk.
func moveAside(dir string, r record) (record, error) {
	if r.Aside == "" {
		return r, nil
	}
	name, _, _ := strings.Cut(r.Aside, ".")
	from, to := filepath.Join(dir, name), filepath.Join(dir, r.Aside)
	if _, err := os.Lstat(to); errors.Is(err, fs.ErrNotExist) {
		if err := os.Rename(from, to); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return r, fmt.Errorf("set old data aside: %w", err)
		}
		if err := durable.SyncDir(dir); err != nil {
			return r, fmt.Errorf("set old data aside: %w", err)
		}
	}
	failpoint.Here(failpoint.DataSetAside)
	r.Aside = ""
	return r, writeRecord(dir, r)
}
