package raftstore

import (
	"context"
	"errors"
	"io"
	"time"
)

var (
	// ErrNotLeader is returned for a command that was not committed, and never will be, because
	// this node is not the leader.
	ErrNotLeader = errors.New("not the leader")

	// ErrUnknown is returned for a command that may have been committed, or may still be.
	ErrUnknown = errors.New("outcome unknown")

	// ErrOverloaded is returned for a command that would exceed Config.MaxUncommittedBytes. It was
	// not written; try again later.
	ErrOverloaded = errors.New("too many uncommitted bytes")

	// ErrNoVoter is returned by Engine.Transfer if the cluster has no such node, or the node has no vote.
	ErrNoVoter = errors.New("no voter of the cluster")

	// ErrBehind is returned by Engine.Transfer if the node does not answer, or lacks too many entries. The
	// leadership has not changed.
	ErrBehind = errors.New("the node does not answer, or is behind")

	// ErrNewerFormat is returned for stored data, or messages of a peer, in a format that only a later
	// version of coordd knows. The data are intact and must not be changed.
	ErrNewerFormat = errors.New("written by a later version of coordd: start a newer coordd here")

	// ErrClosed is returned for a command that was not written because the log was closed.
	ErrClosed = errors.New("log closed")
)

// An Entry is one entry of the log: a batch of commands.
type Entry struct {
	// Term is the term in which the leader proposed the entry. If it is stored in another term, all
	// nodes skip it, because its increment would count the same time twice.
	Term uint64

	// Increment is the time, by the leader's monotonic clock, since it proposed its previous entry of
	// the term. It is 0 for the first entry of a term. The sum of all increments is the cluster clock.
	Increment time.Duration

	Commands [][]byte
}

// A Machine is the replicated state machine to which an engine applies the log. The engine calls its
// methods from one goroutine at a time. It applies entries in the order of the log, and between two
// calls of Restore each entry once.
type Machine interface {
	// Apply executes an entry and returns one result for each command. An error means that this node
	// cannot understand the entry and must stop. Apply has then changed nothing.
	Apply(index uint64, e Entry) (results []any, err error)

	// Snapshot returns the present state in O(1). Apply may be called while the snapshot is written.
	Snapshot() Snapshot

	// Restore replaces the state by one that Snapshot.Persist wrote. It reads and verifies everything
	// first, so that an error leaves the state unchanged.
	Restore(r io.Reader) error
}

// A Loader is a Machine that at times collects a new state from many entries. A snapshot meanwhile would write
// all of them again, and keep them in memory beside the finished state. So engines postpone the snapshots that
// fall due.
type Loader interface {
	// Loading reports whether the machine has a part of a new state. It does not block.
	Loading() bool
}

// IsLoading reports whether m is a [Loader] that has a part of a new state.
func IsLoading(m Machine) bool {
	l, ok := m.(Loader)
	return ok && l.Loading()
}

// A Snapshot is a state of the machine at one entry.
type Snapshot interface {
	// Persist writes the state. It may run while the machine applies further entries.
	Persist(w io.Writer) error
}

// An Engine replicates opaque entries. Package hraft implements it on hashicorp/raft and package
// etcdlog on etcd. Package enginetest has the tests that every engine must pass. All methods may be
// called by several goroutines. An engine should also be a [Confirmer].
type Engine interface {
	// Append replicates data, which AppendEntry made, as one entry. It returns once this node has
	// applied the entry, with the results of Machine.Apply. The engine keeps data.
	//
	// The error wraps ErrNotLeader if the entry is not applied and never will be, and otherwise
	// ErrUnknown, also if ctx ends.
	Append(ctx context.Context, data []byte) (index uint64, results []any, err error)

	// State returns the latest state, and a channel that is closed when the state changes.
	State() (State, <-chan struct{})

	// Members returns the configuration of the cluster as this node knows it.
	Members() []Member

	// SetMember adds a node to the configuration. If the node is a member already, SetMember changes its
	// address and can give it a vote, but never takes a vote away. RemoveMember removes a node, and
	// succeeds if there is none.
	//
	// Both return when the change is committed, and may be repeated. Only the leader can change the
	// configuration; the errors are those of Append.
	SetMember(ctx context.Context, m Member) error
	RemoveMember(ctx context.Context, id string) error

	// Snapshot takes a snapshot now and truncates the log behind it.
	Snapshot(ctx context.Context) error

	// Transfer transfers the leadership from this node to a voter, or to any voter if id is empty. The error
	// may wrap ErrNoVoter, ErrBehind, and those of Append.
	Transfer(ctx context.Context, id string) error

	// Name returns "raft" or "etcd".
	Name() string

	// Trouble returns a problem that may go away, such as an etcd that is down, or nil. After a problem
	// that does not go away the engine has failed; see Failed.
	Trouble() error

	// Stats returns figures about the log for people to read. It does not block.
	Stats() Stats

	// Failed returns a channel that is closed when the engine has stopped for good, for example because
	// the disk failed or an entry could not be applied. Err then returns the reason. The process
	// should exit.
	Failed() <-chan struct{}
	Err() error

	// Close stops the engine and waits for its goroutines.
	Close() error
}

// A State is what an engine knows about the leadership.
type State struct {
	Term     uint64
	Leader   bool   // this node won the term; it may not have applied all earlier entries yet
	LeaderID string // empty if no leader is known

	// CaughtUp is true once this node has applied every entry that was committed when it started. It
	// is false again after the process was suspended for some seconds. The node must not serve
	// clients while it is false.
	CaughtUp bool
}

// Stats describe the log, possibly as it was some seconds ago. Unknown values are zero.
type Stats struct {
	First, Last uint64 // the first and last entry in the log
	Behind      uint64 // committed entries that this node has not applied yet, as far as it knows
	Snapshot    uint64 // the last entry that the newest snapshot contains
	Bytes       int64  // size of everything the engine stores, on this node's disk or in etcd

	SnapshotBytes int64     // size of the newest snapshot
	SnapshotTime  time.Time // when it was taken, or when this process first saw it in etcd

	EtcdLeader string // the name of etcd's leader, for an engine on etcd
	EtcdQuota  int64  // the size in bytes at which that etcd accepts no writes; etcd tells it since version 3.6
}

// A Member is a node in the configuration of the cluster.
type Member struct {
	ID      string
	Address string // of its peer port
	Voter   bool
}
