package hraft

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/raftstore"
)

// A checkedTransport sits between raft and its transport, and checks each RPC before raft receives it:
//
//   - It routes heartbeats through raft's main loop, like all other RPCs. By default, raft handles them
//     on the connections' goroutines, which changes its term and role concurrently with the main loop. A
//     node could then vote twice in a term, and a deposed leader could write an entry in its successor's
//     term (hashicorp/raft issue 695).
//   - It responds to the leader's heartbeats itself while raft is busy with an RPC from that leader, so
//     that a slow disk does not make the leader lose its lease. See answerHeartbeat.
//   - It reports the leader's messages to the catchUpTracker. raft exposes only this node's own progress,
//     not the commit index that the leader sent.
//   - It rejects entries that do not match their checksums, before raft writes them. TCP's checksum is
//     too weak to protect stored data.
//   - It stops this node if the leader sends data in a newer format than this build supports. raft never
//     writes that data.
//   - It stops this node with ErrDamaged if the leader's log conflicts with an entry that this node has
//     applied.
//   - It responds to an InstallSnapshot itself if this node already has the snapshot's entries.
//     Otherwise, raft would replace its log with the old snapshot and lose entries that it had
//     acknowledged.
//   - It rejects entries and snapshots that do not fit on the disk. See spaceGate.
//   - It corrects a request's commit index, and removes entries that are already applied. See corrected.
//   - It stops this node if a snapshot has replaced a longer log. raft clears the log but remembers its
//     old last index, and rejects all further entries until it is restarted.
//
// These checks compare an RPC with raft's current state. checkedTransport therefore passes raft one RPC at
// a time, so that the state cannot change between the check and the execution. raft executes only one RPC
// at a time anyway.
//
// The checks on a leader's outgoing requests are in replicate.go, and those on elections are in election.go.
type checkedTransport struct {
	raft.Transport
	raft.WithPreVote
	rpcs            chan raft.RPC                    // checked RPCs, which raft consumes
	heartbeats      chan raft.RPC                    // heartbeats received by the connections' goroutines
	own             chan raft.RPC                    // RPCs that this node sends to itself
	onAppendEntries func(*raft.AppendEntriesRequest) // called before raft receives the message
	log             *overlappedLog
	timeouts        *adaptiveTimeouts
	leases          leaseTracker
	installs        installTracker
	space           *spaceGate
	state           raftState
	fail            func(error)                            // stops this node
	consents        func(*raft.RequestPreVoteRequest) bool // see isConsentRequest

	preVoted atomic.Pointer[position] // where the log ended at the most recent pre-vote; see RequestVote
	voted    grantedVote              // the last vote granted; used only by the run goroutine

	serving  chan struct{} // closed when the serve method has set the state, fail and consents fields
	closing  sync.Once
	stop     chan struct{}
	done     chan struct{}
	discards sync.WaitGroup // goroutines that discard unneeded snapshots; the run goroutine waits for them
	sending  sync.WaitGroup // heartbeats and snapshots in flight; wait for them after raft has shut down
}

// newCheckedTransport returns a checkedTransport. The transport neither passes RPCs to raft nor sends entries until
// its serve method is called.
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

// serve starts passing RPCs to raft. Call it once raft has loaded its data from disk.
func (t *checkedTransport) serve(s raftState, fail func(error), consents func(*raft.RequestPreVoteRequest) bool) {
	t.state, t.fail, t.consents = s, fail, consents
	close(t.serving)
	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		select {
		case t.heartbeats <- rpc:
		case <-t.stop: // Close closes the connection that is waiting for the response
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

// handle responds to an RPC, either directly or by passing it to raft. If a heartbeat arrives while raft is busy and
// cannot be answered yet, handle returns it for the caller to handle next. The boolean result is false if the
// transport has been closed.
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

// check validates an RPC and returns it, possibly modified, for passing to raft. It returns false if raft must not
// receive the RPC. In that case, check has either responded to the RPC or stopped this node. Stopping the node closes
// the connection.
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
		request := *c // modify a copy, because an in-memory transport shares one request among all nodes
		request.ID, rpc.Command = t.state.asVoter(c.ID), &request
		if address, id := t.state.formerLeader(); id != "" {
			// Make the request appear to come from the former leader, because raft denies pre-votes to all other
			// nodes while it knows a leader. Granting a pre-vote stores nothing.
			request.Addr = t.EncodePeer(id, address)
		}
	case *raft.RequestVoteRequest:
		request := *c
		request.ID, rpc.Command = t.state.asVoter(c.ID), &request
		if _, id := t.state.formerLeader(); id != "" {
			request.LeadershipTransfer = true // makes raft vote even though it knows a leader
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

// checkInstall is the part of [checkedTransport.check] that handles an InstallSnapshot request. It discards an
// unneeded snapshot in the background, so that reading it does not block other RPCs.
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

// discardSnapshot reads and discards a snapshot, so that the connection can be reused. It responds with
// success unless reason is set or the read fails.
func discardSnapshot(rpc raft.RPC, c *raft.InstallSnapshotRequest, reason error) {
	_, err := io.Copy(io.Discard, rpc.Reader)
	err = errors.Join(reason, err)
	rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: c.RPCHeader, Term: c.Term, Success: err == nil}, err)
}

// awaitResponse waits for raft's response to an RPC, and answers heartbeats while it waits. At the first heartbeat
// that it cannot answer, it stops reading heartbeats. It later returns that heartbeat along with raft's response.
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
		case <-t.stop: // raft might never respond after shutting down
			return r, next, false
		}
	}
}

// answerHeartbeat responds to a heartbeat while raft's main loop is busy with another RPC from the same
// leader. That RPC can take a long time if the disk is slow or a snapshot is being installed. If the
// heartbeat had to wait, the leader would lose its lease after Config.LeaseTimeout.
//
// This is safe, because a heartbeat only asks whether this node is in the leader's term. raft has stored
// that term and is executing a request from that leader, so the answer is yes. raft's state does not
// change, and raft records the contact itself when the other RPC completes.
func (t *checkedTransport) answerHeartbeat(heartbeat, busy raft.RPC) bool {
	h, ok := heartbeat.Command.(*raft.AppendEntriesRequest)
	if !ok || h.Term != leaderTerm(busy) || h.Term != t.state.raft.CurrentTerm() {
		return false
	}
	t.onAppendEntries(h)
	heartbeat.Respond(&raft.AppendEntriesResponse{RPCHeader: h.RPCHeader, Term: h.Term, Success: true}, nil)
	return true
}

// leaderTerm returns the term of the leader that sent an RPC, or 0 if the RPC is neither AppendEntries
// nor InstallSnapshot.
func leaderTerm(rpc raft.RPC) uint64 {
	switch c := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		return c.Term
	case *raft.InstallSnapshotRequest:
		return c.Term
	}
	return 0
}

// verifyEntries verifies the entries in a request. If this node rejects them, the leader resends them.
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
	err := closeTransport(t.Transport) // the handle method may be blocked reading from one of the connections
	<-t.done
	return err
}

func closeTransport(t raft.Transport) error {
	if c, ok := t.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
