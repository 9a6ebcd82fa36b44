package raftstore

import (
	"context"
	"errors"
	"io"
	"time"
)

var (
	// ErrNotLeader means that a command was rejected because this node is not the leader. The command
	// will never take effect.
	ErrNotLeader = errors.New("not the leader")

	// ErrUnknown means that a command's outcome is unknown. It may already be committed, or may be
	// committed later.
	ErrUnknown = errors.New("outcome unknown")

	// ErrOverloaded means that accepting a command would exceed Config.MaxUncommittedBytes. The
	// command was not written, and is safe to retry later.
	ErrOverloaded = errors.New("too many uncommitted bytes")

	// ErrNoVoter is returned by Engine.Transfer if the target is not a voting member of the cluster.
	ErrNoVoter = errors.New("not a voting member of the cluster")

	// ErrBehind is returned by Engine.Transfer if the target does not respond or its log is too far
	// behind. The leader is unchanged.
	ErrBehind = errors.New("the node is unreachable or lagging")

	// ErrNewerFormat means that a newer version of coordd is required to read stored data or a peer's
	// message. The data is intact and must not be modified.
	ErrNewerFormat = errors.New("written by a later version of coordd: start a newer coordd here")

	// ErrClosed means that a command was not written because the Log is closed.
	ErrClosed = errors.New("log closed")
)

// An Entry is a log entry, which holds a batch of commands.
type Entry struct {
	// Term is the term in which the leader proposed the entry. If the entry is stored in a different
	// term, every node skips it. This prevents the cluster clock from counting the same interval twice
	// (see Increment).
	Term uint64

	// Increment is the time since the leader proposed its previous entry, measured on its monotonic
	// clock. It is 0 for the first entry of a term. The cluster clock is the sum of all increments.
	Increment time.Duration

	Commands [][]byte
}

// A Machine is the replicated state machine to which an engine applies committed entries. The engine
// applies entries in log order and never calls the Machine's methods concurrently. An entry can be
// reapplied only after a call to Restore.
type Machine interface {
	// Apply executes an entry and returns one result per command. If it cannot interpret the entry, it
	// returns an error and leaves the state unchanged. The node must then stop.
	Apply(index uint64, e Entry) (results []any, err error)

	// Snapshot captures the current state in constant time. Apply may be called while the snapshot is
	// being written.
	Snapshot() Snapshot

	// Restore replaces the state with a snapshot written by Snapshot.Persist. It reads and verifies
	// the entire snapshot first. If Restore returns an error, the state is unchanged.
	Restore(r io.Reader) error
}

// A Loader is a [Machine] that can load a replacement state from a series of log entries. Engines
// postpone automatic snapshots until the load finishes. This avoids writing the partially loaded data
// to disk again and keeping an extra copy in memory.
type Loader interface {
	// Loading reports whether a load is in progress. It does not block.
	Loading() bool
}

// IsLoading reports whether m is a [Loader] with a load in progress.
func IsLoading(m Machine) bool {
	l, ok := m.(Loader)
	return ok && l.Loading()
}

// A Snapshot is the state of a [Machine] as of a particular log entry.
type Snapshot interface {
	// Persist writes the snapshot to w. It may run concurrently with Machine.Apply.
	Persist(w io.Writer) error
}

// An Engine replicates log entries without interpreting their commands. Its methods are safe for
// concurrent use. Engines should also implement [Confirmer].
//
// Package hraft provides an Engine based on hashicorp/raft, and package etcdlog provides one based on
// etcd. Every implementation must pass the conformance tests in package enginetest.
type Engine interface {
	// Append replicates one entry, which must have been encoded by AppendEntry. It blocks until this
	// node has applied the entry, and returns the results of Machine.Apply. The engine retains the
	// data slice, so the caller must not modify it.
	//
	// The error wraps ErrNotLeader if the entry is guaranteed never to be applied. All other errors,
	// including those caused by cancelling ctx, wrap ErrUnknown.
	Append(ctx context.Context, data []byte) (index uint64, results []any, err error)

	// State returns the current state and a channel that is closed when the state changes.
	State() (State, <-chan struct{})

	// Members returns this node's view of the cluster configuration.
	Members() []Member

	// SetMember adds a node to the cluster configuration. If the node is already a member, SetMember
	// updates its address. It can promote a member to voter, but never demotes a voter.
	//
	// RemoveMember removes a node. It succeeds even if the node is not a member.
	//
	// Both methods are idempotent and block until the change is committed. They must be called on the
	// leader, and return the same errors as Append.
	SetMember(ctx context.Context, m Member) error
	RemoveMember(ctx context.Context, id string) error

	// Snapshot takes a snapshot immediately and compacts the log.
	Snapshot(ctx context.Context) error

	// Transfer transfers leadership from this node to the given voter, or to any voter if id is empty.
	// The error may wrap ErrNoVoter, ErrBehind or any error that Append can return.
	Transfer(ctx context.Context, id string) error

	// Name returns "raft" or "etcd".
	Name() string

	// Trouble reports a transient problem, such as etcd being unavailable, or returns nil if there is
	// none. Permanent failures are reported by Failed.
	Trouble() error

	// Stats returns log statistics for display. It does not block.
	Stats() Stats

	// Failed returns a channel that is closed when the engine fails permanently. Possible causes
	// include a disk error and a failure to apply an entry. Err then returns the cause, and the
	// process should exit.
	Failed() <-chan struct{}
	Err() error

	// Close stops the engine and waits for its goroutines to exit.
	Close() error
}

// A State is an engine's view of the current term and leader.
type State struct {
	Term     uint64
	Leader   bool   // this node won the election, but may still be applying earlier entries
	LeaderID string // empty if no leader is known

	// CaughtUp becomes true once this node has applied every entry that was committed before the node
	// started. It reverts to false if the process is suspended for several seconds. The node must not
	// serve clients while CaughtUp is false.
	CaughtUp bool
}

// Stats holds log statistics, which may be a few seconds out of date. Unknown values are zero.
type Stats struct {
	First, Last uint64 // indexes of the first and last log entries
	Behind      uint64 // number of entries known to be committed but not yet applied on this node
	Snapshot    uint64 // last index included in the latest snapshot
	Bytes       int64  // total storage used, on this node's disk or in etcd

	SnapshotBytes int64     // size of the latest snapshot
	SnapshotTime  time.Time // when the snapshot was taken or, with etcd, first seen by this process

	// The remaining fields are set only by the etcd engine. Sizes are in bytes.
	EtcdLeader string // name of the etcd leader
	EtcdQuota  int64  // etcd's storage quota, as configured or as reported by etcd 3.6 and later
	EtcdMember string // name of the etcd member that this node uses
	EtcdUsed   int64  // space used by all etcd clients, including history and room for the next snapshot
	EtcdLimit  int64  // value of EtcdUsed at which to stop appending payloads; a guess if EtcdQuota is 0

	// EtcdWarning gives the cause and the remedy if etcd serves requests but does not report its size.
	EtcdWarning string
}

// A Member is a node in the cluster configuration.
type Member struct {
	ID      string
	Address string // address of the node's peer port
	Voter   bool
}
