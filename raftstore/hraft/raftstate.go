package hraft

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// A raftState exposes the current Raft state, so that checkedTransport can validate a leader's
// requests.
type raftState struct {
	self      raft.ServerID
	raft      *raft.Raft
	logs      raft.LogStore
	snapshots raft.SnapshotStore
}

// termAt returns the term of the entry at index, if that entry is in the log or is the last entry of the
// newest snapshot. Otherwise, it returns 0.
func (s raftState) termAt(index uint64) uint64 {
	var entry raft.Log
	if s.logs.GetLog(index, &entry) == nil {
		return entry.Term
	}
	if at, err := newestPosition(s.snapshots); err == nil && at.index == index {
		return at.term
	}
	return 0
}

// hasEntry reports whether the log or a restored snapshot contains the entry.
func (s raftState) hasEntry(index, term uint64) bool {
	var entry raft.Log
	return s.logs.GetLog(index, &entry) == nil && entry.Term == term || s.raft.AppliedIndex() >= index
}

// checkApplied returns ErrDamaged if the leader's log conflicts with an entry already applied on this
// node. The node cannot accept the leader's entries or snapshot, because the Machine cannot undo an
// applied entry. Such a conflict indicates corruption: any leader in the current or a later term must
// have every committed entry.
func (s raftState) checkApplied(leaderTerm uint64, theirs position) error {
	if theirs.index == 0 || theirs.index > s.raft.AppliedIndex() {
		return nil
	}
	ours := s.termAt(theirs.index)
	if ours == 0 || ours == theirs.term || leaderTerm < s.raft.CurrentTerm() {
		return nil
	}
	return fmt.Errorf("%w: this node has applied entry %d of term %d, but the leader's entry at that index has term %d",
		ErrDamaged, theirs.index, ours, theirs.term)
}

// checkRequest calls checkApplied for every entry that a request contains or refers to.
func (s raftState) checkRequest(command any) error {
	switch c := command.(type) {
	case *raft.AppendEntriesRequest:
		for _, l := range c.Entries {
			if err := s.checkApplied(c.Term, position{l.Index, l.Term}); err != nil {
				return err
			}
		}
		return s.checkApplied(c.Term, position{c.PrevLogEntry, c.PrevLogTerm})
	case *raft.InstallSnapshotRequest:
		return s.checkApplied(c.Term, position{c.LastLogIndex, c.LastLogTerm})
	}
	return nil
}

// corrected returns a copy of a request, adjusted to work around two bugs in raft. The request must have
// passed checkRequest.
func (s raftState) corrected(c *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	r := *c
	// A request proves that the two logs agree only up to the request's last entry. raft would commit up to the end
	// of this node's log, which may contain entries from a deposed leader (fault 16).
	r.LeaderCommitIndex = min(c.LeaderCommitIndex, c.PrevLogEntry+uint64(len(c.Entries)))
	// Remove the entries that this node has already applied, because they need no comparison. Otherwise, raft would
	// look for them in the log, and reject the request if they are only in a snapshot. The leader would then resend
	// its snapshot forever (fault 3).
	if applied := s.raft.AppliedIndex(); c.PrevLogEntry <= applied {
		r.PrevLogEntry, r.PrevLogTerm = 0, 0
		r.Entries = c.Entries[min(applied-c.PrevLogEntry, uint64(len(c.Entries))):]
	}
	return &r
}

// leadsIn reports whether this node is the leader in the given term. The term must not be later than raft's current
// term. See readState for why the order of the reads matters.
func leadsIn(r *raft.Raft, term uint64) bool {
	return r.State() == raft.Leader && r.CurrentTerm() == term
}

// servers returns raft's latest configuration, which the caller must not modify.
func servers(r *raft.Raft) []raft.Server { return r.GetConfiguration().Configuration().Servers }

// voters returns the voters in raft's latest configuration.
func voters(r *raft.Raft) (all []raft.Server) {
	for _, s := range servers(r) {
		if s.Suffrage == raft.Voter {
			all = append(all, s)
		}
	}
	return all
}
