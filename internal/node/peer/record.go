package peer

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"coordd.dev/internal/platform/durable"
	"coordd.dev/raftstore"
)

// The data directory contains these two files and the engine's subdirectory.
const (
	recordFile = "node.json" // the record
	lockFile   = "lock"      // locked by the running process

	recordVersion = 1
)

// These messages tell an operator how to recover from the loss of a node's data. They never suggest restoring
// an older copy of the data directory, which is unsafe.
const (
	AdviceReplace = "empty the data directory, start the node with --join set to the peer addresses " +
		"of the cluster, and run the coordctl member replace command shown in its log"
	AdviceRestore = "start each node with a new, empty data directory and --await-restore, wait until all clients have stopped or their " +
		"leases have expired, and run coordctl snapshot restore with your latest backup"

	adviceIdentity = "If the node uses --etcd-endpoints, empty the data directory and restart the node. Otherwise, if the cluster has other nodes, " +
		AdviceReplace + ". If this is the only node, " + AdviceRestore
)

// A Phase is a node's progress in joining a cluster. Phases only move forward. The forming node goes through
// fresh, forming, decided and member. All other nodes go through fresh, adopted and member.
type Phase string

const (
	// PhaseFresh means that the node belongs to no cluster.
	PhaseFresh Phase = "fresh"
	// PhaseForming means that this node created the cluster id and is waiting for the others to adopt it.
	PhaseForming Phase = "forming"
	// PhaseDecided means that this node has decided the initial configuration, but the engine has not stored it yet.
	PhaseDecided Phase = "decided"
	// PhaseAdopted means that the node has adopted another node's cluster id, but is not a member yet.
	PhaseAdopted Phase = "adopted"
	// PhaseMember means that the engine has stored a configuration that includes this node, and no leader can
	// roll that configuration back.
	PhaseMember Phase = "member"
)

// follows reports whether the transition from before to p is allowed.
func (p Phase) follows(before Phase) bool {
	switch p {
	case PhaseForming, PhaseAdopted:
		return before == PhaseFresh
	case PhaseDecided:
		return before == PhaseFresh || before == PhaseForming
	case PhaseMember:
		return before == PhaseDecided || before == PhaseAdopted || before == PhaseMember
	case PhaseFresh:
		return false
	}
	return false
}

// A record is the content of node.json. It is the only state that formation writes, and each step of formation
// is a single write.
type record struct {
	Version   int    `json:"version"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id,omitempty"`
	Phase     Phase  `json:"phase"`
	// InitialMembers is the cluster's initial configuration. It is set only in PhaseDecided.
	InitialMembers []raftstore.Member `json:"servers,omitempty"`
	// Members is the last configuration known to this node.
	Members []raftstore.Member `json:"members,omitempty"`
	// LastSeen maps each other member's id to the highest log index that the member has reported as applied
	// (invariant 8).
	LastSeen map[string]uint64 `json:"floors,omitempty"`
	// LogIndex is an index that the log in an external etcd has reached.
	LogIndex uint64 `json:"log_index,omitempty"`
	// Contacts holds the other members' names and client addresses, by node id.
	Contacts map[string]Contact `json:"contacts,omitempty"`
	// InitialVersion is kept for a rollback to release 0.5.0, which reads it.
	InitialVersion uint64 `json:"initial_version,omitempty"`
	// ClaimedBy is the address of the node whose claim revealed that this node had bootstrapped a second
	// cluster (see claim.go).
	ClaimedBy string `json:"claimed_by,omitempty"`
	// Replaces is the node that this one replaces after a reset, until PhaseMember.
	Replaces string `json:"replaces,omitempty"`
	// Aside is the name that the engine's old directory must be renamed to. It is cleared after the rename. It
	// starts with the directory's original name and a dot.
	Aside string `json:"aside,omitempty"`
}

