package etcd

import (
	"context"
	"errors"
	"slices"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// updateAddressAsLeader corrects this member's address in the configuration each time the member becomes etcd's
// leader. It runs until ctx is cancelled.
//
// Usually, coordd's leader updates the address of a node that has moved. However, the moved node may become etcd's
// leader before that happens. Its followers then cannot open streams to it, so it must send each message in a separate
// HTTP request. On a slow network, those requests cannot even keep up with the heartbeats, and coordd would never
// elect a leader.
func (m *Member) updateAddressAsLeader(ctx context.Context) {
	self := m.cfg.Members[slices.IndexFunc(m.cfg.Members, func(n raftstore.Member) bool { return n.ID == m.cfg.NodeID })]
	for {
		_, changed := m.Leads()
		err := errors.Join(retry(ctx, m.updateScheme), retry(ctx, func(ctx context.Context) error { return m.updateAddress(ctx, self) }))
		if err != nil && ctx.Err() == nil {
			m.cfg.Logger.Warn("failed to update this node's address in etcd", "address", self.Address, "err", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// updateAddress proposes this member's address if the member is the leader and the address is not in the
// configuration. It leaves a single-member cluster unchanged. Unlike SetMember, it needs no linearizable read.
func (m *Member) updateAddress(ctx context.Context, self raftstore.Member) error {
	leads, _ := m.Leads()
	members := m.Members()
	if !leads || len(members) < 2 || slices.ContainsFunc(members, func(n raftstore.Member) bool { return n.Address == self.Address }) {
		return nil
	}
	if err := m.cfg.Probe(ctx, self); err != nil {
		sleep.For(ctx, attemptTimeout/2) // the address may be wrong, so do not retry too often
		return err
	}
	_, err := m.client.MemberUpdate(ctx, uint64(m.etcd().MemberID()), []string{m.cfg.peerURL(self)})
	return err
}
