package hraft

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// The methods of checkedTransport by which a leader sends its log. raft calls them from one goroutine for each
// follower, and from another one for the heartbeats to it.

const (
	// The pauses between two probes of a follower grow from minResendPause to maxResendPause.
	minResendPause = time.Millisecond
	maxResendPause = 100 * time.Millisecond

	// A request to a follower that is far behind grows until it reaches one of these limits.
	catchUpEntries = 4 << 10
	catchUpBytes   = 1 << 20
)

var (
	errDeposed      = errors.New("this node no longer leads in the term of the request")
	errNotCommitted = errors.New("the removal of the node was not committed")
)

// AppendEntries is part of raft.Transport. It may change the entries of the request, from which raft
// concludes afterwards how far the follower has got.
//
// It returns a success only once this node has written the entries too, see overlappedLog.
func (t *checkedTransport) AppendEntries(id raft.ServerID, address raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	<-t.serving
	to := raft.Server{ID: id, Address: address}
	if a.PrevLogEntry == 0 && len(a.Entries) == 0 { // a heartbeat
		return t.send(to, a, r)
	}
	if !t.state.isVoter(id) && !t.awaitFirstCommit(a.Term) {
		return errDeposed
	}
	t.extend(a)
	if !t.awaitRemoval(id, a) {
		return errNotCommitted
	}
	err := t.send(to, a, r)
	if err != nil && r.Term == 0 { // a response has a term, also one with an error
		// raft would pause for up to 10 s after an error, even if the follower returns meanwhile (fault 17).
		// So it gets the response to a request without entries instead, as soon as there is one.
		a.Entries, a.LeaderCommitIndex = nil, 0
		return t.probe(to, a, r)
	}
	if err != nil || len(a.Entries) == 0 {
		return err
	}
	return t.log.awaitWritten(a.Entries[len(a.Entries)-1].Index)
}

// InstallSnapshot is part of raft.Transport. After an error it waits until the follower answers again, as
// AppendEntries does. The follower may have the snapshot by then, if it was only slow.
func (t *checkedTransport) InstallSnapshot(id raft.ServerID, address raft.ServerAddress, a *raft.InstallSnapshotRequest,
	r *raft.InstallSnapshotResponse, data io.Reader,
) error {
	<-t.serving
	if !leadsIn(t.state.raft, a.Term) { // the snapshot may be of a later term, see send
		return errDeposed
	}
	err := t.Transport.InstallSnapshot(id, address, a, r, data)
	if err == nil {
		return nil
	}
	question := &raft.AppendEntriesRequest{RPCHeader: a.RPCHeader, Term: a.Term, PrevLogEntry: a.LastLogIndex, PrevLogTerm: a.LastLogTerm}
	var answer raft.AppendEntriesResponse
	if t.probe(raft.Server{ID: id, Address: address}, question, &answer) != nil || !answer.Success {
		return err
	}
	r.Term, r.Success = answer.Term, true
	return nil
}

// AppendEntriesPipeline is part of raft.Transport. Without a pipeline, raft calls AppendEntries. If a response
// is bad while the next request is sent, raft's pipeline hangs, and with it the follower and the shutdown.
// raftstore has only one entry in flight and gains nothing from pipelines.
func (t *checkedTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// send sends a request once, unless this node has lost its term. raft goes on reading the log for a follower
// while the next leader overwrites it, and would send a mixture of both logs (fault 19). A node that still leads
// has not deleted the end of its log since the term began.
func (t *checkedTransport) send(to raft.Server, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	*r = raft.AppendEntriesResponse{}
	if !leadsIn(t.state.raft, a.Term) {
		return errDeposed
	}
	return t.Transport.AppendEntries(to.ID, to.Address, a, r)
}

// probe sends a request without entries until the follower responds. It returns the last error if the term
// ends, or if the follower leaves the configuration or gets another address.
func (t *checkedTransport) probe(to raft.Server, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (err error) {
	t.repeat(a.Term, func() bool {
		err = t.send(to, a, r)
		return err == nil || !slices.ContainsFunc(servers(t.state.raft), func(s raft.Server) bool {
			return s.ID == to.ID && s.Address == to.Address
		})
	})
	return err
}

// awaitLog reports whether a follower confirms, before ctx ends, that it has all entries that are now in the
// log. a is a heartbeat, which awaitLog turns into that question.
func (t *checkedTransport) awaitLog(ctx context.Context, to raft.Server, a *raft.AppendEntriesRequest) bool {
	a.PrevLogEntry = t.state.raft.LastIndex()
	if t.log.awaitWritten(a.PrevLogEntry) != nil {
		return false
	}
	if a.PrevLogTerm = t.state.termAt(a.PrevLogEntry); a.PrevLogTerm == 0 {
		return false
	}
	var r raft.AppendEntriesResponse
	t.repeat(a.Term, func() bool { return ctx.Err() != nil || t.send(to, a, &r) == nil && r.Success })
	return r.Success
}

// awaitRemoval holds back an entry that removes the follower until it is committed, and reports whether the
// request may be sent. raft never campaigns once it has such an entry. The follower would still refuse its vote
// to all nodes that lack the entry, and they may need that vote if the leader fails (fault 22).
func (t *checkedTransport) awaitRemoval(id raft.ServerID, a *raft.AppendEntriesRequest) bool {
	for _, l := range slices.Backward(a.Entries) {
		if l.Type == raft.LogConfiguration && l.Term == a.Term { // a node that an earlier leader removed gets no entries
			isMember := slices.ContainsFunc(raft.DecodeConfiguration(l.Data).Servers, func(s raft.Server) bool { return s.ID == id })
			return isMember || t.repeat(a.Term, func() bool { return t.state.raft.CommitIndex() >= l.Index })
		}
	}
	return true
}

// awaitFirstCommit waits until an entry of the term is committed, and reports whether this node has led until then.
// A node without a vote gets no entries before that. Its log could otherwise be newer than that of every voter that
// survives this leader. It would neither campaign nor vote for the others. One of them needs that vote if it has
// an uncommitted entry that promotes the node (fault 25).
func (t *checkedTransport) awaitFirstCommit(term uint64) bool {
	return t.repeat(term, func() bool { return t.state.termAt(t.state.raft.CommitIndex()) == term })
}

// repeat calls done, with growing pauses, until it returns true. It returns false if this node stops leading in
// the term before that.
func (t *checkedTransport) repeat(term uint64, done func() bool) bool {
	for pause := minResendPause; !done(); pause = min(2*pause, maxResendPause) {
		if !leadsIn(t.state.raft, term) {
			return false
		}
		select {
		case <-time.After(pause):
		case <-t.stop:
			return false
		}
	}
	return true
}

// extend adds further entries to a request that raft has filled. Each request costs the follower a sync of its
// disk. A higher maxAppendEntries would not limit the size, and raft would allocate room for so many entries for
// each commit.
func (t *checkedTransport) extend(a *raft.AppendEntriesRequest) {
	if len(a.Entries) < maxAppendEntries {
		return
	}
	size := 0
	for _, l := range a.Entries {
		size += len(l.Data)
	}
	for last := t.state.raft.LastIndex(); len(a.Entries) < catchUpEntries && size < catchUpBytes; {
		next, l := a.Entries[len(a.Entries)-1].Index+1, new(raft.Log)
		if next > last || t.log.GetLog(next, l) != nil {
			return
		}
		a.Entries = append(a.Entries, l)
		size += len(l.Data)
	}
}
