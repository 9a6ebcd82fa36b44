package peer

import (
	"context"
	"errors"
	"io"
	"sync"
	"syscall"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// With an external etcd, a node leads as long as it renews its etcd lease. The lease outlives a killed
// process, and says nothing about whether other nodes can reach the leader. Each follower therefore probes
// the leader's peer port, and deposes the leader in two cases:
//
//   - The port refuses a connection right after it has accepted one, so the process has exited. If the port has
//     never accepted a connection, a firewall may be the cause instead.
//   - A majority of the members can reach this follower, but cannot reach the leader. If a minority were
//     enough, the two sides of a broken link would depose each other forever.
//
// A follower that cannot reach the leader reports that it has no leader, so that its clients move to other nodes.

const (
	// probeInterval is how long a follower keeps a probe's connection open. While it is open, the operating system
	// reports the leader's exit at once. probeInterval is also the timeout for connecting.
	probeInterval = time.Second

	// If probes end early, the backoff between them doubles from minProbeBackoff to maxProbeBackoff. This happens
	// because the port of an exiting process can still accept a few connections.
	minProbeBackoff = 2 * time.Millisecond
	maxProbeBackoff = 250 * time.Millisecond

	// unreachableAfter is how long probes must fail before the leader counts as unreachable.
	unreachableAfter = 2 * time.Second
)

// A Leadership is an engine in which any node can depose the leader. Package etcdlog implements it.
type Leadership interface {
	State() (raftstore.State, <-chan struct{})
	SetUnreachable(term uint64)
	Depose(ctx context.Context, term uint64) error
}

// ReplaceLostLeaders deposes each leader that has exited or is unreachable, until ctx is cancelled.
func (m *Mux) ReplaceLostLeaders(ctx context.Context, engine Leadership) {
	for ctx.Err() == nil {
		state, changed := engine.State()
		term, cancel := context.WithCancel(ctx)
		var probing sync.WaitGroup
		if state.CaughtUp && state.LeaderID != "" && state.LeaderID != m.cfg.Identity.NodeID() {
			probing.Go(func() { m.probeLeader(term, engine, state) })
		}
		// SetUnreachable clears LeaderID in the engine's state. That change must not stop the probes.
		hidden := state
		hidden.LeaderID = ""
		for now := state; ctx.Err() == nil && (now == state || now == hidden); now, changed = engine.State() {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		cancel()
		probing.Wait()
		m.setUnreachable(engine, 0)
	}
}

// setUnreachable publishes that the leader of the given term is unreachable. A term of 0 clears that status. It reports
// whether the published value has changed.
func (m *Mux) setUnreachable(engine Leadership, term uint64) bool {
	engine.SetUnreachable(term)
	return m.unreachableTerm.Swap(term) != term
}

// probeLeader probes the leader of one term until ctx is cancelled.
func (m *Mux) probeLeader(ctx context.Context, engine Leadership, state raftstore.State) {
	lastContact, everReached := time.Now(), false
	for backoff := minProbeBackoff; ; backoff = min(2*backoff, maxProbeBackoff) {
		began, why := time.Now(), ""
		switch err := m.probe(ctx, state.LeaderID); {
		case ctx.Err() != nil:
			return
		case err == nil:
			lastContact, everReached = time.Now(), true
			m.setUnreachable(engine, 0)
		case errors.Is(err, syscall.ECONNREFUSED) && everReached && time.Since(lastContact) < probeInterval:
			why = "its process has exited"
		case time.Since(lastContact) >= unreachableAfter:
			if m.setUnreachable(engine, state.Term) {
				m.cfg.Logger.Warn("cannot reach the leader's peer port", "leader", state.LeaderID, "err", err)
			}
			if m.majorityCannotReach(ctx, state.Term) {
				why = "a majority of the nodes cannot reach it"
			}
		}
		if why != "" {
			m.cfg.Logger.Info("deposing the leader", "leader", state.LeaderID, "term", state.Term, "why", why)
			_ = engine.Depose(ctx, state.Term) // the engine logs etcd's errors, and the next probe retries
			backoff = maxProbeBackoff
		} else if time.Since(began) >= maxProbeBackoff {
			backoff = minProbeBackoff
		}
		sleep.For(ctx, backoff)
	}
}

// probe connects to a member, and waits until the member closes the connection or probeInterval has passed.
// It returns an error only if it cannot connect.
func (m *Mux) probe(ctx context.Context, nodeID string) error {
	member, ok := memberByID(m.cfg.Members(), nodeID)
	if !ok {
		return ErrNotMember
	}
	ctx, cancel := m.withTimeout(ctx, probeInterval)
	defer cancel()
	conn, err := m.connect(ctx, m.newRequest(purposeInfo, nodeID), member.Address)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	_, _ = io.Copy(io.Discard, conn) // the next probe finds out why the connection ended
	return nil
}

// majorityCannotReach reports whether a majority of the members, including this node, cannot reach the leader
// of a term.
func (m *Mux) majorityCannotReach(ctx context.Context, term uint64) bool {
	ctx, cancel := m.withTimeout(ctx, probeInterval)
	defer cancel()
	members, agreeing := m.cfg.Members(), 1
	m.askAll(ctx, members, func(info NodeInfo) {
		if info.UnreachableTerm == term {
			agreeing++
		}
		if agreeing > len(members)/2 {
			cancel()
		}
	})
	return agreeing > len(members)/2
}