func (r record) validate() error {
	var errs []error
	if r.Version != recordVersion {
		errs = append(errs, fmt.Errorf("invalid version %d", r.Version))
	}
	if r.NodeID == "" {
		errs = append(errs, errors.New("no node id"))
	}
	switch r.Phase {
	case PhaseFresh, PhaseForming, PhaseDecided, PhaseAdopted, PhaseMember:
	default:
		errs = append(errs, fmt.Errorf("unknown phase %q", r.Phase))
	}
	if (r.Phase == PhaseFresh) != (r.ClusterID == "") {
		errs = append(errs, fmt.Errorf("phase %q is inconsistent with cluster id %q", r.Phase, r.ClusterID))
	}
	if (r.Phase == PhaseDecided) != (len(r.InitialMembers) > 0) {
		errs = append(errs, fmt.Errorf("phase %q is inconsistent with %d initial members", r.Phase, len(r.InitialMembers)))
	}
	return errors.Join(errs...)
}

// readRecord returns fs.ErrNotExist if the directory has no record, and raftstore.ErrNewerFormat if
// only a newer coordd can read it.
func readRecord(dir string) (record, error) {
	path := filepath.Join(dir, recordFile)
	data, err := os.ReadFile(path)
	if err != nil {
		return record{}, fmt.Errorf("read identity: %w", err)
	}
	var format struct{ Version int } // a newer format may have changed the types of all other fields
	if err := json.Unmarshal(data, &format); err == nil && format.Version > recordVersion {
		return record{}, fmt.Errorf("read identity: %s has format version %d, but this coordd supports only up to version %d: %w",
			path, format.Version, recordVersion, raftstore.ErrNewerFormat)
	}
	var r record
	err = json.Unmarshal(data, &r)
	if err == nil {
		err = r.validate()
	}
	if err != nil {
		return record{}, fmt.Errorf("read identity: %s is damaged (%w). %s", path, err, adviceIdentity)
	}
	return r, nil
}

// writeRecord replaces the record atomically, so a crash leaves either the old record or the new one. It also
// syncs the directory. Otherwise, a power failure could undo the rename, and with it a decision that other
// nodes have already seen.
func writeRecord(dir string, r record) error {
	data, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = durable.WriteFile(filepath.Join(dir, recordFile), append(data, '\n'))
	}
	if err != nil {
		return fmt.Errorf("write identity: %w", err)
	}
	return nil
}

// A StoppedNode is a stopped node's data directory, opened for reading. No node can start in the directory
// until Close is called.
type StoppedNode struct {
	NodeID    string
	ClusterID string
	RaftDir   string // raft's data directory, if the node uses raft
	EtcdDir   string // etcd's data directory, if the node uses embedded etcd

	lock *os.File
}

// OpenStopped opens a stopped node's data directory without modifying it.
func OpenStopped(dir string) (*StoppedNode, error) {
	lock, err := os.Open(filepath.Join(dir, lockFile))
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := readRecord(dir); errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("open data directory: %s contains no node data: set --data-dir to an existing node's data directory", dir)
		}
		err = fmt.Errorf("%w: make sure that no coordd is running in the directory, and then create an empty file with that name", err)
	}
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = fmt.Errorf("coordd is running in %s: stop it first", dir)
		}
		return nil, errors.Join(fmt.Errorf("open data directory: %w", err), lock.Close())
	}
	r, err := readRecord(dir)
	if err == nil && r.ClusterID == "" {
		err = fmt.Errorf("open data directory: the node in %s never belonged to a cluster, so it has nothing to save", dir)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	id := &Identity{dir: dir}
	return &StoppedNode{NodeID: r.NodeID, ClusterID: r.ClusterID, RaftDir: id.RaftDir(), EtcdDir: id.EtcdDir(), lock: lock}, nil
}

// Close unlocks the directory, so that a node can start in it again.
func (s *StoppedNode) Close() error {
	if err := s.lock.Close(); err != nil {
		return fmt.Errorf("unlock data directory: %w", err)
	}
	return nil
}
