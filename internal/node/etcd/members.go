package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	servererrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.uber.org/zap"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog/etcderr"
)

const (
	attemptTimeout = time.Second // timeout for the first attempt at a membership change
	retryInterval  = 50 * time.Millisecond
)

// Members returns this member's view of the configuration, sorted by id.
func (m *Member) Members() []raftstore.Member {
	var members []raftstore.Member
	for _, member := range m.etcd().Cluster().Members() {
		if len(member.PeerURLs) == 0 {
			continue // not a coordd node
		}
		node := parsePeerURL(member.PeerURLs[0])
		node.Voter = !member.IsLearner
		members = append(members, node)
	}
	slices.SortFunc(members, func(a, b raftstore.Member) int { return cmp.Compare(a.ID, b.ID) })
	return members
}

// SetMember adds a node as a learner, changes a member's address, or promotes a learner to a voter. It never
// demotes a voter. It returns once this member has applied the change. SetMember is idempotent, and must be
// retried if the learner was not yet ready for promotion.
func (m *Member) SetMember(ctx context.Context, want raftstore.Member) error {
	urls := []string{m.cfg.peerURL(want)}
	err := retry(ctx, func(ctx context.Context) error {
		id, current, err := m.findMember(ctx, want.ID)
		switch {
		case err != nil:
			return err
		case id == 0:
			_, err = m.client.MemberAddAsLearner(ctx, urls)
			return err
		case current.Address != want.Address:
			if _, err := m.client.MemberUpdate(ctx, id, urls); err != nil {
				return err
			}
		}
		if want.Voter && !current.Voter {
			_, err = m.client.MemberPromote(ctx, id)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("set member %s: %w", want.ID, err)
	}
	return nil
}

// RemoveMember removes a node. It succeeds even if the node is not a member.
func (m *Member) RemoveMember(ctx context.Context, nodeID string) error {
	err := retry(ctx, func(ctx context.Context) error {
		id, _, err := m.findMember(ctx, nodeID)
		if err == nil && id != 0 {
			_, err = m.client.MemberRemove(ctx, id)
		}
		return err
	})
	if err != nil && !errors.Is(err, rpctypes.ErrMemberNotFound) {
		return fmt.Errorf("remove member %s: %w", nodeID, err)
	}
	return nil
}

// retry calls f until it succeeds or fails permanently. The outcome of a failed attempt may be unknown, so f must first
// check whether the change has happened. If a learner is not ready, retry returns that error: catching up may take
// minutes, so the caller decides whether to wait.
//
// Raft silently drops a membership change if another one is pending or the leader changes, and etcd then waits forever.
// Each attempt therefore has a timeout, which doubles whenever it expires.
func retry(ctx context.Context, f func(context.Context) error) error {
	for timeout := attemptTimeout; ; {
		try, cancel := context.WithTimeout(ctx, timeout)
		err := f(try)
		if try.Err() != nil {
			timeout *= 2
		}
		cancel()
		if err == nil || etcderr.Classify(err) == etcderr.Permanent || errors.Is(err, rpctypes.ErrMemberLearnerNotReady) {
			return err
		}
		if !sleep.For(ctx, retryInterval) {
			return fmt.Errorf("%w: %w: %w", raftstore.ErrUnknown, context.Cause(ctx), err)
		}
	}
}

// findMember looks up a node in the cluster's member list. It returns the node's etcd member id, or 0 if the
// node is not a member.
func (m *Member) findMember(ctx context.Context, nodeID string) (id uint64, member raftstore.Member, err error) {
	list, err := m.client.MemberList(ctx)
	if err != nil {
		return 0, member, err
	}
	i := slices.IndexFunc(list.Members, func(e *etcdserverpb.Member) bool {
		return len(e.PeerURLs) > 0 && parsePeerURL(e.PeerURLs[0]).ID == nodeID
	})
	if i < 0 {
		return 0, member, nil
	}
	member = parsePeerURL(list.Members[i].PeerURLs[0])
	member.Voter = !list.Members[i].IsLearner
	return list.Members[i].ID, member, nil
}

// Leads reports whether this member is etcd's leader. The channel is closed when that may have changed.
func (m *Member) Leads() (bool, <-chan struct{}) {
	changed := m.leaderChanged.Receive() // subscribe before checking, so that no change is missed
	s := m.etcd()
	return s.Leader() == s.MemberID() && !m.stopped(), changed
}

// Transfer transfers etcd's leadership to the given node, or to any other voter if nodeID is empty. It returns
// nil as soon as this member is not the leader. It times out after one election timeout or maxTransferTime,
// whichever is shorter.
func (m *Member) Transfer(ctx context.Context, nodeID string) error {
	ctx, cancel := context.WithTimeout(ctx, min(m.cfg.ElectionTimeout, maxTransferTime))
	defer cancel()
	s := m.etcd()
	move := func() error { return moveToAnyVoter(ctx, s) }
	if nodeID != "" {
		id, _, err := m.findMember(ctx, nodeID)
		if err != nil {
			return fmt.Errorf("transfer etcd's leadership: %w", err)
		}
		move = func() error { return s.MoveLeader(ctx, uint64(s.MemberID()), id) }
	}
	moved := make(chan error, 1)
	s.GoAttach(func() { moved <- move() })
	for {
		leads, changed := m.Leads()
		if !leads {
			return nil
		}
		select {
		case <-changed: // usually ready before the moved channel, because etcd polls for the new leader
		case err := <-moved:
			return err
		case <-ctx.Done():
			return fmt.Errorf("transfer etcd's leadership: %w", context.Cause(ctx))
		}
	}
}

// moveToAnyVoter lets etcd choose its next leader. It may continue to block after ctx is done.
//
// After one failed request to a peer, etcd considers that peer inactive until it reconnects, even if the peer's streams
// still work. If etcd therefore finds no candidate, moveToAnyVoter tries a random voter.
func moveToAnyVoter(ctx context.Context, s *etcdserver.EtcdServer) error {
	err := s.TryTransferLeadershipOnShutdown()
	if !errors.Is(err, servererrors.ErrUnhealthy) {
		return err
	}
	others := slices.DeleteFunc(s.Cluster().Members(), func(m *membership.Member) bool { return m.IsLearner || m.ID == s.MemberID() })
	if len(others) == 0 {
		return err
	}
	return s.MoveLeader(ctx, uint64(s.MemberID()), uint64(others[rand.N(len(others))].ID))
}

// AlwaysAlone reports whether the cluster never had another member. etcd remembers the members that
// were removed.
func (m *Member) AlwaysAlone() bool {
	s, err := m.beginCall(context.Background()) // prevents a restart, which would close the database
	if err != nil {
		return false
	}
	defer s.calls.Done()
	if len(m.Members()) != 1 || m.stopped() {
		return false // a snapshot from another member could replace and close the database during the read
	}
	members, removed := schema.NewMembershipBackend(zap.NewNop(), s.etcd.Server.Backend()).MustReadMembersFromBackend()
	return len(members) == 1 && len(removed) == 0
}

var errNotAlone = errors.New("the cluster has had other members")

// checkAlone returns errNotAlone if a stopped member's database lists any other current or former member.
func checkAlone(dir string, logger *zap.Logger) error {
	database := datadir.ToBackendFileName(dir)
	if _, err := os.Stat(database); err != nil {
		return nil // opening the database would create it; etcd decides whether it may be missing
	}
	b := backend.NewDefaultBackend(logger, database)
	defer b.Close()
	if members, removed := schema.NewMembershipBackend(logger, b).MustReadMembersFromBackend(); len(members)+len(removed) > 1 {
		return errNotAlone
	}
	return nil
}
