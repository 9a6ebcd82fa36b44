package membership

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/failpoint"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

const (
	// Interval is the time between two checks of the members, shortInterval while something is left
	// to do.
	Interval      = 5 * time.Second
	shortInterval = 500 * time.Millisecond

	// compareInterval is how often the states of the members are compared, if any entry was applied.
	compareInterval = 10 * time.Second

	// askInterval is a little longer than the time after which an idle follower learns of the last entry.
	askInterval = 100 * time.Millisecond
)

// Config configures a Reconciler.
type Config struct {
	Log       *raftstore.Log
	Replica   *replica.Replica
	Leader    *replica.Leadership
	NodeID    string
	ClusterID string
	Ask       func(ctx context.Context, address string) (Peer, error) // asks the node at a peer address what it is
	Heard     func(nodeID string) string                              // the peer address that a member last gave as its own, or ""
	Logger    *slog.Logger

	SetupAllowance func() time.Duration // the time to add to the timeout of Ask

	ManualUpgrade  bool          // this node leaves the switch to a new version of the machine to an operator
	InitialVersion func() uint64 // the version that all initial members support, or 0 if it is unknown
}

// A Reconciler looks after the members of the cluster while this node leads.
type Reconciler struct {
	cfg     Config
	changed chan struct{} // has a token if the members changed: look at them now

	unreachable atomic.Int64 // members that did not answer the last check
}

// New returns a Reconciler. It does nothing until Run.
func New(cfg Config) *Reconciler {
	return &Reconciler{cfg: cfg, changed: make(chan struct{}, 1)}
}

// Hurry has Run check the members now, because their configuration changed.
func (r *Reconciler) Hurry() {
	select {
	case r.changed <- struct{}{}:
	default: // that is about to happen
	}
}

// Unreachable returns how many members did not answer the last check. It is 0 while Run does not run.
func (r *Reconciler) Unreachable() int64 { return r.unreachable.Load() }

// A leaderTerm is the state of Run, for one term of this node's leadership.
type leaderTerm struct {
	*Reconciler
	applied   uint64    // log index at the last check
	compared  time.Time // time of the last comparison of states
	index     uint64    // log index of that comparison
	version   uint64    // of the machine when the wall time of this term was committed; 0 before
	revision  uint64    // of the last change before the wall time was committed
	announced bool      // this node has logged that a switch of the version waits for an operator

	tokensAhead bool // the fencing tokens were ahead of the clock at the last check
}

// Run checks the members again and again until ctx ends. Call it when this node begins to lead.
func (r *Reconciler) Run(ctx context.Context) {
	t := &leaderTerm{Reconciler: r, compared: time.Now(), index: r.cfg.Replica.Index()}
	defer r.unreachable.Store(0)
	t.useInitialVersion(ctx)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-r.changed:
		}
		if t.reconcile(ctx) {
			timer.Reset(Interval)
		} else {
			timer.Reset(shortInterval)
		}
	}
}

// reconcile takes the next step for each member. It reports whether nothing is left to do.
func (t *leaderTerm) reconcile(ctx context.Context) (settled bool) {
	members := t.cfg.Log.Engine().Members()
	applied := t.cfg.Replica.Index()
	t.checkTokens()
	t.proposeWallTime(ctx)
	views := t.askAll(ctx, members)
	settled = true
	unreachable := int64(0)
	for _, m := range members {
		if err := t.reconcileMember(ctx, m, members, views); err != nil && ctx.Err() == nil {
			t.cfg.Logger.Warn("failed to reconcile member", "node", m.ID, "err", err)
		}
		settled = settled && m.Voter && t.responds(views, m.ID)
		if !t.responds(views, m.ID) {
			unreachable++
		}
		if t.responds(views, m.ID) && views[m.ID].peer.Client != "" {
			t.cfg.Leader.SetAddress(m.ID, views[m.ID].peer.Client)
		}
	}
	t.applied = applied
	t.unreachable.Store(unreachable)
	upgrading := t.upgrade(ctx, members, views)
	t.proposeWallTime(ctx) // the upgrade may have made this possible
	if time.Since(t.compared) >= compareInterval {
		t.compared = time.Now()
		t.compareStates(ctx, members)
	}
	return settled && !upgrading // else the last old member may restart soon
}

// reconcileMember takes the next step for one member.
func (t *leaderTerm) reconcileMember(ctx context.Context, m raftstore.Member, members []raftstore.Member, views map[string]reply) error {
	engine := t.cfg.Log.Engine()
	v := views[m.ID]
	switch {
	case m.ID == t.cfg.NodeID && len(members) == 1:
		return nil // an unchanged configuration proves that the node was always alone
	case m.ID == t.cfg.NodeID:
		return t.updateAddress(ctx, m, members)
	case t.responds(views, m.ID):
		if m.Voter || t.applied == 0 || v.peer.Applied < t.applied {
			return nil
		}
		// The member has what this node had applied at the last check, so it is not far behind.
		m.Voter = true
		t.cfg.Logger.Info("member has caught up; promoting it to voter", "node", m.ID, "applied", v.peer.Applied)
		failpoint.Here(failpoint.MemberCaughtUp)
		return engine.SetMember(ctx, m)
	case m.Address != AddressOf(m) && isTaken(members, AddressOf(m)):
		return engine.RemoveMember(ctx, m.ID) // the node that replaces it is a member already
	case v.err == nil && v.peer.ClusterID == t.cfg.ClusterID && v.peer.replaces(m):
		return t.replace(ctx, m, members, views)
	}
	return t.updateAddress(ctx, m, members)
}

