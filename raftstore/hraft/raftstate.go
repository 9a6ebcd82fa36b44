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

// termAt returns the term of an entry that is in the log or ends the newest snapshot, and 0 for all others.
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

// hasEntry reports whether the log or a restored snapshot has the entry.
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

// checkRequest calls checkApplied for all entries that a request names.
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

// corrected returns a request that has passed checkRequest as raft must see it.
func (s raftState) corrected(c *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	r := *c
	// A request proves that the logs agree only up to its last entry. raft would commit up to the end of its
	// own log, which may have entries of a deposed leader (fault 16).
	r.LeaderCommitIndex = min(c.LeaderCommitIndex, c.PrevLogEntry+uint64(len(c.Entries)))
	// Entries that this node has applied need no comparison. raft would look for them in the log, and refuse the
	// request if they are only in a snapshot. The leader would then send its snapshot again and again (fault 3).
	if applied := s.raft.AppliedIndex(); c.PrevLogEntry <= applied {
		r.PrevLogEntry, r.PrevLogTerm = 0, 0
		r.Entries = c.Entries[min(applied-c.PrevLogEntry, uint64(len(c.Entries))):]
	}
	return &r
}

// leadsIn reports whether raft leads in a term that it has entered before. See readState for the order of the
// reads.
func leadsIn(r *raft.Raft, term uint64) bool {
	return r.State() == raft.Leader && r.CurrentTerm() == term
}

// servers returns raft's latest configuration, which the caller must not change.
func servers(r *raft.Raft) []raft.Server { return r.GetConfiguration().Configuration().Servers }

// voters returns the nodes that have a vote in raft's latest configuration.
func voters(r *raft.Raft) (all []raft.Server) {
	for _, s := range servers(r) {
		if s.Suffrage == raft.Voter {
			all = append(all, s)
		}
	}
	return all
}
