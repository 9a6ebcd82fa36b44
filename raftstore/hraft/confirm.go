package hraft

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

// confirmRetryDelay is the backoff after one of Confirm's heartbeats fails. Without it, every call would dial
// a node that is down.
const confirmRetryDelay = 10 * time.Millisecond

var _ raftstore.Confirmer = (*Engine)(nil)

// Confirm implements [raftstore.Confirmer]. It sends a heartbeat to all other voters and waits for a
// majority to respond in the given term. The responses prove that no newer leader was elected before
// the call. A newer leader needs a vote from at least one of those nodes, and voting advances a node's
// term.
//
// Confirm does not use raft's VerifyLeader, which also accepts responses to earlier heartbeats. Such
// responses can be stale. For example, another node might take over while the leader's process is
// suspended. When the process resumes, it can still receive responses from before the takeover.
func (e *Engine) Confirm(ctx context.Context, term uint64) error {
	members := servers(e.raft)
	// Check the term after reading the members, to be sure that they are the members of this term.
	if !leadsIn(e.raft, term) {
		return raftstore.ErrNotLeader
	}
	var others []raft.Server
	voters := 0
	for _, s := range members {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if string(s.ID) != e.cfg.LocalID {
			others = append(others, s)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers, err := e.askVoters(ctx, term, others)
	if err != nil {
		return err
	}
	// This node counts toward the majority, unless it is being removed as a voter.
	for inTerm := voters - len(others); inTerm <= voters/2; inTerm++ {
		select {
		case ok := <-answers:
			if !ok {
				return raftstore.ErrNotLeader
			}
		case <-ctx.Done():
			return fmt.Errorf("wait for a majority: %w", context.Cause(ctx))
		}
	}
	return nil
}

// askVoters calls askVoter concurrently for each voter, and returns a channel that receives the results.
func (e *Engine) askVoters(ctx context.Context, term uint64, voters []raft.Server) (<-chan bool, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	answers := make(chan bool, len(voters))
	inFlight := make(map[raft.Server]chan struct{}, len(voters)) // rebuilt to drop removed voters
	for _, s := range voters {
		busy := e.confirmsInFlight[s]
		if busy == nil {
			busy = make(chan struct{}, 1)
		}
		inFlight[s] = busy
		if !e.spawn(func() { answers <- e.askVoter(ctx, term, s, busy) }) {
			return nil, fmt.Errorf("%w: %w", raftstore.ErrNotLeader, errClosed)
		}
	}
	e.confirmsInFlight = inFlight
	return answers, nil
}

// askVoter sends heartbeats to a voter until it responds, and reports whether the voter is in the given term.
// If this node loses leadership or ctx is cancelled, askVoter returns false within rpcTimeout.
//
// busy is a semaphore that allows only one heartbeat to the voter at a time. Confirm returns as soon as a
// majority has responded, so requests and connections to a slow voter would otherwise pile up.
func (e *Engine) askVoter(ctx context.Context, term uint64, voter raft.Server, busy chan struct{}) bool {
	select {
	case busy <- struct{}{}:
		defer func() { <-busy }()
	case <-ctx.Done():
		return false
	}
	heartbeat := e.heartbeat(term)
	for ctx.Err() == nil && leadsIn(e.raft, term) {
		var r raft.AppendEntriesResponse
		if e.transport.sendHeartbeat(voter, heartbeat, &r) == nil {
			return r.Success && r.Term == term
		}
		select {
		case <-time.After(confirmRetryDelay):
		case <-e.closeStarted:
			return false
		}
	}
	return false
}

// heartbeat returns a heartbeat request from this node as the leader of the given term.
func (e *Engine) heartbeat(term uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: e.header(), Term: term}
}

// header returns the RPC header for this node's requests.
func (e *Engine) header() raft.RPCHeader {
	self := e.transport.EncodePeer(raft.ServerID(e.cfg.LocalID), e.transport.LocalAddr())
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(e.cfg.LocalID), Addr: self}
}
