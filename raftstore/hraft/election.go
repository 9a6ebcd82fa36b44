package hraft

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// The checks of checkedTransport that concern elections.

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
		t.timeouts.backOff(time.Since(sent) * 3 / 2) // if this vote is too late, the next one will not be
	}
	return err
}

// A grantedVote is a vote for another node.
type grantedVote struct {
	term      uint64
	candidate string
}

// protectElection may change raft's response to a request. While a candidate or a node that has voted backs
// off, it grants no pre-votes to rivals. raft would let them interrupt a slow election.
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

// skipDeadConns repeats a request that fails at once. raft's pool may have connections to an earlier process of
// the node, and each of them would cost an election.
func skipDeadConns(send func() error) error {
	began := time.Now()
	for dead := 0; ; dead++ {
		err := send()
		if err == nil || dead == poolSize || errors.Is(err, syscall.ECONNREFUSED) || time.Since(began) > probeTimeout {
			return err
		}
	}
}

// mayCampaign reports whether this node obeys a request to campaign at once. The request has no term, and raft
// obeys it in any state: one that arrives late would depose the next leader, or elect a node that was removed
// (fault 23).
func (t *checkedTransport) mayCampaign(c *raft.TimeoutNowRequest) bool {
	// Such a campaign has no pre-vote. If another one begins after the check of the state, it records its own.
	recorded := t.preVoted.Swap(nil)
	_, leader := t.state.raft.LeaderWithID()
	if t.state.raft.State() == raft.Follower && leader != "" && string(leader) == string(c.ID) && t.state.isVoter(t.state.self) {
		return true
	}
	t.preVoted.CompareAndSwap(nil, recorded)
	return false
}

// asVoter returns the id under which raft must see a candidate. raft refuses a candidate that has no vote in the
// configuration of this node, although that may be out of date and only the candidate can win (fault 21). raft uses
// the id for nothing else. It still refuses a candidate while it knows a leader, and one that lacks entries, such as
// a node that has missed its removal.
func (s raftState) asVoter(candidate []byte) []byte {
	if all := voters(s.raft); len(all) > 0 && !s.isVoter(raft.ServerID(candidate)) {
		return []byte(all[0].ID)
	}
	return candidate
}

// formerLeader returns the leader that raft knows although it is a candidate, if there is one. A candidate can hear
// from a leader and remain a candidate. It then never forgets that leader, and refuses its vote to all other nodes.
// If its own log is too short to win, there may never be a leader again (fault 24).
func (s raftState) formerLeader() (raft.ServerAddress, raft.ServerID) {
	if s.raft.State() != raft.Candidate {
		return "", ""
	}
	return s.raft.LeaderWithID()
}

func (s raftState) isVoter(id raft.ServerID) bool {
	return slices.ContainsFunc(voters(s.raft), func(v raft.Server) bool { return v.ID == id })
}
