package hraft

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/failpoint"
	"coordd.dev/raftstore"
)

// A checkedTransport stands between raft and its transport, and checks each RPC before raft gets it:
//
//   - Heartbeats go through raft's main loop, like all other RPCs. raft would handle them on the goroutines
//     of the connections, and change its term and role beside the main loop: a node could vote twice in a
//     term, and a deposed leader could write an entry in the term of its successor (hashicorp/raft issue
//     695).
//   - While raft is busy with an RPC of the leader, checkedTransport answers the leader's heartbeats itself,
//     so that a slow disk does not cost the leader its lease. See answerHeartbeat.
//   - It reports the leader's messages to the catchUpTracker. raft reveals only how far this node has got,
//     but not the commit index that the leader sent.
//   - It refuses entries that do not match their checksums before raft writes them. TCP's checksum is too
//     weak to rely on for data that are stored.
//   - It stops this node if the leader sends a format that only a later version of coordd knows, before
//     raft writes it.
//   - It stops this node as damaged if the leader contradicts an entry that this node has applied.
//   - It answers an InstallSnapshot itself if this node already has the entries of the snapshot. raft would
//     replace its log by the old snapshot and lose entries that it had acknowledged.
//   - It rejects entries and snapshots that do not fit on the disk. See spaceGate.
//   - It corrects the commit index of a request, and removes the entries that are applied. See corrected.
//   - It stops this node when a snapshot replaced a longer log. raft clears the log but remembers its old
//     end, and refuses all further entries until it is started again.
//
// These checks compare an RPC with raft's present state. checkedTransport therefore gives raft one RPC at a
// time, so that the state cannot change in between. raft executes only one at a time anyway.
//
// replicate.go has the checks of what a leader sends, and election.go those of campaigns and votes.
type checkedTransport struct {
	raft.Transport
	raft.WithPreVote
	rpcs            chan raft.RPC                    // to raft
	heartbeats      chan raft.RPC                    // from the goroutines of the connections
	own             chan raft.RPC                    // from this node
	onAppendEntries func(*raft.AppendEntriesRequest) // called before raft gets the message
	log             *overlappedLog
	timeouts        *adaptiveTimeouts
	leases          leaseTracker
	installs        installTracker
	space           *spaceGate
	state           raftState
	fail            func(error)                            // stops this node
	consents        func(*raft.RequestPreVoteRequest) bool // see isConsentRequest

	preVoted atomic.Pointer[position] // the end of the log at the last pre-vote; see RequestVote
	voted    grantedVote              // the last one; only run uses it

	serving  chan struct{} // closed when serve has set state, fail and consents
	closing  sync.Once
	stop     chan struct{}
	done     chan struct{}
	discards sync.WaitGroup // run waits for these readers of snapshots that this node does not need
}

// newCheckedTransport returns a transport that neither gives an RPC to raft nor sends entries before serve is
// called.
func newCheckedTransport(t raft.Transport, log *overlappedLog, timeouts *adaptiveTimeouts, space *spaceGate,
	onAppendEntries func(*raft.AppendEntriesRequest),
) *checkedTransport {
	preVote, _ := t.(raft.WithPreVote) // Config.validate has checked it
	return &checkedTransport{
		Transport:       t,
		WithPreVote:     preVote,
		rpcs:            make(chan raft.RPC),
		heartbeats:      make(chan raft.RPC),
		own:             make(chan raft.RPC),
		onAppendEntries: onAppendEntries,
		log:             log,
		timeouts:        timeouts,
		space:           space,
		serving:         make(chan struct{}),
		stop:            make(chan struct{}),
		done:            make(chan struct{}),
	}
}

// serve is called once raft has loaded its data from disk.
func (t *checkedTransport) serve(s raftState, fail func(error), consents func(*raft.RequestPreVoteRequest) bool) {
	t.state, t.fail, t.consents = s, fail, consents
	close(t.serving)
	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		select {
		case t.heartbeats <- rpc:
		case <-t.stop: // Close closes the connection, which still waits for a response
		}
	})
	go t.run() // Close stops it
}

