package hraft

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// This file contains the checkedTransport methods for log replication. raft calls them from two
// goroutines per follower: one for entries and one for heartbeats.

const (
	// When the leader probes an unresponsive follower, the delay between attempts grows from
	// minResendPause to maxResendPause.
	minResendPause = time.Millisecond
	maxResendPause = 100 * time.Millisecond

	// These constants limit the size of a request to a follower that is far behind. A request may exceed catchUpBytes
	// by at most one entry.
	catchUpEntries = 4 << 10
	catchUpBytes   = 1 << 20
)

var (
	errDeposed      = errors.New("this node is no longer the leader of the request's term")
	errNotCommitted = errors.New("the removal of the node was not committed")
	errRemoved      = errors.New("the node is being removed")

	errHeartbeatFailed = errors.New("a heartbeat failed while the snapshot was being sent")
)

// AppendEntries implements [raft.Transport]. It may modify a.Entries, which raft reads afterwards to
// update the follower's match index.
//
// It reports success only after the entries are also on the leader's disk. See overlappedLog.
func (t *checkedTransport) AppendEntries(id raft.ServerID, address raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	<-t.serving
	to := raft.Server{ID: id, Address: address}
	if isHeartbeat(a) {
		// raft continues to send heartbeats while awaitRemoval withholds entries. They would make the node look up to date.
		if !slices.ContainsFunc(servers(t.state.raft), func(s raft.Server) bool { return s.ID == id }) {
			return errRemoved
		}
		return t.renewLease(to, a, r)
	}
	if t.holdIfIdle(id, a) {
		*r = raft.AppendEntriesResponse{Term: a.Term, Success: true}
		return nil
	}
	// If the request shows that an entry from this term is committed, there is no need to read the configuration.
	committedInTerm := a.PrevLogTerm == a.Term && a.PrevLogEntry <= a.LeaderCommitIndex
	if !committedInTerm && !t.state.isVoter(id) && !t.awaitFirstCommit(a.Term) {
		return errDeposed
	}
	t.extend(a)
	if !t.awaitRemoval(id, a) {
		return errNotCommitted
	}
	err := t.sendInParts(to, a, r)
	if err != nil && r.Term == 0 { // no response: even an error response carries a term
		// If this method returns an error, raft backs off for up to 10 s, even if the follower
		// recovers sooner (fault 17). To avoid that delay, probe the follower with empty requests
		// until it responds, and return that response instead of the error.
		a.Entries, a.LeaderCommitIndex = nil, 0
		return t.probe(to, a, r)
	}
	if err != nil || len(a.Entries) == 0 {
		return err
	}
	return t.log.awaitWritten(a.Entries[len(a.Entries)-1].Index)
}

// InstallSnapshot implements [raft.Transport]. If the request fails, a slow follower might still
// install the snapshot. InstallSnapshot therefore probes the follower until it responds. If the
// follower then has the snapshot's last entry, InstallSnapshot reports success.
func (t *checkedTransport) InstallSnapshot(id raft.ServerID, address raft.ServerAddress, a *raft.InstallSnapshotRequest,
	r *raft.InstallSnapshotResponse, data io.Reader,
) error {
	<-t.serving
	if !leadsIn(t.state.raft, a.Term) { // the snapshot may be from a later term; see the send method
		return errDeposed
	}
	err := t.sendSnapshot(id, address, a, r, data)
	if err == nil {
		return nil
	}
	request := &raft.AppendEntriesRequest{RPCHeader: a.RPCHeader, Term: a.Term, PrevLogEntry: a.LastLogIndex, PrevLogTerm: a.LastLogTerm}
	var response raft.AppendEntriesResponse
	if t.probe(raft.Server{ID: id, Address: address}, request, &response) != nil || !response.Success {
		return err
	}
	r.Term, r.Success = response.Term, true
	return nil
}

