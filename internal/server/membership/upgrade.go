package membership

import (
	"cmp"
	"context"
	"fmt"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/operror"
	"coordd.dev/internal/shell"
	"coordd.dev/raftstore"
)

// memberVersions sums up which versions of the machine the members know.
type memberVersions struct {
	common, latest uint64 // that all of those know that answer, and that one of them knows
	oldest         string // a member that knows only common
	silent         string // a member that does not answer, or ""
	manual         bool   // a member leaves the switch to an operator
}

func (r *Reconciler) versionsOf(members []raftstore.Member, views map[string]reply) memberVersions {
	v := memberVersions{common: machine.Version, latest: machine.Version, oldest: r.cfg.NodeID, manual: r.cfg.ManualUpgrade}
	for _, m := range members {
		switch p := views[m.ID].peer; {
		case m.ID == r.cfg.NodeID:
		case !r.responds(views, m.ID):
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

// useInitialVersion switches a new cluster to the version that its members reported when they formed it, even if
// some of them have failed since. A leader has applied the whole log, so an established cluster never looks new.
func (t *leaderTerm) useInitialVersion(ctx context.Context) {
	now, initial := t.cfg.Replica.State().Version, min(t.cfg.InitialVersion(), machine.Version)
	if now == core.FirstVersion && initial > now {
		_, _ = t.propose(ctx, &machine.Upgrade{Version: initial}) // after an error, the next leader retries
	}
}

// upgrade has the cluster use the newest version of the machine that all members know (rule H2), unless one of
// them leaves that to an operator. It reports whether the next check may find a switch to make.
func (t *leaderTerm) upgrade(ctx context.Context, members []raftstore.Member, views map[string]reply) (expected bool) {
	now, v := t.cfg.Replica.State().Version, t.versionsOf(members, views)
	possible := v.silent == "" && v.common > now
	switch {
	case v.manual && now > 1: // a new cluster begins with version 1, and has no release to return to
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

// NextVersion asks the members, and returns the version of the machine to which the cluster can switch from
// the version now. That is now itself if no member knows a newer one. An error names the member that prevents
// the switch.
func (r *Reconciler) NextVersion(ctx context.Context, now uint64) (uint64, error) {
	members := r.cfg.Log.Engine().Members()
	switch v := r.versionsOf(members, r.askAll(ctx, members)); {
	case v.latest <= now:
		return now, nil
	case v.silent != "":
		return 0, operror.New("", fmt.Sprintf("member %s is unreachable", v.silent),
			fmt.Sprintf("start it with the new coordd, or run: coordctl member rm %s", shell.Operand(v.silent)))
	case v.common <= now:
		return 0, operror.New("", fmt.Sprintf("member %s supports only version %d of the state machine", v.oldest, v.common), "upgrade coordd on that member first")
	default:
		return v.common, nil
	}
}
