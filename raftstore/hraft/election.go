package hraft

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// Errors returned by checkedTransport's election checks.

var (
	errLogChanged = errors.New("the log has changed since the pre-vote")
	errNoVote     = errors.New("this node is not a voter")
	errNoCampaign = errors.New("refusing to start an election: this node is not a voting follower of the sender")
)

// RequestPreVote implements [raft.WithPreVote].
func (t *checkedTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, a *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if !isConsentRequest(a) {
		t.preVoted.Store(&position{a.LastLogIndex, a.LastLogTerm})
	}
	sent := time.Now()
	err := skipDeadConns(func() error { return t.WithPreVote.RequestPreVote(id, to, a, r) })
	if err == nil {
		t.timeouts.observeRoundTrip(id, sent)
	}
	return err
}

// RequestVote implements [raft.Transport]. If the log has changed since the pre-vote, it does not send
// the request.
//
// The check is needed because raft computes the quorum size only once, before the pre-vote. If the
// node then installs a snapshot that changes the membership, raft continues the election with the old
// quorum size. As a result, the node could be elected by a minority of a cluster that has grown (fault
// 20), or keep campaigning after it has been removed.
func (t *checkedTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, a *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if then := t.preVoted.Load(); then != nil && *then != (position{a.LastLogIndex, a.LastLogTerm}) {
		return errLogChanged
	}
	<-t.serving
	if !t.state.isVoter(t.state.self) {
		return errNoVote
	}
	sent := time.Now()
	err := skipDeadConns(func() error { return t.Transport.RequestVote(id, to, a, r) })
	if err == nil && r.Granted {
		t.timeouts.observeVote(sent)
	}
	return err
}

// A grantedVote is a vote for another node.
type grantedVote struct {
	term      uint64
	candidate string
}

// protectElection denies pre-votes to rival candidates by modifying raft's response, because raft would otherwise let
// rivals interrupt a slow election. The protection applies only while this node is backing off.
//
// If this node has voted for another node in the current term, all candidates except that node are rivals. Otherwise,
// other candidates are rivals only if this node is itself a candidate.
func (t *checkedTransport) protectElection(request, response any) {
	switch c := request.(type) {
	case *raft.RequestVoteRequest:
		if r, ok := response.(*raft.RequestVoteResponse); ok && r.Granted {
			t.voted = grantedVote{c.Term, string(c.ID)}
		}
	case *raft.RequestPreVoteRequest:
		if r, ok := response.(*raft.RequestPreVoteResponse); ok && t.timeouts.isBackingOff() {
			isRival := t.state.raft.State() == raft.Candidate
			if t.voted.term == t.state.raft.CurrentTerm() {
				isRival = t.voted.candidate != string(c.ID)
			}
			r.Granted = r.Granted && !isRival
		}
	}
}

// TimeoutNow implements [raft.Transport].
func (t *checkedTransport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, a *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	return skipDeadConns(func() error { return t.Transport.TimeoutNow(id, to, a, r) })
}

// skipDeadConns retries a request that fails immediately. raft's pool may still hold connections to the peer's
// previous process, and each of them would make one election fail.
func skipDeadConns(send func() error) error {
	began := time.Now()
	for dead := 0; ; dead++ {
		err := send()
		if err == nil || dead == poolSize || errors.Is(err, syscall.ECONNREFUSED) || time.Since(began) > probeTimeout {
			return err
		}
	}
}

// mayCampaign reports whether this node should obey a TimeoutNow request. The request carries no term, and raft
// obeys it in any state. A delayed request could therefore depose the next leader, or elect a node that has been
// removed (fault 23).
func (t *checkedTransport) mayCampaign(c *raft.TimeoutNowRequest) bool {
	// An election started by TimeoutNow skips the pre-vote, so clear the log position from the previous pre-vote (see
	// RequestVote). If an ordinary election starts after the check below, its pre-vote records a new position.
	recorded := t.preVoted.Swap(nil)
	_, leader := t.state.raft.LeaderWithID()
	if t.state.raft.State() == raft.Follower && leader != "" && string(leader) == string(c.ID) && t.state.isVoter(t.state.self) {
		return true
	}
	t.preVoted.CompareAndSwap(nil, recorded)
	return false
}

// asVoter returns the candidate id to pass to raft. If the candidate is not a voter in this node's configuration,
// raft rejects it. However, that configuration may be outdated, and the candidate may be the only node that can win
// (fault 21). asVoter therefore substitutes the id of a known voter. raft uses the id only for this check.
//
// raft still rejects the candidate if this node knows a leader, or if the candidate's log lacks entries. A removed
// node that never learned of its removal is rejected for the second reason.
func (s raftState) asVoter(candidate []byte) []byte {
	if all := voters(s.raft); len(all) > 0 && !s.isVoter(raft.ServerID(candidate)) {
		return []byte(all[0].ID)
	}
	return candidate
}

// formerLeader returns the leader that raft still remembers while this node is a candidate, if any. A candidate can
// hear from a leader and yet remain a candidate. It then never forgets that leader, and denies its vote to all
// other nodes. If its own log is too short to win, the cluster may never elect a leader again (fault 24).
func (s raftState) formerLeader() (raft.ServerAddress, raft.ServerID) {
	if s.raft.State() != raft.Candidate {
		return "", ""
	}
	return s.raft.LeaderWithID()
}

func (s raftState) isVoter(id raft.ServerID) bool {
	return slices.ContainsFunc(voters(s.raft), func(v raft.Server) bool { return v.ID == id })
}