// sendSnapshot sends a snapshot, and closes data afterwards. If a heartbeat to the follower fails meanwhile, it returns
// errHeartbeatFailed without waiting for the transfer. The follower may have lost power, in which case nothing closes
// the transfer's connection, and raft's timeout for a large snapshot is hours.
//
// The transfer continues in the background, because it may be intact. In that case, the follower does not respond to
// probes until it has installed the snapshot.
func (t *checkedTransport) sendSnapshot(id raft.ServerID, address raft.ServerAddress, a *raft.InstallSnapshotRequest,
	r *raft.InstallSnapshotResponse, data io.Reader,
) error {
	follower := t.leases.follower(id, a.Term)
	lastFailure, request, sent := follower.failed.Load(), *a, make(chan error, 1)
	var response raft.InstallSnapshotResponse
	t.sending.Go(func() {
		t.installs.begin()
		err := t.Transport.InstallSnapshot(id, address, &request, &response, data)
		t.installs.end(err == nil && response.Success)
		if file, ok := data.(io.Closer); ok {
			_ = file.Close() // probing can take days, and an open file uses disk space even after it is deleted
		}
		sent <- err
	})
	for follower.failed.Load() == lastFailure {
		select {
		case err := <-sent:
			*r = response
			return err
		case <-time.After(maxResendPause):
		}
	}
	return errHeartbeatFailed
}

// AppendEntriesPipeline implements [raft.Transport]. It disables pipelining, so raft falls back to
// AppendEntries. The library's pipeline hangs if a bad response arrives while the next request is
// being sent, which blocks both replication and shutdown. Pipelining offers no benefit anyway, because
// raftstore has only one entry in flight.
func (t *checkedTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// send checks that this node is still the leader in the request's term, and then sends the request without retrying.
//
// The check is needed because raft keeps reading the log after the node is deposed. If the new leader overwrites the
// log while raft builds a request, the request could contain entries from both leaders (fault 19). A current leader
// is not affected, because it never overwrites its own log.
func (t *checkedTransport) send(to raft.Server, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	*r = raft.AppendEntriesResponse{}
	if !leadsIn(t.state.raft, a.Term) {
		return errDeposed
	}
	err := t.Transport.AppendEntries(to.ID, to.Address, a, r)
	f := t.leases.follower(to.ID, a.Term)
	if err == nil {
		f.renew()
	} else {
		f.failed.Store(new(time.Now()))
	}
	f.idle.observe(a, err == nil && r.Success, t.timeouts.base.HeartbeatTimeout/3)
	return err
}

// sendInParts is like the send method, but loads the data that lazyLog has omitted, and splits the request into parts
// of at most about catchUpBytes. If the first part succeeds and a later one fails, sendInParts still reports success, but
// truncates a.Entries to the entries that the follower has stored.
func (t *checkedTransport) sendInParts(to raft.Server, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	part := *a
	if err := t.sendPart(to, &part, r); err != nil || !r.Success {
		return err
	}
	sent := len(part.Entries)
	for sent < len(a.Entries) {
		next, previous := *a, a.Entries[sent-1]
		next.PrevLogEntry, next.PrevLogTerm, next.Entries = previous.Index, previous.Term, a.Entries[sent:]
		next.LeaderCommitIndex = t.state.raft.CommitIndex() // catchUpTracker needs a current value in each request
		var response raft.AppendEntriesResponse
		if t.sendPart(to, &next, &response) != nil || !response.Success {
			break
		}
		sent += len(next.Entries)
	}
	a.Entries = a.Entries[:sent]
	return nil
}

// sendPart replaces a.Entries with the prefix that fits in one request, and sends it.
func (t *checkedTransport) sendPart(to raft.Server, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	parts := &t.leases.follower(to.ID, a.Term).parts
	limit, size := parts.limit(), 0
	if len(a.Entries) > 0 && limit < catchUpBytes || slices.ContainsFunc(a.Entries, lacksData) {
		all := a.Entries
		a.Entries = nil
		for i := 0; i < len(all) && size < limit; i++ {
			l, err := loadEntry(t.log, all[i])
			if err != nil {
				break // the entry is gone, which raft notices when it prepares the next request
			}
			a.Entries, size = append(a.Entries, l), size+len(l.Data)
		}
		if len(a.Entries) == 0 {
			*r = raft.AppendEntriesResponse{}
			return raft.ErrLogNotFound
		}
	}
	began := time.Now()
	err := t.send(to, a, r)
	if len(a.Entries) > 0 {
		parts.observe(time.Since(began), err == nil && r.Success && size >= limit)
	}
	if err == nil && r.Success && a.PrevLogEntry+uint64(len(a.Entries)) < a.LeaderCommitIndex {
		t.installs.progress()
	}
	return err
}

// A partSizer chooses the size of the requests to one follower. raft's timeout covers a whole request, so on a narrow
// link, a request of catchUpBytes would time out and be resent forever.
type partSizer struct{ halvings atomic.Int32 }

func (p *partSizer) limit() int { return catchUpBytes >> p.halvings.Load() }

// observe halves the limit after a timeout, and doubles it if the follower has quickly stored a request that reached it.
func (p *partSizer) observe(took time.Duration, storedFull bool) {
	const maxHalvings = 6
	switch n := p.halvings.Load(); {
	case took >= rpcTimeout && n < maxHalvings:
		p.halvings.Store(n + 1)
	case took < rpcTimeout/4 && storedFull && n > 0:
		p.halvings.Store(n - 1)
	}
}

func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && len(a.Entries) == 0
}

