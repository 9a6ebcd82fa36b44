package replica

import (
	"context"
	"fmt"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/raftstore"
	"coordd.dev/table"
)

// A State is a summary of the replica after one entry.
type State struct {
	Index   uint64 // log index of the last entry; 0 before the first
	Clock   core.Clock
	Cluster string // "" until the cluster is bootstrapped
	Version uint64 // state machine version that the cluster uses
	Counts  machine.Counts
	Token   core.Token // the last fencing token

	Used      bool // a session has been opened at some point, or a backup has been restored
	Restoring bool // part of a backup has been received
	Restored  bool // a backup was restored into the cluster

	// OpensAt is the local time at which a restored cluster starts accepting sessions. It is zero if
	// the cluster already accepts them.
	OpensAt time.Time
}

// CanServe reports whether the cluster is bootstrapped, and uses a version at which a leader serves calls.
func (s State) CanServe() bool { return s.Cluster != "" && s.Version >= core.OldestServed }

// State returns a consistent summary of the state after the last entry. It does not block.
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

// hash is like Hash, but the caller must hold mu.
func (r *Replica) hash() StateHash { return StateHash{r.machine.Index(), r.machine.Hash()} }

// AwaitWaiters blocks until at least n calls are waiting for the object, or until ctx is cancelled.
func (r *Replica) AwaitWaiters(ctx context.Context, on core.Object, n int) error {
	for {
		r.mu.Lock()
		if r.machine.NumWaiting(on) >= int64(n) {
			r.mu.Unlock()
			return nil
		}
		if r.changed == nil {
			r.changed = make(chan struct{})
		}
		changed := r.changed
		r.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("await %d waiters on %q: %w", n, on.Name, context.Cause(ctx))
		}
	}
}

// Describe returns an object's holders and waiters from this node's state.
func (r *Replica) Describe(on core.Object) *machine.Description {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Describe(on)
}

// Traits returns an object's stored properties from this node's state.
func (r *Replica) Traits(on core.Object) core.Properties {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Traits(on)
}

// Read reads a map from this node's state.
func (r *Replica) Read(c *machine.Read) machine.ReadResult {
	if c.Op.Verb == table.Range {
		return r.View(false).Read(c) // a scan must not block the log
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Read(c)
}

// HasIdleTimeout reports whether an object has an idle timeout in this node's state.
func (r *Replica) HasIdleTimeout(on core.Object) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.HasIdleTimeout(on)
}

// Ledger returns a copy of the clients' usage and quotas.
func (r *Replica) Ledger() *quota.Ledger {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Ledger()
}

// ChannelLimit returns the size that the cluster has room for in one channel, or 0 if no leader has set it.
func (r *Replica) ChannelLimit() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.ChannelLimit()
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

// ClusterID returns the id of the cluster, or "" until it is bootstrapped.
func (r *Replica) ClusterID() string { return r.state.Load().Cluster }

// Leases calls f with a function that looks up a session's secret and TTL. f runs with the
// replica's mutex held, so all lookups see the same state.
func (r *Replica) Leases(f func(of func(core.SessionID) (secret machine.Secret, ttl int64, ok bool))) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.machine.Lease)
}

// WaitGraph returns the wait-for graph of this node's state, limited to the given number of edges.
// unsearched is the number of waits for which this node skipped deadlock detection because they had
// too many edges.
func (r *Replica) WaitGraph(on core.Object, limit int) (graph machine.WaitGraph, unsearched uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.WaitGraph(on, limit), r.machine.Unsearched()
}

// OpensIn returns the time until a restored cluster starts accepting sessions, or 0 if it already does.
func (s State) OpensIn() time.Duration {
	if s.OpensAt.IsZero() {
		return 0
	}
	return max(time.Until(s.OpensAt), 0)
}

// RestoreWait returns an error if a restored cluster is not accepting sessions yet.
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

// Unused reports whether a log entry contains only commands that do not count as using the cluster:
// bootstrapping, node maintenance and reads.
func Unused(e raftstore.Entry) bool {
	for _, data := range e.Commands {
		c, err := machine.DecodeCommand(data)
		if err != nil {
			return false
		}
		switch c.(type) {
		case *machine.Bootstrap, *machine.Upgrade, *machine.SetQuota, *machine.WallTime, *machine.Checkpoint, *machine.HashReport,
			*machine.SetChannelLimit, *machine.Sessions, *machine.Describe, *machine.List, *machine.Read:
		default:
			return false
		}
	}
	return true
}
