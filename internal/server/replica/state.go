package replica

import (
	"context"
	"fmt"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/raftstore"
)

// A State is a summary of the replica after one entry.
type State struct {
	Index   uint64 // log index of the last entry; 0 before the first
	Clock   core.Clock
	Cluster string // "" before the cluster is founded
	Version uint64 // of the machine, as the cluster uses it
	Counts  machine.Counts
	Token   core.Token // the last fencing token

	Used      bool // a session has been opened at some point
	Restoring bool // a part of a backup has arrived
	Restored  bool // a backup was restored into the cluster

	// OpensAt is the local time at which sessions open after a restore; zero if they do already.
	OpensAt time.Time
}

// State returns the summary after the last entry, all parts of the same moment. It does not block.
func (r *Replica) State() State { return *r.state.Load() }

// Index returns the log index of the last entry.
func (r *Replica) Index() uint64 { return r.State().Index }

// Hash returns the hash of the current state. It might first need to rehash data that recent entries
// have changed.
func (r *Replica) Hash() StateHash {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hash()
}

// hash is Hash with mu held.
func (r *Replica) hash() StateHash { return StateHash{r.machine.Index(), r.machine.Hash()} }

// AwaitWaiters returns once at least n calls wait for the object, or ctx ends.
func (r *Replica) AwaitWaiters(ctx context.Context, on core.Object, n int) error {
	for {
		enough, changed := r.hasWaiters(on, n)
		if enough {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("await %d waiters on %q: %w", n, on.Name, context.Cause(ctx))
		}
	}
}

// hasWaiters reports whether n calls wait for the object. If not, the channel is closed at the next
// entry.
func (r *Replica) hasWaiters(on core.Object, n int) (bool, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.machine.NumWaiting(on) >= int64(n) {
		return true, nil
	}
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return false, r.changed
}

// AwaitVersion waits until the cluster uses at least this version of the machine, or ctx ends. It
// returns the version that the cluster uses then.
func (r *Replica) AwaitVersion(ctx context.Context, version uint64) uint64 {
	for {
		r.mu.Lock()
		now := r.machine.Version()
		if now < version && r.changed == nil {
			r.changed = make(chan struct{})
		}
		changed := r.changed
		r.mu.Unlock()
		if now >= version {
			return now
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return now
		}
	}
}

// Describe returns the holders and waiters of an object in the state of this node.
func (r *Replica) Describe(on core.Object) *machine.Description {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Describe(on)
}

// List returns a page of the objects in the state of this node.
func (r *Replica) List(l *machine.List) machine.ObjectList {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.ListObjects(l)
}

// Traits returns the stored properties of an object in the state of this node.
func (r *Replica) Traits(on core.Object) core.Properties {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Traits(on)
}

// Read reads a map in the state of this node.
func (r *Replica) Read(c *machine.Read) machine.ReadResult {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Read(c)
}

// Ledger returns a copy of what the clients use, and of their quotas.
func (r *Replica) Ledger() *quota.Ledger {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Ledger()
}

// Size returns the size of the state after the last entry.
func (r *Replica) Size() machine.Size {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Size()
}

// SnapshotSize estimates the size of a snapshot in bytes. It implements etcdlog.Sizer.
func (r *Replica) SnapshotSize() int64 {
	s := r.Size()
	return s.Payloads.Encoded + s.Coordination.Encoded
}

// Forecast predicts the effect of an op on this node's state.
func (r *Replica) Forecast(s core.SessionID, request string, op *machine.Op) machine.Forecast {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Forecast(s, request, op)
}

// ClusterID returns the id of the cluster, or "" until it is founded.
func (r *Replica) ClusterID() string { return r.state.Load().Cluster }

// Leases calls f with a function that returns the secret and the TTL of a session. All its results
// are from the same moment, because f runs under the mutex of the replica.
func (r *Replica) Leases(f func(of func(core.SessionID) (secret machine.Secret, ttl int64, ok bool))) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.machine.Lease)
}

// WaitGraph returns who waits for whom in the state of this node, with at most most edges.
// unsearched is the number of waits that this node did not search for deadlocks, because they had
// too many edges.
func (r *Replica) WaitGraph(on core.Object, most int) (graph machine.WaitGraph, unsearched uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.WaitGraph(on, most), r.machine.Unsearched()
}

// OpensIn returns how long it takes until the cluster opens sessions after a restore; 0 if it does
// already.
func (s State) OpensIn() time.Duration {
	if s.OpensAt.IsZero() {
		return 0
	}
	return max(time.Until(s.OpensAt), 0)
}

// RestoreWait returns an error while the cluster does not open sessions yet after a restore.
func (s State) RestoreWait() error {
	wait := s.OpensIn()
	if wait == 0 {
		return nil
	}
	return fmt.Errorf("restored from a backup: no session can open before %s, in %s; %s",
		s.OpensAt.UTC().Format(time.RFC3339), (wait + time.Second - 1).Truncate(time.Second), skipAdvice)
}

// skipAdvice tells an operator how to end the wait after a restore.
const skipAdvice = "if all nodes and clients of the old cluster have stopped, run: coordctl snapshot skip-wait"

// Unused reports whether a log entry leaves the cluster unused: its commands only found the
// cluster, maintain its nodes, or read.
func Unused(e raftstore.Entry) bool {
	for _, data := range e.Commands {
		c, err := machine.DecodeCommand(data)
		if err != nil {
			return false
		}
		switch c.(type) {
		case *machine.Bootstrap, *machine.Upgrade, *machine.SetQuota, *machine.WallTime, *machine.Checkpoint, *machine.HashReport,
			*machine.Sessions, *machine.Describe, *machine.List, *machine.Read:
		default:
			return false
		}
	}
	return true
}