// SetHeartbeatHandler implements [raft.Transport]. It ignores the handler, so that raft never
// processes heartbeats concurrently with its main loop.
func (t *checkedTransport) SetHeartbeatHandler(func(raft.RPC)) {}

func (t *checkedTransport) run() {
	defer close(t.done)
	defer t.discards.Wait()
	response := make(chan raft.RPCResponse, 1)
	for {
		var rpc raft.RPC
		select {
		case rpc = <-t.Transport.Consumer():
		case rpc = <-t.heartbeats:
		case rpc = <-t.own:
		case <-t.stop:
			return
		}
		for rpc.Command != nil {
			next, ok := t.handle(rpc, response)
			if !ok {
				return
			}
			rpc = next
		}
	}
}

// handle responds to an RPC itself, or lets raft do so. next is a heartbeat that arrived meanwhile and must
// be handled next, if there is one. more is false if the transport was closed.
func (t *checkedTransport) handle(rpc raft.RPC, response chan raft.RPCResponse) (next raft.RPC, more bool) {
	forRaft, ok := t.check(rpc)
	if !ok {
		return raft.RPC{}, true
	}
	forRaft.RespChan = response
	select {
	case t.rpcs <- forRaft:
	case <-t.stop:
		return raft.RPC{}, false
	}
	r, next, more := t.awaitResponse(rpc, response)
	if !more {
		return raft.RPC{}, false
	}
	if c, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok && r.Error == nil {
		failpoint.Here(failpoint.InstallCompleted)
		if t.state.raft.AppliedIndex() == c.LastLogIndex && t.state.raft.LastIndex() > c.LastLogIndex {
			t.fail(errStaleLogEnd)
		}
	}
	t.protectElection(rpc.Command, r.Response)
	rpc.Respond(r.Response, r.Error)
	return next, true
}

// check returns an RPC as raft must see it. It returns false if raft must not get the RPC; then it has responded
// itself, or has stopped this node, which closes the connection.
func (t *checkedTransport) check(rpc raft.RPC) (_ raft.RPC, forRaft bool) {
	if err := t.log.awaitAllWritten(); err != nil {
		rpc.Respond(nil, err)
		return rpc, false
	}
	if c, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		if err := verifyEntries(c); err != nil {
			if errors.Is(err, raftstore.ErrNewerFormat) {
				t.fail(err)
			}
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: c.RPCHeader, Term: c.Term}, err)
			return rpc, false
		}
	}
	if err := t.state.checkRequest(rpc.Command); err != nil {
		t.fail(err)
		return rpc, false
	}
	switch c := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		if isConsentRequest(c) {
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: c.RPCHeader, Granted: t.consents(c)}, nil)
			return rpc, false
		}
		request := *c // a transport in memory gives all nodes the same request
		request.ID, rpc.Command = t.state.asVoter(c.ID), &request
		if address, id := t.state.formerLeader(); id != "" {
			request.Addr = t.EncodePeer(id, address) // raft grants a pre-vote to its leader, and stores nothing
		}
	case *raft.RequestVoteRequest:
		request := *c
		request.ID, rpc.Command = t.state.asVoter(c.ID), &request
		if _, id := t.state.formerLeader(); id != "" {
			request.LeadershipTransfer = true // raft then votes although it knows a leader
		}
	case *raft.TimeoutNowRequest:
		if !t.mayCampaign(c) {
			rpc.Respond(new(raft.TimeoutNowResponse), errNoCampaign)
			return rpc, false
		}
	case *raft.AppendEntriesRequest:
		if err := t.space.admitEntries(c, t.state.raft); err != nil {
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: c.RPCHeader, Term: c.Term}, err)
			return rpc, false
		}
		t.onAppendEntries(c)
		rpc.Command = t.state.corrected(c)
	case *raft.InstallSnapshotRequest:
		return t.checkInstall(rpc, c)
	}
	return rpc, true
}