// updateAddress changes the address of a member that has moved. It first asks the node at the new
// address whether it is that member.
func (t *leaderTerm) updateAddress(ctx context.Context, m raftstore.Member, members []raftstore.Member) error {
	at := t.cfg.Heard(m.ID)
	if at == "" || at == m.Address || isTaken(members, at) {
		return nil
	}
	p, err := t.cfg.Ask(ctx, at)
	if err != nil || p.NodeID != m.ID || p.ClusterID != t.cfg.ClusterID {
		return nil // the next check asks again
	}
	t.cfg.Logger.Info("member has moved", "node", m.ID, "from", m.Address, "to", at)
	m.Address = at
	return t.cfg.Log.Engine().SetMember(ctx, m)
}

// isTaken reports whether a member has the address.
func isTaken(members []raftstore.Member, address string) bool {
	for _, m := range members {
		if m.Address == address {
			return true
		}
	}
	return false
}

// replacedMark is appended to the address of a member whose place another node takes, because raft
// does not accept two members with one address. The configuration keeps the mark, so that the next
// leader can finish the replacement.
const replacedMark = "#replaced"

// AddressOf returns the peer address of a member, without the mark that a replaced member has.
func AddressOf(m raftstore.Member) string { return strings.TrimSuffix(m.Address, replacedMark) }

// replace gives the place of a member that gave up its data to the new node at the same address.
// The old member can never come back.
func (t *leaderTerm) replace(ctx context.Context, m raftstore.Member, members []raftstore.Member, views map[string]reply) error {
	if answer, voters := t.countVoters(views, members, m.ID); 2*answer <= voters {
		t.cfg.Logger.Warn("cannot replace a member that discarded its data: too few voters are reachable",
			"node", views[m.ID].peer.NodeID, "was", m.ID, "answer", answer, "voters", voters)
		return nil
	}
	next := raftstore.Member{ID: views[m.ID].peer.NodeID, Address: AddressOf(m)}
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

// compareStates has all members hash their state after the same entry, and commits the hashes, so
// that a node whose state differs can stop (rule H3).
func (t *leaderTerm) compareStates(ctx context.Context, members []raftstore.Member) {
	if now := t.cfg.Replica.State(); now.Version < core.VersionOfCheckpoints || now.Index == t.index || len(members) < 2 {
		return
	}
	index, err := t.propose(ctx, &machine.Checkpoint{})
	if err != nil {
		return // another node leads, and compares
	}
	views := t.awaitApplied(ctx, index, members)
	v := &machine.HashReport{Index: index}
	for _, m := range members {
		progress := views[m.ID].peer.Progress
		if m.ID == t.cfg.NodeID {
			progress = t.cfg.Replica.Progress()
		}
		for _, n := range progress.StateHashes {
			if n.Index == index && t.responds(views, m.ID) {
				v.Hashes = append(v.Hashes, machine.NodeHash{Node: m.ID, Hash: n.Hash})
			}
		}
	}
	if len(v.Hashes) > 1 && len(v.Hashes) <= machine.MaxHashes {
		t.index, _ = t.propose(ctx, v) // after an error, the next check compares again
	}
}

// awaitApplied asks the members until those that answer have applied the entry at index, or
// askTimeout has passed. A member that is further behind is compared next time.
func (t *leaderTerm) awaitApplied(ctx context.Context, index uint64, members []raftstore.Member) map[string]reply {
	ctx, cancel := context.WithTimeout(ctx, askTimeout+t.cfg.SetupAllowance())
	defer cancel()
	for {
		views, behind := t.askAll(ctx, members), false
		for _, m := range members {
			behind = behind || m.ID != t.cfg.NodeID && t.responds(views, m.ID) && views[m.ID].peer.Applied < index
		}
		if !behind {
			return views
		}
		select {
		case <-time.After(askInterval):
		case <-ctx.Done():
			return views
		}
	}
}

// propose commits a command and returns its log index.
func (t *leaderTerm) propose(ctx context.Context, c machine.Command) (index uint64, err error) {
	index, _, err = t.cfg.Log.Propose(ctx, machine.AppendCommand(nil, c))
	return index, err
}

// proposeWallTime commits the time of the wall clock if something changed since the last time.
func (t *leaderTerm) proposeWallTime(ctx context.Context) {
	version, revision := t.cfg.Replica.State().Version, t.cfg.Replica.Journal.LastRevision()
	if version < core.VersionOfWallTime || version == t.version && revision == t.revision {
		return
	}
	if _, err := t.propose(ctx, &machine.WallTime{Now: time.Now().UnixMilli()}); err == nil { // else it is tried again
		t.version, t.revision = version, revision
	}
}
