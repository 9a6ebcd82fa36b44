package peer

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"coordd.dev/internal/durable"
	"coordd.dev/raftstore"
)

// The data directory contains these two files and one directory of the engine.
const (
	recordFile = "node.json" // the record
	lockFile   = "lock"      // locked by the running process

	recordVersion = 1
)

// These tell an operator how to recover from the loss of a node's data. An older copy of the data is never a remedy.
const (
	AdviceReplace = "empty the data directory, start the node with --join set to the peer addresses " +
		"of the cluster, and run the coordctl member replace command shown in its log"
	AdviceRestore = "start each node with a new, empty data directory and --await-restore, wait until all clients have stopped or their " +
		"leases have expired, and run coordctl snapshot restore with your latest backup"

	adviceIdentity = "If the node uses --etcd-endpoints, empty the data directory and restart the node. Otherwise, if the cluster has other nodes, " +
		AdviceReplace + ". If this is the only node, " + AdviceRestore
)

// A Phase is how far a node has come in joining a cluster. Phases only move forward: fresh,
// forming, decided, member for the node that forms the cluster; fresh, adopted, member for all
// others.
type Phase string

const (
	// PhaseFresh means that the node belongs to no cluster.
	PhaseFresh Phase = "fresh"
	// PhaseForming means that this node created the cluster id and waits until the others adopt it.
	PhaseForming Phase = "forming"
	// PhaseDecided means that this node has decided the first configuration, and the engine does
	// not have it yet.
	PhaseDecided Phase = "decided"
	// PhaseAdopted means that the node has the cluster id of other nodes, and is not a member yet.
	PhaseAdopted Phase = "adopted"
	// PhaseMember means that the engine's own data have a configuration with this node, which no leader can undo.
	PhaseMember Phase = "member"
)

// follows reports whether a node may go from the phase before to p.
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

// A record is the content of node.json. Formation writes nothing else, and each write of it is one
// decision.
type record struct {
	Version   int    `json:"version"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id,omitempty"`
	Phase     Phase  `json:"phase"`
	// InitialMembers is the first configuration of the cluster, in PhaseDecided only.
	InitialMembers []raftstore.Member `json:"servers,omitempty"`
	// Members is the configuration as this node last knew it.
	Members []raftstore.Member `json:"members,omitempty"`
	// LastSeen has, for each other member's id, the highest log index that the member ever reported
	// as applied (invariant 8).
	LastSeen map[string]uint64 `json:"floors,omitempty"`
	// LogIndex is an index that the log in an external etcd has reached. Releases up to 0.3.0 ignore it.
	LogIndex uint64 `json:"log_index,omitempty"`
	// Contacts has the names of the other members, by id. Releases before it ignore it.
	Contacts map[string]Contact `json:"contacts,omitempty"`
	// InitialVersion is the state machine version that all initial members support, or 0 if it is unknown.
	// Releases up to 0.4.0 ignore it.
	InitialVersion uint64 `json:"initial_version,omitempty"`
	// ClaimedBy is the address of a node that has shown this node's cluster to be a second one (see claim.go).
	// Releases up to 0.4.0 ignore it.
	ClaimedBy string `json:"claimed_by,omitempty"`
	// Replaces is the node that this one replaces after a reset, until PhaseMember.
	Replaces string `json:"replaces,omitempty"`
	// Aside is the new name for the directory with the engine's old data, until that is renamed. It
	// begins with the old name and a dot.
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

// writeRecord replaces the record. After a crash the directory has either the old record or the new
// one. The directory is synced too, because a power failure could otherwise undo the rename, and
// with it a decision that other nodes have already heard of.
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

// A StoppedNode is the data directory of a node that does not run, opened for reading. No node can
// start in the directory before Close.
type StoppedNode struct {
	NodeID    string
	ClusterID string
	RaftDir   string // data of the raft engine, if the node uses that engine
	EtcdDir   string // data of the node's own etcd member, if it has one

	lock *os.File
}

// OpenStopped opens the data directory of a stopped node. It changes nothing in the directory.
func OpenStopped(dir string) (*StoppedNode, error) {
	lock, err := os.Open(filepath.Join(dir, lockFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open data directory: %s contains no node data: set --data-dir to an existing node's data directory", dir)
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

// Close lets a node start in the directory again.
func (s *StoppedNode) Close() error {
	if err := s.lock.Close(); err != nil {
		return fmt.Errorf("unlock data directory: %w", err)
	}
	return nil
}
