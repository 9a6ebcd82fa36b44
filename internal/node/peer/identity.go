package peer

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"coordd.dev/internal/platform/durable"
	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/raftstore"
)

// The engines' subdirectories of the data directory.
const (
	raftDir = "raft"
	etcdDir = "etcd"
)

// An Identity is this node's identity, as stored in its data directory. It keeps the directory locked until
// Close is called. It is safe for concurrent use.
type Identity struct {
	dir    string
	nodeID string
	lock   *os.File

	joined chan struct{} // closed once the node has a cluster id

	// writing serializes changes. Readers take only mu, so that a slow disk does not delay handshakes.
	writing sync.Mutex
	reset   bool // the record on disk now belongs to a new node; see reset.go

	mu     sync.Mutex
	record record // matches the disk, except after a reset; changing it requires both mutexes
}

// OpenIdentity locks a data directory and reads the node's identity from it, creating the directory if needed.
// An empty directory gets a new node id, because a node whose data was wiped must never act under its former
// identity (invariant 2).
//
// If a newer coordd wrote the record, OpenIdentity returns raftstore.ErrNewerFormat and leaves the directory
// unchanged.
func OpenIdentity(dir string) (*Identity, error) {
	if _, err := readRecord(dir); errors.Is(err, raftstore.ErrNewerFormat) {
		return nil, err
	}
	if err := durable.MakeDir(dir); err != nil {
		return nil, fmt.Errorf("create data directory: %w", err)
	}
	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	r, err := openRecord(dir)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	id := &Identity{dir: dir, nodeID: r.NodeID, lock: lock, record: r, joined: make(chan struct{})}
	if r.ClusterID != "" {
		close(id.joined)
	}
	return id, nil
}

// openRecord reads or creates the record in a locked directory, and completes any pending reset.
func openRecord(dir string) (record, error) {
	r, err := readRecord(dir)
	if errors.Is(err, fs.ErrNotExist) {
		r, err = createRecord(dir)
	}
	if err != nil {
		return r, err
	}
	// The process that wrote the record may have been killed before it synced the directory. The record must be
	// durable before its contents are sent to other nodes.
	if err := durable.SyncDir(dir); err != nil {
		return r, fmt.Errorf("sync data directory: %w", err)
	}
	return moveAside(dir, r)
}

// createRecord creates the record for a new node in an empty directory. It fails if the directory contains
// other data, because an existing log must not be reused under a new node id.
func createRecord(dir string) (record, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return record{}, fmt.Errorf("read data directory: %w", err)
	}
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == raftDir || e.Name() == etcdDir }) {
		return record{}, fmt.Errorf("read identity: directory %s has no %s but is not empty (it contains a log). %s", dir, recordFile, adviceIdentity)
	}
	for _, e := range entries {
		if e.Name() != lockFile && e.Name() != recordFile+".new" && e.Name() != "lost+found" {
			return record{}, fmt.Errorf("read identity: directory %s has no %s but is not empty (it contains %s): "+
				"choose another --data-dir", dir, recordFile, e.Name())
		}
	}
	r := record{Version: recordVersion, NodeID: randomID(8), Phase: PhaseFresh}
	err = writeRecord(dir, r)
	failpoint.Here(failpoint.NodeMade)
	return r, err
}

// lockDir prevents a second coordd from using the directory. The kernel releases the lock when the process
// exits, so even kill -9 leaves no stale lock.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		err = fmt.Errorf("directory %s is in use by another coordd; stop that process or "+
			"choose another --data-dir", dir)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock data directory: %w", err), f.Close())
	}
	return f, nil
}

// randomID returns n random bytes in hex.
func randomID(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails: see crypto/rand
	return hex.EncodeToString(b)
}

// NewClusterID returns a random id for a new cluster.
func NewClusterID() string { return randomID(16) }

// Close unlocks the directory.
func (id *Identity) Close() error {
	if err := id.lock.Close(); err != nil {
		return fmt.Errorf("unlock data directory: %w", err)
	}
	return nil
}

// Dir returns the data directory.
func (id *Identity) Dir() string { return id.dir }

// RecordFile returns the path of node.json.
func (id *Identity) RecordFile() string { return filepath.Join(id.dir, recordFile) }

// RaftDir returns raft's data directory.
func (id *Identity) RaftDir() string { return filepath.Join(id.dir, raftDir) }

// EtcdDir returns the data directory of the node's embedded etcd member.
func (id *Identity) EtcdDir() string { return EtcdDirIn(id.dir) }

// EtcdDirIn is like [Identity.EtcdDir], for a data directory that is not open.
func EtcdDirIn(dataDir string) string { return filepath.Join(dataDir, etcdDir) }

// NodeID returns the id of the node, which never changes.
func (id *Identity) NodeID() string { return id.nodeID }

// ClusterID returns the id of the node's cluster. It is empty until the node has joined one, and
// never changes after that.
func (id *Identity) ClusterID() string {
	return id.current().ClusterID
}

// Phase returns the node's progress in joining a cluster.
func (id *Identity) Phase() Phase {
	return id.current().Phase
}

// clusterAndPhase reads ClusterID and Phase atomically.
func (id *Identity) clusterAndPhase() (cluster string, phase Phase) {
	r := id.current()
	return r.ClusterID, r.Phase
}

