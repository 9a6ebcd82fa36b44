package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"coordd.dev/internal/display/shell"
	"coordd.dev/raftstore"
)

// This file implements the queries that a node sends to other nodes before it serves clients. They determine
// whether the node is a member of its cluster, how it can become one, and whether its single-node cluster
// conflicts with other nodes.

// membershipInterval is how often AwaitMembership polls the other nodes.
const membershipInterval = 250 * time.Millisecond

// A Membership is a configuration that contains this node, as another node reported it.
type Membership struct {
	Members []raftstore.Member
	Initial bool // this is the initial configuration, so the cluster may not have started yet
}

// AwaitMembership waits until other nodes report that this node is a member of its cluster. Unlike raft, etcd
// needs the membership before it can start. The wait can be long, because an operator may have to add this node
// first. After each unsuccessful round, AwaitMembership calls waiting with the command that adds the node.
func (m *Mux) AwaitMembership(ctx context.Context, waiting func(joinCommand string)) (Membership, error) {
	tick := time.NewTicker(membershipInterval)
	defer tick.Stop()
	for {
		found, ok := m.findMembership(ctx)
		if ok {
			return found, nil
		}
		waiting(joinCommand(found.Members, m.cfg.Address))
		select {
		case <-ctx.Done():
			return Membership{}, fmt.Errorf("wait to become a member: %w", ctx.Err())
		case <-tick.C:
		}
	}
}

// findMembership queries each known address once. It prefers the response of the node that decided the initial
// configuration, because the other members may be running but lack the quorum to let this node join. If no response
// lists this node as a member, ok is false. In that case, found holds a configuration that another node reported, if
// any.
func (m *Mux) findMembership(ctx context.Context) (found Membership, ok bool) {
	ctx, cancel := m.withTimeout(ctx, roundTimeout)
	defer cancel()
	isSelf := func(member raftstore.Member) bool { return member.ID == m.cfg.Identity.NodeID() }
	m.askAll(ctx, m.knownAddresses(), func(info NodeInfo) {
		switch {
		case slices.ContainsFunc(info.InitialMembers, isSelf):
			found, ok = Membership{Members: info.InitialMembers, Initial: true}, true
			cancel()
		case slices.ContainsFunc(info.Members, isSelf) && !ok:
			found, ok = Membership{Members: info.Members}, true
			if self, _ := memberByID(info.Members, m.cfg.Identity.NodeID()); !self.Voter {
				cancel() // the initial configuration has only voters, so no better response can follow
			}
		case len(info.Members) > 0 && !ok:
			found = Membership{Members: info.Members}
		}
	})
	return found, ok
}

// JoinCommand returns the command that an operator must run to make this node a member of its cluster. It
// queries the other nodes, because a node whose data was wiped has to replace its former member. It returns ""
// if they already list this node as a member.
func (m *Mux) JoinCommand(ctx context.Context) string {
	found, isMember := m.findMembership(ctx)
	if isMember {
		return ""
	}
	return joinCommand(found.Members, m.cfg.Address)
}

// joinCommand returns the command that adds the node at an address to a cluster with these members.
func joinCommand(members []raftstore.Member, address string) string {
	for _, member := range members {
		if member.Address == address {
			return "coordctl member replace " + shell.Quote(member.ID) + " " + shell.Operand(address)
		}
	}
	return "coordctl member add " + shell.Operand(address)
}

// knownAddresses returns the addresses in the join list and the members' last known addresses, except this
// node's own. The results have no ids.
func (m *Mux) knownAddresses() []raftstore.Member {
	addresses := slices.Clone(m.cfg.Join)
	for _, member := range m.cfg.Identity.knownMembers() {
		addresses = append(addresses, member.Address)
	}
	slices.Sort(addresses)
	var all []raftstore.Member
	for _, a := range slices.Compact(addresses) {
		if a != m.cfg.Address {
			all = append(all, raftstore.Member{Address: a})
		}
	}
	return all
}