// checkInstall is the part of check for a snapshot. raft can handle other RPCs while a snapshot is discarded.
func (t *checkedTransport) checkInstall(rpc raft.RPC, c *raft.InstallSnapshotRequest) (_ raft.RPC, forRaft bool) {
	if t.state.hasEntry(c.LastLogIndex, c.LastLogTerm) {
		t.discards.Go(func() { discardSnapshot(rpc, c, nil) })
		return rpc, false
	}
	if err := t.space.admitSnapshot(c, t.state.raft); err != nil {
		t.discards.Go(func() { discardSnapshot(rpc, c, err) })
		return rpc, false
	}
	var err error
	if rpc.Reader, err = checkSnapshot(rpc.Reader); err != nil {
		t.fail(fmt.Errorf("reject the leader's snapshot: %w", err))
		return rpc, false
	}
	failpoint.Here(failpoint.InstallReceived)
	return rpc, true
}

// discardSnapshot reads a snapshot to its end, because the connection is used for further RPCs. It reports
// success unless there is a reason for rejecting the snapshot.
func discardSnapshot(rpc raft.RPC, c *raft.InstallSnapshotRequest, reason error) {
	_, err := io.Copy(io.Discard, rpc.Reader)
	err = errors.Join(reason, err)
	rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: c.RPCHeader, Term: c.Term, Success: err == nil}, err)
}

// awaitResponse waits until raft has responded to an RPC, and answers heartbeats meanwhile. The first
// heartbeat that it may not answer is returned as next. All later heartbeats wait behind that one.
func (t *checkedTransport) awaitResponse(rpc raft.RPC, response <-chan raft.RPCResponse) (r raft.RPCResponse, next raft.RPC, more bool) {
	heartbeats := t.heartbeats
	for {
		select {
		case r := <-response:
			return r, next, true
		case h := <-heartbeats:
			if !t.answerHeartbeat(h, rpc) {
				next, heartbeats = h, nil
			}
		case <-t.stop: // raft may not respond after its shutdown
			return r, next, false
		}
	}
}

// answerHeartbeat answers a heartbeat while raft's main loop is busy with another RPC of the same leader.
// That can take as long as a write of a slow disk, or as the installation of a snapshot. If the heartbeat
// had to wait, the leader would lose its lease after Config.LeaseTimeout.
//
// This is safe. A heartbeat asks whether this node is in the leader's term. raft has stored that term, and
// is executing what its leader sent, so the answer is yes. Nothing in raft changes; raft records the
// contact itself when the other RPC ends.
func (t *checkedTransport) answerHeartbeat(heartbeat, busy raft.RPC) bool {
	h, ok := heartbeat.Command.(*raft.AppendEntriesRequest)
	if !ok || h.Term != leaderTerm(busy) || h.Term != t.state.raft.CurrentTerm() {
		return false
	}
	t.onAppendEntries(h)
	heartbeat.Respond(&raft.AppendEntriesResponse{RPCHeader: h.RPCHeader, Term: h.Term, Success: true}, nil)
	return true
}

// leaderTerm returns the term of the leader that sent an RPC, or 0 if only other nodes send such RPCs.
func leaderTerm(rpc raft.RPC) uint64 {
	switch c := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		return c.Term
	case *raft.InstallSnapshotRequest:
		return c.Term
	}
	return 0
}

// verifyEntries verifies the entries of a message. If the node refuses them, the leader sends them again.
func verifyEntries(a *raft.AppendEntriesRequest) error {
	for i, l := range a.Entries {
		err := checkEntryFormat(l)
		if err == nil {
			err = verifyEntry(a.PrevLogEntry+1+uint64(i), l)
		}
		if err != nil {
			return fmt.Errorf("reject the leader's entries: %w", err)
		}
	}
	return nil
}

// Consumer implements [raft.Transport].
func (t *checkedTransport) Consumer() <-chan raft.RPC { return t.rpcs }

// Close implements [raft.WithClose], so raft also calls it on shutdown. It must not be called before
// the serve method.
func (t *checkedTransport) Close() error {
	t.closing.Do(func() { close(t.stop) })
	err := closeTransport(t.Transport) // handle may be reading from one of its connections
	<-t.done
	return err
}

func closeTransport(t raft.Transport) error {
	if c, ok := t.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