// probe sends empty requests until the follower responds. If the term ends, the follower is removed,
// or the follower's address changes, probe stops and returns the last error.
func (t *checkedTransport) probe(to raft.Server, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (err error) {
	t.repeat(a.Term, func() bool {
		err = t.send(to, a, r)
		return err == nil || !slices.ContainsFunc(servers(t.state.raft), func(s raft.Server) bool {
			return s.ID == to.ID && s.Address == to.Address
		})
	})
	return err
}

// awaitLog waits for a follower to confirm that it has every entry currently in the log. It returns
// false if ctx is done first. The given heartbeat is modified in place and sent as the request.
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

// awaitRemoval reports whether a request may be sent to a follower. If an entry in the request removes
// this follower from the cluster, awaitRemoval first waits for the entry to be committed.
//
// If the follower receives the entry before it is committed and the leader then fails, the cluster
// might be unable to elect a new leader (fault 22). The follower considers itself removed, so it never
// starts an election. The other candidates might need its vote, but it rejects them because their logs
// lack the entry.
func (t *checkedTransport) awaitRemoval(id raft.ServerID, a *raft.AppendEntriesRequest) bool {
	for _, l := range slices.Backward(a.Entries) {
		// Ignore configurations from older terms. If an earlier leader had removed the follower, this leader would
		// not be sending it entries.
		if l.Type == raft.LogConfiguration && l.Term == a.Term {
			isMember := slices.ContainsFunc(raft.DecodeConfiguration(l.Data).Servers, func(s raft.Server) bool { return s.ID == id })
			return isMember || t.repeat(a.Term, func() bool { return t.state.raft.CommitIndex() >= l.Index })
		}
	}
	return true
}

// awaitFirstCommit blocks until an entry from the given term is committed. It returns false if this
// node loses leadership first.
//
// The leader sends no entries to non-voters until an entry from its term is committed. Without this
// rule, a non-voter could have the most up-to-date log when the leader fails. That node would neither
// start an election nor vote for another node.
//
// Normally, a candidate does not need votes from non-voters. However, if the candidate's log contains
// an uncommitted entry that promotes a non-voter, the candidate already counts that node as a voter.
// It might then need the node's vote to reach a majority (fault 25).
func (t *checkedTransport) awaitFirstCommit(term uint64) bool {
	return t.repeat(term, func() bool { return t.state.termAt(t.state.raft.CommitIndex()) == term })
}

// repeat retries the callback with exponential backoff until the callback returns true. If this node
// stops being the leader in the given term, repeat returns false.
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

// extend adds more entries to a request that raft has capped at maxAppendEntries. Larger requests let
// a follower catch up faster, because each request costs one disk sync.
//
// Raising maxAppendEntries instead would lengthen raft's apply queue, and raft would allocate a larger
// slice for every commit.
func (t *checkedTransport) extend(a *raft.AppendEntriesRequest) {
	if len(a.Entries) < maxAppendEntries {
		return
	}
	size := 0
	for i, l := range a.Entries {
		loaded, err := loadEntry(t.log, l)
		if err != nil {
			return
		}
		if size += len(loaded.Data); size >= catchUpBytes {
			return
		}
		a.Entries[i] = loaded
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