// current returns the record. Its maps and slices are shared, and are replaced rather than modified.
func (id *Identity) current() record {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.record
}

// InitialMembers returns the cluster's initial configuration if this node decided it. After ConfirmMember, it
// returns nil.
func (id *Identity) InitialMembers() []raftstore.Member {
	return slices.Clone(id.current().InitialMembers)
}

// knownMembers returns the configuration that SetMembers last stored.
func (id *Identity) knownMembers() []raftstore.Member {
	return id.current().Members
}

// IsOnlyMember reports whether the node is currently the only member of its cluster, as far as it knows. The
// cluster may have had other members in the past.
func (id *Identity) IsOnlyMember() bool {
	r := id.current()
	if r.Phase != PhaseMember && r.Phase != PhaseDecided {
		return false
	}
	return !id.hasOther(r.Members) && !id.hasOther(r.InitialMembers)
}

func (id *Identity) hasOther(members []raftstore.Member) bool {
	return slices.ContainsFunc(members, func(m raftstore.Member) bool { return m.ID != id.nodeID })
}

// Joined returns a channel that is closed once the node has a cluster id.
func (id *Identity) Joined() <-chan struct{} { return id.joined }

// Adopt stores cluster as the node's cluster id. It returns ErrWrongCluster if the node already belongs to
// another cluster.
func (id *Identity) Adopt(cluster string) error {
	id.writing.Lock()
	defer id.writing.Unlock()
	if id.record.ClusterID == cluster {
		return nil
	}
	if id.record.ClusterID != "" {
		return fmt.Errorf("adopt cluster %s: %w: this node belongs to cluster %s", cluster, ErrWrongCluster, id.record.ClusterID)
	}
	next := id.record
	next.Phase, next.ClusterID = PhaseAdopted, cluster
	err := id.advance(next)
	failpoint.Here(failpoint.NodeAdopted)
	return err
}

// createClusterID creates the id for a new cluster, which the other nodes can then adopt. It returns errAdopted
// if this node has already adopted a cluster id, which the Mux may do at any time.
func (id *Identity) createClusterID() error {
	id.writing.Lock()
	defer id.writing.Unlock()
	if id.record.Phase == PhaseAdopted {
		return errAdopted
	}
	next := id.record
	next.Phase, next.ClusterID = PhaseForming, NewClusterID()
	err := id.advance(next)
	failpoint.Here(failpoint.NodeMinted)
	return err
}

// decide stores the cluster's initial configuration. It can succeed only once. A fresh node that forms a
// single-node cluster gets its cluster id in the same write.
func (id *Identity) decide(members []raftstore.Member) error {
	id.writing.Lock()
	defer id.writing.Unlock()
	next := id.record
	if next.ClusterID == "" {
		next.ClusterID = NewClusterID()
	}
	next.Phase, next.InitialMembers = PhaseDecided, slices.Clone(members)
	err := id.advance(next)
	failpoint.Here(failpoint.NodeDecided)
	return err
}

// ConfirmMember records that the engine has stored a configuration that includes this node. From then on,
// missing engine data means that the node has lost it.
func (id *Identity) ConfirmMember() error {
	id.writing.Lock()
	defer id.writing.Unlock()
	if id.record.Phase == PhaseMember {
		return nil
	}
	next := id.record
	next.Phase, next.InitialMembers, next.Replaces = PhaseMember, nil, ""
	err := id.advance(next)
	failpoint.Here(failpoint.NodeConfirmed)
	return err
}

// advance moves the record to its next phase. The caller must hold id.writing. The record is updated on disk
// first and then in memory, so that other nodes never see a step that a crash could undo.
func (id *Identity) advance(next record) error {
	before := id.record
	if id.reset {
		return fmt.Errorf("write identity: %w", errReset)
	}
	if !next.Phase.follows(before.Phase) {
		return fmt.Errorf("write identity: a node in phase %s cannot transition to phase %s", before.Phase, next.Phase)
	}
	if err := writeRecord(id.dir, next); err != nil {
		return err
	}
	id.publish(next)
	if before.ClusterID == "" {
		close(id.joined)
	}
	return nil
}

// publish makes a persisted record visible to readers. The caller must hold id.writing.
func (id *Identity) publish(next record) {
	id.mu.Lock()
	defer id.mu.Unlock()
	id.record = next
}

// SetMembers persists the current cluster membership. The node uses this list to query the other
// members before starting raft. If the node has to discard its data, it also uses the list to rejoin
// the cluster.
func (id *Identity) SetMembers(members []raftstore.Member) error {
	return id.update(func(r *record) bool {
		changed := !slices.Equal(r.Members, members)
		r.Members = slices.Clone(members)
		return changed
	})
}

// update calls change with a copy of the record, and stores the copy if change returns true. It does nothing
// after a reset.
func (id *Identity) update(change func(*record) bool) error {
	id.writing.Lock()
	defer id.writing.Unlock()
	next := id.record
	if id.reset || !change(&next) {
		return nil
	}
	if err := writeRecord(id.dir, next); err != nil {
		return err
	}
	id.publish(next)
	return nil
}