// ContactLeader asks other nodes who the leader is, and connects to it. It does so only if this node has no
// leader. The handshake tells the leader this node's address. Without it, the two could never connect if this
// node has moved and does not know the leader's address, because the leader is new or has also moved. The
// leader's response also shows whether this node was removed.
func (m *Mux) ContactLeader(ctx context.Context) {
	if m.cfg.SelfInfo().LeaderID != "" || len(m.cfg.Members()) == 1 { // FindConflicts covers single-node clusters
		m.removed.Store(false)
		return
	}
	ask := func(nodes []raftstore.Member, received func(NodeInfo)) {
		ctx, cancel := m.withTimeout(ctx, roundTimeout)
		defer cancel()
		m.askAll(ctx, nodes, received)
	}
	_, wasMember := memberByID(m.cfg.Members(), m.cfg.Identity.NodeID())
	wasMember = wasMember || m.cfg.Identity.Phase() == PhaseMember
	var leaders []raftstore.Member
	ask(m.knownAddresses(), func(info NodeInfo) {
		if leader, ok := memberByID(info.Members, info.LeaderID); ok && !slices.Contains(leaders, leader) {
			leaders = append(leaders, leader)
		}
	})
	ask(leaders, func(info NodeInfo) {
		// A follower or a deposed leader might not know yet that this node was added.
		if info.LeaderID == info.NodeID && info.NotReady == "" && info.Applied >= m.cfg.SelfInfo().Applied {
			_, isMember := memberByID(info.Members, m.cfg.Identity.NodeID())
			m.removed.Store(wasMember && !isMember)
		}
	})
}

// Removed reports whether this node was once a member, but was missing from the configuration in the leader's
// latest response. A node that was removed while it was down cannot learn of its removal from the log.
func (m *Mux) Removed() bool { return m.removed.Load() }

// conflictTimeout limits FindConflicts. It must allow for a slow DNS lookup: the first round of queries runs before any
// connection setup time has been measured, and its result decides whether the node serves clients.
const conflictTimeout = 8 * time.Second

// A Conflict describes a node in the join list that should be in the same cluster as this node, but is not.
type Conflict struct {
	Address   string
	Kind      ConflictKind
	Members   int    // the size of the other node's cluster, as reported by that node
	Cluster   string // the other node's cluster id
	HasLeader bool   // the other node knows a leader
}

// A ConflictKind says why two nodes conflict.
type ConflictKind uint8

const (
	// ConflictCluster means that the other node belongs to another cluster.
	ConflictCluster ConflictKind = iota + 1
	// ConflictCopy means that the other node runs on a copy of this node's data directory.
	ConflictCopy
	// ConflictWaiting means that the other node is not a member yet, and is waiting to be added to this cluster.
	ConflictWaiting
)

// FindConflicts queries all addresses in the join list, and returns the conflicts that it finds. Call it only
// if this node's cluster has never had another member.
//
// before holds the conflicts from the previous call. Such a conflict persists while its address is unreachable,
// so that two clusters do not both serve clients during a network partition. It is cleared if the host refuses
// the connection: no coordd is running there, and one that starts later will query this node first.
func (m *Mux) FindConflicts(ctx context.Context, before []Conflict) []Conflict {
	ctx, cancel := m.withTimeout(ctx, conflictTimeout)
	defer cancel()
	found := make([]*Conflict, len(m.cfg.Join))
	var asking sync.WaitGroup
	for i, address := range m.cfg.Join {
		if address == m.cfg.Address {
			continue
		}
		asking.Go(func() {
			c, err := m.findConflict(ctx, address)
			earlier := slices.IndexFunc(before, func(c Conflict) bool { return c.Address == address })
			if err != nil && earlier >= 0 && !errors.Is(err, syscall.ECONNREFUSED) {
				c = &before[earlier]
			}
			found[i] = c
		})
	}
	asking.Wait()
	var all []Conflict
	for _, c := range found {
		if c != nil {
			all = append(all, *c)
		}
	}
	return all
}

// findConflict returns the conflict with the node at an address, or nil if there is none. The request carries
// no cluster id, so that nodes of any cluster respond, and fresh nodes do not adopt this cluster.
func (m *Mux) findConflict(ctx context.Context, address string) (*Conflict, error) {
	info, err := m.fetchInfo(ctx, handshakeRequest{Purpose: purposeInfo}, address)
	if err != nil {
		return nil, err
	}
	self, cluster := m.cfg.Identity.NodeID(), m.cfg.Identity.ClusterID()
	_, isMember := memberByID(m.cfg.Members(), info.NodeID)
	c := &Conflict{Address: address, Members: len(info.Members), Cluster: info.ClusterID, HasLeader: info.LeaderID != ""}
	switch {
	case info.NodeID == self && info.ProcessID == m.cfg.SelfInfo().ProcessID:
		return nil, nil // the address is another address of this same process
	case info.NodeID == self:
		c.Kind = ConflictCopy
	case info.ClusterID != "" && info.ClusterID != cluster:
		c.Kind = ConflictCluster
	case slices.Contains(info.Join, m.cfg.Address) && info.Phase != PhaseMember && !isMember:
		c.Kind = ConflictWaiting
	default:
		return nil, nil
	}
	return c, nil
}

func memberByID(members []raftstore.Member, id string) (raftstore.Member, bool) {
	i := slices.IndexFunc(members, func(m raftstore.Member) bool { return m.ID == id })
	if i < 0 {
		return raftstore.Member{}, false
	}
	return members[i], true
}
