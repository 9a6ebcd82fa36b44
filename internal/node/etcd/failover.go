package etcd

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// If the leader's process exits, its operating system closes its connections and refuses new ones. A
// follower that sees both does not wait for the election timeout: it tells Raft to forget the leader, and
// starts a pre-vote.
//
// A member ignores pre-votes while it has a leader, and every heartbeat makes it remember the leader again. An
// election therefore starts only if a majority of the voters get "connection refused" from the leader's port.
// Slow disks, slow links and lost packets never trigger one.

const (
	// An exiting process may still accept connections and then reset them, so a follower repeats its probe.
	probeInterval = 5 * time.Millisecond

	// campaignStagger is the delay between the campaigns of different voters, which avoids split votes. Twice
	// the duration of the probe is added to it, to allow for a campaign's round trips.
	campaignStagger = 60 * time.Millisecond
)

// replaceDeadLeaders starts an election whenever the leader's process exits, until ctx is cancelled.
func (m *Member) replaceDeadLeaders(ctx context.Context) {
	for {
		select {
		case <-m.peers.streamClosed:
		case <-ctx.Done():
			return
		}
		s := m.etcd()
		term, leader := s.Term(), s.Cluster().Member(s.Leader())
		if leader == nil || leader.ID == s.MemberID() || len(leader.PeerURLs) == 0 {
			continue
		}
		if roundTrip, refused := m.probe(ctx, parsePeerURL(leader.PeerURLs[0])); refused && s.Leader() == leader.ID && s.Term() == term {
			m.campaignAgainst(ctx, leader.ID, campaignStagger+2*roundTrip)
		}
	}
}

// probe reports whether a node's peer port refuses connections, and how long the refusal took. It gives up
// when a regular election is almost due.
func (m *Member) probe(ctx context.Context, node raftstore.Member) (roundTrip time.Duration, refused bool) {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.ElectionTimeout*3/5)
	defer cancel()
	for {
		began := time.Now()
		err := m.cfg.Probe(ctx, node)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return time.Since(began), true
		}
		if err == nil || !sleep.For(ctx, probeInterval) {
			return 0, false
		}
	}
}

// campaignAgainst makes Raft forget the dead leader, waits for this member's turn, and then campaigns. It does not
// campaign if another voter has won the election during the wait. It campaigns only once, because a second attempt
// would abort an election that is waiting for a slow disk.
func (m *Member) campaignAgainst(ctx context.Context, dead types.ID, stagger time.Duration) {
	s := m.etcd()
	var voters []types.ID
	for _, member := range s.Cluster().Members() { // sorted by id
		if !member.IsLearner && member.ID != dead {
			voters = append(voters, member.ID)
		}
	}
	rank := slices.Index(voters, s.MemberID())
	if rank < 0 {
		return
	}
	if m.cfg.CaughtUp != nil && !m.cfg.CaughtUp() {
		rank += len(voters)
	}
	m.cfg.Logger.Info("the leader's process has ended", "leader", dead.String())
	m.stepRaft(ctx, raftpb.MsgForgetLeader)
	// Even the first voter waits, so that the others can finish their probes.
	if sleep.For(ctx, stagger/2+time.Duration(rank)*stagger) && (s.Lead() == raft.None || s.Leader() == dead) {
		m.stepRaft(ctx, raftpb.MsgHup)
	}
}

// stepRaft passes a local message to Raft, as raft.Node's ForgetLeader and Campaign do. etcd does not export
// its Node, and Raft drops a local message unless its sender is local too.
func (m *Member) stepRaft(ctx context.Context, kind raftpb.MessageType) {
	s := m.etcd()
	// If this fails, the election timeout still triggers an election.
	_ = s.Process(ctx, &raftpb.Message{Type: &kind, From: new(raft.LocalApplyThread), To: new(uint64(s.MemberID()))})
}
