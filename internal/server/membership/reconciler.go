package membership

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

const (
	// Interval is the time between membership checks. shortInterval is used instead while there is
	// pending work.
	Interval      = 5 * time.Second
	shortInterval = 500 * time.Millisecond

	// compareInterval is how often the members' states are compared, provided that new entries have
	// been applied.
	compareInterval = 10 * time.Second

	// askInterval is how often awaitApplied polls the members. It is slightly longer than the time that an idle
	// follower needs to learn that the last entry is committed.
	askInterval = 100 * time.Millisecond
)

// Config configures a Reconciler.
type Config struct {
	Log       *raftstore.Log
	Replica   *replica.Replica
	Leader    *replica.Leadership
	NodeID    string
	ClusterID string
	Ask       func(ctx context.Context, address string) (Peer, error) // queries the node at a peer address
	Logger    *slog.Logger

	// Heard returns a member's last advertised peer address, or "". If the member has left its listed address for an
	// unknown one, Heard returns the listed address followed by raftstore.MovedMark.
	Heard func(nodeID string) string

	SetupAllowance func() time.Duration // the time to add to the timeout of Ask

	ManualUpgrade bool // only an operator may switch to a new state machine version
}

// A Reconciler maintains the cluster's membership while this node is the leader.
type Reconciler struct {
	cfg     Config
	changed chan struct{} // signaled by Hurry to trigger an immediate check

	unreachable atomic.Int64 // members that did not respond to the last check
}

// New returns a Reconciler. It does nothing until Run is called.
func New(cfg Config) *Reconciler {
	return &Reconciler{cfg: cfg, changed: make(chan struct{}, 1)}
}

// Hurry makes Run check the members immediately. Call it after changing the configuration.
func (r *Reconciler) Hurry() {
	select {
	case r.changed <- struct{}{}:
	default: // a check is already pending
	}
}

// Unreachable returns the number of members that did not respond to the last check. It returns 0
// unless Run is active.
func (r *Reconciler) Unreachable() int64 { return r.unreachable.Load() }

// A leaderTerm holds Run's state for one term of this node's leadership.
type leaderTerm struct {
	*Reconciler
	applied   uint64    // log index at the last check
	compared  time.Time // time of the last state comparison
	index     uint64    // log index of that comparison
	version   uint64    // state machine version at this term's last WallTime command; 0 before the first
	revision  uint64    // last revision before that WallTime was committed
	announced bool      // this node has logged that an upgrade is waiting for an operator

	tokensAhead bool // the fencing tokens were ahead of the clock at the last check
}

// Run checks the members periodically until ctx is cancelled. Call it when this node becomes the leader.
func (r *Reconciler) Run(ctx context.Context) {
	t := &leaderTerm{Reconciler: r, compared: time.Now(), index: r.cfg.Replica.Index()}
	defer r.unreachable.Store(0)
	for ctx.Err() == nil {
		next := shortInterval
		if t.reconcile(ctx) {
			next = Interval
		}
		sleep.Until(ctx, r.changed, next)
	}
}

// reconcile takes the next step for each member. It reports whether nothing is left to do.
func (t *leaderTerm) reconcile(ctx context.Context) (settled bool) {
	if !t.markMissing(ctx) {
		return false
	}
	members := t.cfg.Log.Engine().Members()
	applied := t.cfg.Replica.Index()
	t.checkTokens()
	t.proposeWallTime(ctx)
	replies := t.askAll(ctx, members)
	settled = true
	unreachable := int64(0)
	for _, m := range members {
		if err := t.reconcileMember(ctx, m, members, replies); err != nil && ctx.Err() == nil {
			t.cfg.Logger.Warn("failed to reconcile member", "node", m.ID, "err", err)
		}
		settled = settled && m.Voter && t.responds(replies, m.ID)
		if !t.responds(replies, m.ID) {
			unreachable++
		}
		if t.responds(replies, m.ID) && replies[m.ID].peer.Client != "" {
			t.cfg.Leader.SetAddress(m.ID, replies[m.ID].peer.Client)
		}
	}
	t.applied = applied
	t.unreachable.Store(unreachable)
	upgrading := t.upgrade(ctx, members, replies)
	// Try again, because the upgrade may have enabled the WallTime command.
	t.proposeWallTime(ctx)
	if time.Since(t.compared) >= compareInterval {
		t.compared = time.Now()
		t.compareStates(ctx, members)
	}
	return settled && !upgrading // check often during an upgrade, because the last old member may restart soon
}

// reconcileMember takes the next step for one member.
func (t *leaderTerm) reconcileMember(ctx context.Context, m raftstore.Member, members []raftstore.Member, replies map[string]reply) error {
	engine := t.cfg.Log.Engine()
	v := replies[m.ID]
	switch {
	case m.ID == t.cfg.NodeID && len(members) == 1:
		// Do not update a single node's address. The unchanged configuration proves that the cluster has
		// never had another member.
		return nil
	case m.ID == t.cfg.NodeID:
		return t.updateAddress(ctx, m)
	case t.responds(replies, m.ID):
		if m.Voter || t.applied == 0 || v.peer.Applied < t.applied {
			return nil
		}
		// The member has applied everything that this node had applied at the last check, so it is not far
		// behind. However, its disk may have failed since, and the quorum is about to depend on it.
		if err := t.Probe(ctx, m)[m.ID]; err != nil {
			return fmt.Errorf("promote member: %w", err)
		}
		m.Voter = true
		t.cfg.Logger.Info("member has caught up; promoting it to voter", "node", m.ID, "applied", v.peer.Applied)
		failpoint.Here(failpoint.MemberCaughtUp)
		return engine.SetMember(ctx, m)
	case m.Address != AddressOf(m) && isTaken(members, AddressOf(m)):
		return engine.RemoveMember(ctx, m.ID) // its replacement is already a member
	case v.err == nil && v.peer.ClusterID == t.cfg.ClusterID && v.peer.replaces(m):
		return t.replace(ctx, m, members, replies)
	}
	return t.updateAddress(ctx, m)
}

