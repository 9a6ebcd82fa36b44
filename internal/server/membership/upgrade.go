package membership

import (
	"cmp"
	"context"
	"fmt"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/raftstore"
)

// memberVersions summarizes the state machine versions that the members support.
type memberVersions struct {
	// common is the highest version that all responding members support, and latest is the highest version that any of
	// them supports.
	common, latest uint64
	oldest         string // a member whose highest version is the common one
	silent         string // a member that did not respond, or ""
	manual         bool   // some member is configured for manual upgrades
}

func (r *Reconciler) versionsOf(members []raftstore.Member, replies map[string]reply) memberVersions {
	v := memberVersions{common: machine.Version, latest: machine.Version, oldest: r.cfg.NodeID, manual: r.cfg.ManualUpgrade}
	for _, m := range members {
		switch p := replies[m.ID].peer; {
		case m.ID == r.cfg.NodeID:
		case !r.responds(replies, m.ID):
			v.silent = cmp.Or(v.silent, m.ID)
		default:
			v.latest, v.manual = max(v.latest, p.Version), v.manual || p.ManualUpgrade
			if p.Version < v.common {
				v.common, v.oldest = p.Version, m.ID
			}
		}
	}
	return v
}

// useInitialVersion upgrades a new cluster to the version that its members reported when they formed the cluster, even
// if some of those members have since failed. An established cluster is never mistaken for a new one, because a leader
// has applied the whole log, including any earlier upgrade.
func (t *leaderTerm) useInitialVersion(ctx context.Context) {
	now, initial := t.cfg.Replica.State().Version, min(t.cfg.InitialVersion(), machine.Version)
	if now == core.FirstVersion && initial > now {
		_, _ = t.propose(ctx, &machine.Upgrade{Version: initial}) // after an error, the next leader retries
	}
}

// upgrade switches the cluster to the newest state machine version that all members support (rule H2), unless a
// member is configured for manual upgrades. It reports whether an automatic upgrade is still pending.
func (t *leaderTerm) upgrade(ctx context.Context, members []raftstore.Member, replies map[string]reply) (expected bool) {
	now, v := t.cfg.Replica.State().Version, t.versionsOf(members, replies)
	possible := v.silent == "" && v.common > now
	switch {
	case v.manual && now > 1: // a new cluster starts at version 1 and has no earlier release to roll back to
		if possible && !t.announced {
			t.cfg.Logger.Info("all members support a newer state machine version, but --manual-upgrade is set; "+
				"to switch, run: coordctl upgrade finish", "version", v.common, "in_use", now)
		}
		t.announced = possible
		return false
	case possible:
		t.cfg.Logger.Info("all members support a newer state machine version; switching to it", "version", v.common)
		if _, err := t.propose(ctx, &machine.Upgrade{Version: v.common}); err != nil {
			t.cfg.Logger.Warn("upgrade", "err", err)
		}
	}
	return t.cfg.Replica.State().Version < machine.Version
}

// NextVersion queries the members and returns the state machine version that the cluster can switch to. It
// returns now, the current version, if no member supports a newer one. If a member prevents the switch, the
// error identifies it.
func (r *Reconciler) NextVersion(ctx context.Context, now uint64) (uint64, error) {
	members := r.cfg.Log.Engine().Members()
	switch v := r.versionsOf(members, r.askAll(ctx, members)); {
	case v.latest <= now:
		return now, nil
	case v.silent != "":
		return 0, rpcerror.New("", fmt.Sprintf("member %s is unreachable", v.silent),
			fmt.Sprintf("start it with the new coordd, or run: coordctl member rm %s", shell.Operand(v.silent)))
	case v.common <= now:
		return 0, rpcerror.New("", fmt.Sprintf("member %s supports only version %d of the state machine", v.oldest, v.common), "upgrade coordd on that member first")
	default:
		return v.common, nil
	}
}
