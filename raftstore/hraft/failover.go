package hraft

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// A follower normally notices the end of its leader when it has heard nothing for Config.HeartbeatTimeout.
// If only the leader's process has ended, and not its machine or its network, a follower can know much
// earlier: the operating system has closed the leader's connections, and refuses new ones. The followers
// that have found this out agree, and one of them campaigns at once.
//
// raft's own pre-vote does not help here, because raft rejects it as long as it knows a leader. So a node asks
// the others itself, by a pre-vote in term 0, in which raft never asks. Nodes of older versions refuse it,
// and then the election begins after the usual timeout.
//
// A false alarm could depose a leader that works, but breaks no guarantee: the campaign is that of raft after a
// transfer of the leadership, and voters check the candidate's log. An alarm needs refused connections at a
// majority of the voters. If connections are merely cut, or packets are lost, nothing happens.

const (
	// probeTimeout limits an attempt to connect to a leader that may be gone. A follower begins attempts for
	// maxProbeTime, because a process may take a while to end if the processors are busy. The pauses between
	// them grow from minProbePause to maxProbePause: a leader that only has too many connections refuses them in
	// the same way.
	probeTimeout  = 100 * time.Millisecond
	maxProbeTime  = 200 * time.Millisecond
	minProbePause = time.Millisecond
	maxProbePause = 8 * time.Millisecond

	// campaignStagger is the time that each voter gives to those before it, so that only one of them
	// campaigns.
	campaignStagger = 15 * time.Millisecond

	// askInterval is the time between two questions to the other voters, which may find out later.
	askInterval = 3 * time.Millisecond

	// maxCampaignDelay is how long a node tries to get the consent of a majority.
	maxCampaignDelay = 100 * time.Millisecond

	// maxAlarmAge is how long a node believes that the leader's process has ended. If that was wrong, the node
	// hears the leader again, and must not help to depose it later.
	maxAlarmAge = 300 * time.Millisecond
)

// A deadLeader is a leader whose process has ended, as this node has found out.
type deadLeader struct {
	id    raft.ServerID
	term  uint64
	found time.Time
}

// replaceDeadLeaders waits for closed connections, and begins an election if the leader's process has
// ended.
func (e *Engine) replaceDeadLeaders(ctx context.Context) {
	for {
		select {
		case <-e.connClosed:
			if dead, ok := e.findDeadLeader(ctx); ok {
				e.campaignAgainst(ctx, dead)
			}
		case <-ctx.Done():
			return
		}
	}
}

// findDeadLeader reports whether this node follows a leader whose process has ended.
func (e *Engine) findDeadLeader(ctx context.Context) (dead deadLeader, ok bool) {
	term := e.raft.CurrentTerm()
	address, id := e.raft.LeaderWithID()
	if id == "" || string(id) == e.cfg.LocalID || e.raft.State() != raft.Follower || e.raft.CurrentTerm() != term {
		return dead, false
	}
	if !e.refusesConnections(ctx, address) {
		return dead, false
	}
	e.cfg.Logger.Info("the leader's process has ended", "leader", string(id), "term", term)
	dead = deadLeader{id, term, time.Now()}
	e.dead.Store(&dead)
	return dead, true
}

// refusesConnections reports whether no process listens at the address. While a process ends, the operating system
// may still accept connections for it, and reset them. So only a connection that works proves that it lives.
func (e *Engine) refusesConnections(ctx context.Context, address raft.ServerAddress) bool {
	began := time.Now()
	for pause := minProbePause; time.Since(began) < maxProbeTime; pause = min(2*pause, maxProbePause) {
		conn, err := e.cfg.Stream.Dial(address, probeTimeout)
		switch {
		case err == nil:
			_ = conn.Close() // it was only a question
			return false
		case errors.Is(err, syscall.ECONNREFUSED):
			return true
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return false
		}
	}
	return false
}

// campaignAgainst has this node campaign once a majority of the voters knows that the leader's process has
// ended. It gives up if another leader is there, or if too few agree. A node without a vote does nothing: it
// cannot win, and its campaign would depose the next leader.
func (e *Engine) campaignAgainst(ctx context.Context, dead deadLeader) {
	isVoter, voters, others, place := false, 0, []raft.Server(nil), 0
	for _, s := range servers(e.raft) {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		isVoter = isVoter || string(s.ID) == e.cfg.LocalID
		if s.ID == dead.id || string(s.ID) == e.cfg.LocalID {
			continue
		}
		others = append(others, s)
		if string(s.ID) < e.cfg.LocalID {
			place++
		}
	}
	if !isVoter {
		return
	}
	wait := time.Duration(place) * campaignStagger
	for end := time.Now().Add(wait + maxCampaignDelay); time.Now().Before(end); wait = askInterval {
		select {
		case <-time.After(wait):
		case <-e.isAhead:
		case <-ctx.Done():
			return
		}
		if _, id := e.raft.LeaderWithID(); id != dead.id || e.raft.CurrentTerm() != dead.term {
			return
		}
		if 1+e.countConsents(dead, others) > voters/2 {
			e.dead.Store(nil) // do not consent to a second candidate while the new term is being stored
			e.transport.campaign(dead.id)
			return
		}
	}
}

// countConsents asks the other voters whether they know that the leader's process has ended, and have no
// entries that this node lacks.
func (e *Engine) countConsents(dead deadLeader, others []raft.Server) (n int) {
	var last raft.Log
	if e.log.GetLog(e.raft.LastIndex(), &last) != nil {
		return 0 // the log ends with a snapshot, so this node has been idle or behind
	}
	answers := make(chan bool, len(others))
	for _, s := range others {
		e.background.Go(func() { // ends after rpcTimeout at the latest
			var r raft.RequestPreVoteResponse
			err := e.transport.RequestPreVote(s.ID, s.Address, &raft.RequestPreVoteRequest{
				RPCHeader:    raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(dead.id)},
				LastLogIndex: last.Index, LastLogTerm: last.Term,
			}, &r)
			answers <- err == nil && r.Granted
		})
	}
	limit := time.NewTimer(probeTimeout)
	defer limit.Stop()
	for range others {
		select {
		case granted := <-answers:
			if granted {
				n++
			}
		case <-limit.C:
			return n
		}
	}
	return n
}

// consents answers the question of countConsents. If the other node cannot win, because it lacks entries,
// this one need not wait any longer to campaign itself.
func (e *Engine) consents(c *raft.RequestPreVoteRequest) bool {
	dead := e.dead.Load()
	if dead == nil || string(dead.id) != string(c.ID) || dead.term != e.raft.CurrentTerm() || time.Since(dead.found) > maxAlarmAge {
		return false
	}
	index, term := e.raft.LastIndex(), c.LastLogTerm
	var last raft.Log
	if e.log.GetLog(index, &last) == nil { // otherwise the log ends with a snapshot
		term = last.Term
	}
	if term > c.LastLogTerm || term == c.LastLogTerm && index > c.LastLogIndex {
		signal(e.isAhead)
		return false
	}
	return true
}

// campaign makes raft a candidate, as a request of its leader to take over does, and returns when raft is one or
// has another leader.
func (t *checkedTransport) campaign(leader raft.ServerID) {
	done := make(chan raft.RPCResponse, 1)
	request := raft.RPC{
		Command:  &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader)}},
		RespChan: done,
	}
	select {
	case t.own <- request:
	case <-t.stop:
		return
	}
	select {
	case <-done:
	case <-t.stop:
	}
}

// isConsentRequest reports whether a pre-vote is the question of countConsents.
func isConsentRequest(c *raft.RequestPreVoteRequest) bool { return c.Term == 0 }