// isTaken reports whether a member has the address.
func isTaken(members []raftstore.Member, address string) bool {
	return slices.ContainsFunc(members, func(m raftstore.Member) bool { return m.Address == address })
}

// replacedMark is appended to the address of a member that is being replaced, because Raft does not
// allow two members to share an address. The mark is stored in the configuration, so that the next
// leader can finish the replacement.
const replacedMark = "#replaced"

// AddressOf returns a member's peer address, without the suffix that marks a replaced member.
func AddressOf(m raftstore.Member) string { return strings.TrimSuffix(m.Address, replacedMark) }

// replace replaces a member that has discarded its data with the new node at the same address. The
// old member can never return.
func (t *leaderTerm) replace(ctx context.Context, m raftstore.Member, members []raftstore.Member, replies map[string]reply) error {
	if reachable, voters := t.countVoters(replies, members, m.ID); 2*reachable <= voters {
		t.cfg.Logger.Warn("cannot replace a member that discarded its data: too few voters are reachable",
			"node", replies[m.ID].peer.NodeID, "was", m.ID, "answer", reachable, "voters", voters)
		return nil
	}
	next := raftstore.Member{ID: replies[m.ID].peer.NodeID, Address: AddressOf(m)}
	t.cfg.Logger.Info("replacing a member that discarded its data", "node", m.ID, "by", next.ID, "at", next.Address)
	if m.Address == next.Address {
		m.Address += replacedMark
		if err := t.cfg.Log.Engine().SetMember(ctx, m); err != nil {
			return err
		}
	}
	failpoint.Here(failpoint.MemberOut)
	if err := t.cfg.Log.Engine().SetMember(ctx, next); err != nil {
		return err
	}
	failpoint.Here(failpoint.MemberReplaced)
	return t.cfg.Log.Engine().RemoveMember(ctx, m.ID)
}

// compareStates makes all members hash their state at the same log index, and commits the hashes,
// so that a node whose state has diverged can stop (rule H3).
func (t *leaderTerm) compareStates(ctx context.Context, members []raftstore.Member) {
	if now := t.cfg.Replica.State(); !now.CanServe() || now.Index == t.index || len(members) < 2 {
		return
	}
	index, err := t.propose(ctx, &machine.Checkpoint{})
	if err != nil {
		return // the next leader will compare the states
	}
	replies := t.awaitApplied(ctx, index, members)
	v := &machine.HashReport{Index: index}
	for _, m := range members {
		progress := replies[m.ID].peer.Progress
		if m.ID == t.cfg.NodeID {
			progress = t.cfg.Replica.Progress()
		}
		for _, n := range progress.StateHashes {
			if n.Index == index && t.responds(replies, m.ID) {
				v.Hashes = append(v.Hashes, machine.NodeHash{Node: m.ID, Hash: n.Hash})
			}
		}
	}
	if len(v.Hashes) > 1 && len(v.Hashes) <= machine.MaxHashes {
		t.index, _ = t.propose(ctx, v) // after an error, the next check compares again
	}
}

// awaitApplied polls the members until all reachable ones have applied the entry at index, or until
// askTimeout has passed. A member that has not caught up by then is left out of this comparison.
func (t *leaderTerm) awaitApplied(ctx context.Context, index uint64, members []raftstore.Member) map[string]reply {
	ctx, cancel := context.WithTimeout(ctx, askTimeout+t.cfg.SetupAllowance())
	defer cancel()
	for {
		replies, behind := t.askAll(ctx, members), false
		for _, m := range members {
			behind = behind || m.ID != t.cfg.NodeID && t.responds(replies, m.ID) && replies[m.ID].peer.Applied < index
		}
		if !behind || !sleep.For(ctx, askInterval) {
			return replies
		}
	}
}

// propose commits a command and returns its log index.
func (t *leaderTerm) propose(ctx context.Context, c machine.Command) (index uint64, err error) {
	index, _, err = t.cfg.Log.Propose(ctx, machine.AppendCommand(nil, c))
	return index, err
}

// proposeWallTime commits the current wall-clock time if the state has changed since the last
// WallTime command.
func (t *leaderTerm) proposeWallTime(ctx context.Context) {
	state, revision := t.cfg.Replica.State(), t.cfg.Replica.Journal.LastRevision()
	if !state.CanServe() || state.Version == t.version && revision == t.revision {
		return
	}
	if _, err := t.propose(ctx, &machine.WallTime{Now: time.Now().UnixMilli()}); err == nil { // on failure, the next check retries
		t.version, t.revision = state.Version, revision
	}
}
