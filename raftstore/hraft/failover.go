package hraft

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/platform/sleep"
)

// A follower normally detects a failed leader after hearing nothing from it for Config.HeartbeatTimeout. If
// the leader's process has exited but its host and network are still up, a follower can tell much sooner: the
// operating system closes the leader's connections and refuses new ones. Once a majority has observed this,
// one of the followers starts an election immediately.
//
// raft's own pre-vote cannot establish that majority, because a node rejects pre-votes as long as it knows a
// leader. Instead, a follower asks the others for consent by sending a pre-vote for term 0, which raft itself
// never uses.
//
// A false alarm could depose a healthy leader, but it is still safe: the election is the same as after a
// leadership transfer, and voters check the candidate's log. An alarm requires a majority of the voters to
// see "connection refused". Broken connections or lost packets alone do not trigger it.

const (
	// probeTimeout is the timeout for one attempt to connect to a leader that may have exited. A follower keeps
	// retrying for maxProbeTime, because a process can be slow to exit when the CPUs are busy. The attempts fail in
	// the same way if the leader is alive but has too many connections. To limit the load on such a leader, the
	// backoff grows from minProbePause to maxProbePause.
	probeTimeout  = 100 * time.Millisecond
	maxProbeTime  = 200 * time.Millisecond
	minProbePause = time.Millisecond
	maxProbePause = 8 * time.Millisecond

	// campaignStagger spaces out the voters' campaigns, so that only one of them starts an election. Before it
	// campaigns, a voter waits campaignStagger multiplied by the number of remaining voters with lower ids.
	campaignStagger = 15 * time.Millisecond

	// askInterval is the time between consent requests. A node repeats its requests because the other voters may not
	// have noticed the leader's exit yet.
	askInterval = 3 * time.Millisecond

	// maxCampaignDelay is how long a node tries to get the consent of a majority.
	maxCampaignDelay = 100 * time.Millisecond

	// maxAlarmAge is how long a node trusts its own finding that the leader's process has exited. The finding must
	// expire, so that a false alarm cannot later help to depose a healthy leader.
	maxAlarmAge = 300 * time.Millisecond
)

// A deadLeader identifies a leader whose process has exited, as detected by this node.
type deadLeader struct {
	id    raft.ServerID
	term  uint64
	found time.Time
}

// replaceDeadLeaders waits for closed connections, and starts an election if the leader's process has exited.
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

// findDeadLeader reports whether this node is following a leader whose process has exited.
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

// refusesConnections reports whether connections to the address are refused, meaning that no process is listening
// there. A successful dial shows that the process is alive. Any other error is inconclusive, so the dial is retried:
// while a process is exiting, the operating system may still accept its connections and then reset them.
func (e *Engine) refusesConnections(ctx context.Context, address raft.ServerAddress) bool {
	began := time.Now()
	for pause := minProbePause; time.Since(began) < maxProbeTime; pause = min(2*pause, maxProbePause) {
		conn, err := e.cfg.Stream.Dial(address, probeTimeout)
		switch {
		case err == nil:
			_ = conn.Close() // the connection was only a probe
			return false
		case errors.Is(err, syscall.ECONNREFUSED):
			return true
		}
		if !sleep.For(ctx, pause) {
			return false
		}
	}
	return false
}

// campaignAgainst starts an election once a majority of the voters agree that the leader's process has
// exited. It gives up if another leader appears, or if too few voters agree in time. A non-voter does
// nothing, because it cannot win and its election would depose the next leader.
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

// countConsents asks the other voters for consent, and returns how many give it. A voter consents if it knows that
// the leader's process has exited, and if this node has every entry in the voter's log.
func (e *Engine) countConsents(dead deadLeader, others []raft.Server) int {
	return e.countPreVotes(raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(dead.id)}, 0, others)
}

// countPreVotes sends a pre-vote request outside an election, and returns how many voters grant it within probeTimeout.
func (e *Engine) countPreVotes(from raft.RPCHeader, term uint64, others []raft.Server) (n int) {
	var last raft.Log
	if e.log.GetLog(e.raft.LastIndex(), &last) != nil {
		return 0 // the last entry is only in a snapshot, so this node has been idle or behind
	}
	answers := make(chan bool, len(others))
	for _, s := range others {
		e.background.Go(func() { // exits within rpcTimeout
			var r raft.RequestPreVoteResponse
			request := &raft.RequestPreVoteRequest{RPCHeader: from, Term: term, LastLogIndex: last.Index, LastLogTerm: last.Term}
			// Bypass checkedTransport, which would take this for the pre-vote of raft's own election (fault 20).
			err := skipDeadConns(func() error { return e.transport.WithPreVote.RequestPreVote(s.ID, s.Address, request, &r) })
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

// consents reports whether this node grants a consent request from another node's countConsents. If the requester
// lacks entries and therefore cannot win, this node stops waiting for its own turn to start an election.
func (e *Engine) consents(c *raft.RequestPreVoteRequest) bool {
	dead := e.dead.Load()
	if dead == nil || string(dead.id) != string(c.ID) || dead.term != e.raft.CurrentTerm() || time.Since(dead.found) > maxAlarmAge {
		return false
	}
	index, term := e.raft.LastIndex(), c.LastLogTerm
	var last raft.Log
	if e.log.GetLog(index, &last) == nil { // this fails if the last entry is only in a snapshot
		term = last.Term
	}
	if term > c.LastLogTerm || term == c.LastLogTerm && index > c.LastLogIndex {
		signal(e.isAhead)
		return false
	}
	return true
}

// campaign starts an election by passing raft a TimeoutNow request on the leader's behalf. It returns once
// this node is a candidate or has a different leader.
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

// isConsentRequest reports whether a pre-vote is a consent request from countConsents.
func isConsentRequest(c *raft.RequestPreVoteRequest) bool { return c.Term == 0 }
