package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// This file finds members that have moved while there is no leader to update the configuration. See "Members that
// move" in the package documentation.

// searchInterval is how long a node without a leader waits before each search. An ordinary election is over sooner.
const searchInterval = time.Second

var (
	errPreviousHost = errors.New("the certificate is not valid for the member's previous host")
	errPresumedGone = errors.New("most members have moved, and --join does not list this address")
)

// A route overrides the address of a member for as long as the configuration lists the member at from.
type route struct {
	from string
	to   string // empty if the member must not be dialed at all
}

func (r route) overrides(listed string) bool {
	return listed == r.from || listed == r.from+raftstore.MovedMark
}

// followRoute returns the address to dial for a request to a member's listed address. If that is another address, it
// also makes the request demand a certificate for the listed one.
func (m *Mux) followRoute(req *handshakeRequest, listed string) (string, error) {
	m.mu.Lock()
	r, ok := m.routes[req.Target]
	m.mu.Unlock()
	switch {
	case !ok || !r.overrides(listed) || req.listed != "":
		return listed, nil
	case r.to == "":
		return "", fmt.Errorf("dial peer %s: %w", listed, errPresumedGone)
	}
	req.listed = listed
	return r.to, nil
}

// FindMovedMembers searches for members at other addresses whenever there is no leader, until ctx is cancelled. state
// is the State method of the raft engine.
func (m *Mux) FindMovedMembers(ctx context.Context, state func() (raftstore.State, <-chan struct{})) {
	for sleep.For(ctx, searchInterval) {
		now, changed := state()
		if now.LeaderID == "" && !m.Removed() {
			m.search(ctx, m.cfg.Members(), roundTimeout)
			continue
		}
		m.moveAdvice.Store(nil)
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// MoveAdvice returns what an operator must do so that members that have moved can elect a leader. It returns "" if
// the latest search found no sign of a move.
func (m *Mux) MoveAdvice() string {
	if advice := m.moveAdvice.Load(); advice != nil {
		return *advice
	}
	return ""
}

// A sighting is what one search found out about a member.
type sighting struct {
	member   raftstore.Member
	proven   []string // the addresses at which a node proved to be the member
	rejected string   // an address at which a node's certificate did not cover the member's listed host
}

// search looks for the members, and updates the routes and the advice. It completes a handshake with each member that
// it finds, which compares the last seen indexes. timeout limits each of its steps.
func (m *Mux) search(ctx context.Context, members []raftstore.Member, timeout time.Duration) {
	if !m.cfg.Identity.hasOther(members) {
		return
	}
	candidates := m.findCandidates(ctx, members, timeout)
	self, isMember := memberByID(members, m.cfg.Identity.NodeID())
	if isMember && self.Address != m.cfg.Address {
		// Check this first, so that a copy does not report its address to the members.
		if others := m.verify(ctx, self, candidates[self.ID], timeout).proven; len(others) > 0 {
			m.fail(fmt.Errorf("data directory %s is %w: node %s is also running at %s. Two copies of a node must never run in one cluster. "+
				"Stop one and delete its directory. To clone a cluster, restore a backup into new nodes", m.cfg.Identity.Dir(), ErrCopy, self.ID, others[0]))
			return
		}
		candidates[self.ID] = []string{m.cfg.Address} // to check this node's own certificate and address
	} else {
		delete(candidates, self.ID)
	}
	sightings := make([]sighting, len(members))
	var verifying sync.WaitGroup
	for i, member := range members {
		verifying.Go(func() { sightings[i] = m.verify(ctx, member, candidates[member.ID], timeout) })
	}
	verifying.Wait()
	if ctx.Err() == nil {
		m.storeRoutes(sightings)
		m.moveAdvice.Store(new(m.advise(sightings)))
	}
}

// findCandidates returns the addresses of the other processes that claim to be members, by the node id that they claim.
func (m *Mux) findCandidates(ctx context.Context, members []raftstore.Member, timeout time.Duration) map[string][]string {
	self, process := m.cfg.Identity.NodeID(), m.cfg.SelfInfo().ProcessID
	candidates := make(map[string][]string)
	m.survey(ctx, members, timeout, func(address string, info NodeInfo) {
		member, ok := memberByID(members, info.NodeID)
		if !ok || info.ClusterID != m.cfg.Identity.ClusterID() || member.ID == self && info.ProcessID == process {
			return
		}
		if address != member.Address && member.ID != self {
			address = info.PeerAddress // the join list may use another name for the node
		}
		candidates[member.ID] = append(candidates[member.ID], address)
	})
	return candidates
}

// verify checks which of the nodes at the given addresses are the member. If one of the addresses is the member's
// listed address, it ignores the others.
func (m *Mux) verify(ctx context.Context, member raftstore.Member, addresses []string, timeout time.Duration) sighting {
	ctx, cancel := m.withTimeout(ctx, timeout)
	defer cancel()
	if slices.Contains(addresses, member.Address) {
		addresses = []string{member.Address}
	}
	s := sighting{member: member}
	for _, address := range slices.Compact(slices.Sorted(slices.Values(addresses))) {
		req := m.newRequest(purposeInfo, member.ID)
		req.listed = member.Address
		if _, err := m.fetchInfo(ctx, req, address); err == nil {
			s.proven = append(s.proven, address)
		} else if errors.Is(err, errPreviousHost) {
			s.rejected = address
		}
	}
	return s
}

// storeRoutes replaces the routes. A member that was not found keeps its route, unless it was presumed gone.
func (m *Mux) storeRoutes(sightings []sighting) {
	routes := make(map[string]route)
	var missing []raftstore.Member
	voters, moved := 0, 0
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range sightings {
		id, listed, before := s.member.ID, s.member.Address, m.routes[s.member.ID]
		at := listed
		switch {
		case id == m.cfg.Identity.NodeID():
			at = m.cfg.Address
		case len(s.proven) == 1:
			at = s.proven[0]
			m.reportedAddresses[id] = at
		case len(s.proven) == 0 && before.to != "" && before.overrides(listed):
			at = before.to
		default:
			missing = append(missing, s.member)
		}
		if at != listed && id != m.cfg.Identity.NodeID() {
			routes[id] = route{from: listed, to: at}
		}
		if s.member.Voter {
			voters++
			if at != listed {
				moved++
			}
		}
	}
	for _, member := range missing {
		if moved > voters/2 && !slices.Contains(m.cfg.Join, member.Address) && CheckAddress(member.Address) == nil {
			routes[member.ID] = route{from: member.Address}
			m.reportedAddresses[member.ID] = member.Address + raftstore.MovedMark
		}
	}
	m.routes = routes
}

// advise returns the text for MoveAdvice.
func (m *Mux) advise(sightings []sighting) string {
	var advice, missing []string
	movedFrom := ""
	for _, s := range sightings {
		listed, isSelf := strings.TrimSuffix(s.member.Address, raftstore.MovedMark), s.member.ID == m.cfg.Identity.NodeID()
		name := s.member.ID
		if contact := m.cfg.Identity.contact(name); contact.Name != "" {
			name = shell.Quote(contact.Name)
		}
		if isSelf && listed != m.cfg.Address {
			movedFrom = listed
		}
		switch {
		case len(s.proven) > 1:
			advice = append(advice, fmt.Sprintf("copies of member %s are running at %s: stop all but one", name, strings.Join(s.proven, " and ")))
		case len(s.proven) == 1:
		case s.rejected != "":
			advice = append(advice, fmt.Sprintf("if the node at %s is the member that was at %s, install a certificate for both hosts there: "+
				"coordctl cert node %s %s", s.rejected, listed, shell.Operand(hostOf(listed)), shell.Operand(hostOf(s.rejected))))
		case !isSelf:
			missing = append(missing, fmt.Sprintf("%s (last at %s)", name, listed))
		case movedFrom != "":
			advice = append(advice, fmt.Sprintf("this node cannot reach itself at %s: check --advertise-peer", m.cfg.Address))
		}
	}
	switch {
	case movedFrom != "" && len(missing) > 0:
		advice = append(advice, fmt.Sprintf("this node has moved from %s and cannot find %s: start all members, and list their current "+
			"peer addresses in --join", movedFrom, strings.Join(missing, ", ")))
	case movedFrom != "" && len(advice) == 0:
		return fmt.Sprintf("this node has moved from %s and has found the other members: if no leader is elected, check their logs", movedFrom)
	}
	return strings.Join(advice, "; ")
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // the address has been validated or dialed
	return host
}
