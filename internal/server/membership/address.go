package membership

import (
	"context"

	"coordd.dev/raftstore"
)

// updateAddress changes the address of a member that has moved. It first verifies that the node at the new address is
// that member. If another member is listed at that address, the other member has therefore left it.
func (t *leaderTerm) updateAddress(ctx context.Context, m raftstore.Member) error {
	at := t.cfg.Heard(m.ID)
	if at == "" || at == m.Address {
		return nil
	}
	p, err := t.cfg.Ask(ctx, at)
	if err != nil || p.NodeID != m.ID || p.ClusterID != t.cfg.ClusterID {
		return nil // the next check retries
	}
	for _, other := range t.cfg.Log.Engine().Members() { // this check may have changed addresses already
		if other.Address == at && other.ID != m.ID {
			if err := t.markMoved(ctx, other); err != nil {
				return err
			}
		}
	}
	t.cfg.Logger.Info("member has moved", "node", m.ID, "from", m.Address, "to", at)
	m.Address = at
	return t.cfg.Log.Engine().SetMember(ctx, m)
}

// markMissing marks the addresses of the members that have moved to unknown addresses, and reports whether it succeeded.
// It must succeed before any address is updated, because the outdated addresses are the only evidence of the move.
func (t *leaderTerm) markMissing(ctx context.Context) bool {
	for _, m := range t.cfg.Log.Engine().Members() {
		if t.cfg.Heard(m.ID) != m.Address+raftstore.MovedMark {
			continue
		}
		if err := t.markMoved(ctx, m); err != nil {
			if ctx.Err() == nil {
				t.cfg.Logger.Warn("failed to reconcile member", "node", m.ID, "err", err)
			}
			return false
		}
	}
	return true
}

func (t *leaderTerm) markMoved(ctx context.Context, m raftstore.Member) error {
	t.cfg.Logger.Info("member has left its address", "node", m.ID, "address", m.Address)
	m.Address += raftstore.MovedMark
	return t.cfg.Log.Engine().SetMember(ctx, m)
}
