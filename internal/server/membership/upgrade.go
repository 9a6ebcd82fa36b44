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

// upgrade switches the cluster to the newest state machine version that all members support (rule H2), unless a
// member is configured for manual upgrades. It reports whether an automatic upgrade is still pending.
//
// No call is served below core.OldestServed, so two switches wait neither for an operator nor for members that are down.
// A new cluster switches to the newest version that its responding members support. Data from before the previous
// release switches to core.OldestServed, once a majority is known to support it.
func (t *leaderTerm) upgrade(ctx context.Context, members []raftstore.Member, replies map[string]reply) (expected bool) {
	now, v := t.cfg.Replica.State().Version, t.versionsOf(members, replies)
	possible := v.silent == "" && v.common > now
	reachable, voters := t.countVoters(replies, members, "")
	switch {
	case v.common < core.OldestServed: // this node exits when it finds such a member
	case now == core.FirstVersion, possible && !v.manual:
		t.switchTo(ctx, v.common)
	case now < core.OldestServed && 2*reachable > voters:
		t.switchTo(ctx, core.OldestServed)
	case v.manual && now >= core.OldestServed:
		if possible && !t.announced {
			t.cfg.Logger.Info("all members support a newer state machine version, but --manual-upgrade is set; "+
				"to switch, run: coordctl upgrade finish", "version", v.common, "in_use", now)
		}
		t.announced = possible
		return false
	}
	return t.cfg.Replica.State().Version < machine.Version
}

func (t *leaderTerm) switchTo(ctx context.Context, version uint64) {
	t.cfg.Logger.Info("switching to a newer state machine version", "version", version)
	if _, err := t.propose(ctx, &machine.Upgrade{Version: version}); err != nil {
		t.cfg.Logger.Warn("upgrade", "err", err)
	}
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
