package peer

import (
	"cmp"
	"context"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// Raft and embedded etcd replace a leader that loses contact with its followers. They keep a leader whose inbound
// connections are blocked, for example by a firewall, because its outbound or established connections still carry the
// log. Nobody can use such a leader, so it must transfer leadership itself:
//
//  1. Each follower pings the leader every probeInterval: it opens a TCP connection and closes it without a handshake.
//  2. If the leader's peer port accepts no connection for maxSilence, the leader asks the voters to dial back.
//  3. A voter reports a failure if it cannot connect to the leader, but can connect to a quorum without the leader.
//     Otherwise the fault may be its own, and it would lose the election.
//  4. If a majority of the voters report a failure, and the port has still accepted no connection, the leader transfers
//     leadership to one of them.
//
// An overloaded leader stays, because accepting a connection comes before any expensive work, such as a TLS handshake.
// So does a leader that even one node can reach. Leadership cannot move in a cycle, because the new leader is
// known to accept the old leader's pings.
//
// Missing pings alone prove nothing, because a proxy may discard empty connections.
//
// A dial-back request is one byte that follows the NodeInfo on an info connection. Its value is the timeout, in units of
// dialBackUnit. The voter responds with one byte to report a failure, and otherwise closes the connection.

const (
	// maxSilence and the dial-back together take about 2.3 s. They must stay below the 3.7 s that coordctl can wait for
	// a renewal with the default TTL.
	maxSilence = probeInterval * 5 / 4

	// recheckInterval limits how often a leader that gets no pings asks the voters to dial back.
	recheckInterval = 3 * time.Second

	dialBackUnit = 250 * time.Millisecond

	// handOverTimeout limits one attempt to transfer leadership.
	handOverTimeout = 5 * time.Second
)

// A Transferrer is an engine whose leader can transfer leadership. Every raftstore.Engine implements it.
type Transferrer interface {
	State() (raftstore.State, <-chan struct{})
	Transfer(ctx context.Context, id string) error
}

// ReplaceBlockedLeaders replaces each leader that can connect to the other nodes but accepts no connections from them,
// until ctx is cancelled. With an external etcd, use ReplaceLostLeaders instead, which covers this case.
func (m *Mux) ReplaceBlockedLeaders(ctx context.Context, engine Transferrer) {
	for ctx.Err() == nil {
		state, changed := engine.State()
		term, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		if state.Leader {
			running.Go(func() { m.handOverIfBlocked(term, engine) })
		} else if state.LeaderID != "" {
			running.Go(func() { m.pingLeader(term, state.LeaderID) })
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		cancel()
		running.Wait()
	}
}

// pingLeader pings the leader until ctx is cancelled.
func (m *Mux) pingLeader(ctx context.Context, leaderID string) {
	for next := time.Now(); sleep.For(ctx, time.Until(next)); {
		next = time.Now().Add(probeInterval)
		leader, ok := memberByID(m.cfg.Members(), leaderID)
		if !ok {
			continue
		}
		dialing, cancel := m.withTimeout(ctx, probeInterval)
		if conn, err := m.cfg.Dial(dialing, leader.Address); err == nil { // the leader notices a failure
			_ = conn.Close()
		}
		cancel()
	}
}

// handOverIfBlocked runs on the leader until ctx is cancelled, and transfers leadership if the peer port is blocked.
func (m *Mux) handOverIfBlocked(ctx context.Context, engine Transferrer) {
	for since := time.Now(); sleep.For(ctx, time.Until(since.Add(maxSilence+m.SetupAllowance()))); {
		if last := m.lastAccepted(); last.After(since) {
			since = last
			continue
		}
		for _, voter := range m.blockedMajority(ctx) {
			if ctx.Err() != nil || m.lastAccepted().After(since) {
				break
			}
			m.cfg.Logger.Warn("transferring leadership, because the other nodes cannot connect to this node; check its firewall",
				"peer", m.cfg.Address, "to", voter.NodeID)
			limited, cancel := m.withTimeout(ctx, handOverTimeout)
			err := engine.Transfer(limited, voter.NodeID)
			cancel()
			if err == nil || ctx.Err() != nil { // a successful transfer can cancel ctx before Transfer returns
				break
			}
			m.cfg.Logger.Warn("cannot transfer leadership", "to", voter.NodeID, "err", err)
		}
		sleep.For(ctx, recheckInterval)
	}
}

// lastAccepted returns when the peer port last accepted a connection.
func (m *Mux) lastAccepted() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.acceptedAt
}

// blockedMajority asks the other voters to dial back. If a majority of all voters cannot connect, it returns that
// majority, starting with the most up-to-date voter. Otherwise, it returns nil.
func (m *Mux) blockedMajority(ctx context.Context) []NodeInfo {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	voters := m.voters()
	var mu sync.Mutex
	var asking sync.WaitGroup
	var blocked []NodeInfo
	for _, voter := range voters {
		if voter.ID == m.cfg.Identity.NodeID() {
			continue
		}
		asking.Go(func() {
			if info, failed := m.requestDialBack(ctx, voter); failed {
				mu.Lock()
				defer mu.Unlock()
				if blocked = append(blocked, info); len(blocked) > len(voters)/2 {
					cancel() // do not wait for voters that are down
				}
			}
		})
	}
	asking.Wait()
	if len(blocked) <= len(voters)/2 {
		return nil
	}
	slices.SortStableFunc(blocked, func(a, b NodeInfo) int { return cmp.Compare(b.Applied, a.Applied) })
	return blocked
}

// requestDialBack asks a member to connect to this node. failed is true only if the member reports that it could not.
// The member's timeout grows with the time that this node needed to connect, so a slow network is not mistaken for a
// blocked one.
func (m *Mux) requestDialBack(ctx context.Context, member raftstore.Member) (info NodeInfo, failed bool) {
	began := time.Now()
	conn, err := m.dial(ctx, purposeInfo, member.Address, member.ID)
	if err != nil {
		return info, false
	}
	defer conn.Close()
	timeout := probeInterval + 2*time.Since(began)
	ctx, cancel := m.withTimeout(ctx, timeout+handshakeTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if info, err = readInfo(conn); err != nil {
		return info, false
	}
	info.NodeID = member.ID // verified by the handshake
	if _, err := conn.Write([]byte{byte(min(timeout/dialBackUnit, math.MaxUint8))}); err != nil {
		return info, false
	}
	n, _ := conn.Read(make([]byte, 1))
	return info, n == 1
}

// serveDialBack waits for a dial-back request on an info connection from the given node, and serves it. It also keeps
// the connection open until the other node closes it, which Mux.probe relies on.
func (m *Mux) serveDialBack(conn net.Conn, nodeID string) {
	var request [1]byte
	if n, _ := conn.Read(request[:]); n == 0 {
		return
	}
	member, ok := memberByID(m.cfg.Members(), nodeID)
	if !ok {
		return
	}
	ctx, cancel := m.withTimeout(m.open, time.Duration(request[0])*dialBackUnit)
	defer cancel()
	if back, err := m.connect(ctx, m.newRequest(purposeInfo, nodeID), member.Address); err == nil {
		_ = back.Close()
	} else if m.reachesQuorum(m.open, nodeID) {
		_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
		_, _ = conn.Write(request[:]) // if this fails, the leader asks again
	}
}

// reachesQuorum reports whether this node and the voters that it can connect to form a quorum without the leader.
func (m *Mux) reachesQuorum(ctx context.Context, leaderID string) bool {
	ctx, cancel := m.withTimeout(ctx, probeInterval)
	defer cancel()
	voters, reached := m.voters(), 1
	quorum := len(voters)/2 + 1
	m.askAll(ctx, slices.DeleteFunc(voters, func(v raftstore.Member) bool { return v.ID == leaderID }), func(NodeInfo) {
		if reached++; reached >= quorum {
			cancel()
		}
	})
	return reached >= quorum
}

func (m *Mux) voters() []raftstore.Member {
	return slices.DeleteFunc(slices.Clone(m.cfg.Members()), func(v raftstore.Member) bool { return !v.Voter })
}
