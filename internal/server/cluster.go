package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/raftstore"
)

// cluster implements coordv1.ClusterServiceServer. Every node serves Status, AwaitLeader and CollectDebug; all
// other methods run on the leader only.
type cluster struct {
	coordv1.UnimplementedClusterServiceServer
	*Server

	statsRate *rate.Limiter
	lastStats atomic.Pointer[raftstore.Stats]
	removing  atomic.Bool // a RemoveMember call is running
}

// statsPerSecond limits how often Status reads the engine's statistics, because each read lists the files in the
// data directory.
const statsPerSecond = 20

// engineStats returns the engine's statistics. If it is called more than statsPerSecond times per second, it
// returns a cached result.
func (c *cluster) engineStats() *raftstore.Stats {
	stats := c.lastStats.Load()
	if c.statsRate.Allow() || stats == nil {
		stats = new(c.cfg.Log.Engine().Stats())
		c.lastStats.Store(stats)
	}
	return stats
}

// Status implements coordv1.ClusterServiceServer. It never waits for another node.
func (c *cluster) Status(ctx context.Context, _ *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	engine := c.cfg.Log.Engine()
	leadership, _ := c.cfg.Log.Leadership()
	state, hash := c.cfg.Replica.State(), c.cfg.Replica.Hash()
	out := &coordv1.StatusResponse{
		ClusterId:    state.Cluster,
		NodeId:       c.cfg.NodeID,
		NodeName:     c.cfg.NodeName,
		ProcessId:    c.cfg.ProcessID,
		Version:      c.cfg.Version,
		Engine:       engine.Name(),
		Term:         leadership.Term,
		LeaderId:     leadership.LeaderID,
		Leading:      leadership.Leading,
		Ready:        true,
		AppliedIndex: hash.Index,
		Clock:        protocol.Duration(int64(state.Clock)),
		StateHash:    hash.Hash,
		RestoredFrom: c.cfg.Replica.Sources(),
		Counts: &coordv1.Counts{
			Sessions: state.Counts.Sessions,
			Holds:    state.Counts.Holds,
			Waiters:  state.Counts.Waiters,
		},
		EngineClusterId:      c.cfg.EngineClusterID,
		MachineVersion:       state.Version,
		LatestMachineVersion: machine.Version,
		ManualUpgrade:        c.cfg.ManualUpgrade,
		AccessControl:        c.describeAccess(),
		BootstrapsAlone:      c.cfg.BootstrapsAlone,
		OpenCalls:            new(c.handover.size.Load()),
	}
	details := c.cfg.Details()
	out.ScheduledBackups, out.Certificates, out.Issuers = details.GetScheduledBackups(), details.GetCertificates(), details.GetIssuers()
	out.RejectedFiles = details.GetRejectedFiles()
	stats := c.engineStats()
	out.Log = &coordv1.Log{
		FirstIndex: stats.First, LastIndex: max(stats.Last, out.AppliedIndex), SnapshotIndex: stats.Snapshot,
		Bytes: stats.Bytes, EtcdLeader: stats.EtcdLeader, EtcdMember: stats.EtcdMember,
		EtcdUsedBytes: stats.EtcdUsed, EtcdQuotaBytes: stats.EtcdQuota,
	}
	if leadership.LeaderID != "" {
		out.LeaderAddress = c.clientAddress(ctx, leadership.LeaderID)
	}
	if wait := state.OpensIn(); wait > 0 {
		out.SessionsOpenIn = durationpb.New(wait)
	}
	if err := c.Ready(); err != nil {
		out.Ready, out.NotReadyReason = false, err.Error()
	}
	if c.cfg.Removed() {
		return out, nil // a removed node's member list is out of date
	}
	for _, m := range engine.Members() {
		out.Members = append(out.Members, c.describeMember(ctx, m, leadership.LeaderID))
	}
	return out, nil
}

func (c *cluster) describeMember(ctx context.Context, m raftstore.Member, leader string) *coordv1.Member {
	out := &coordv1.Member{Id: m.ID, PeerAddress: m.Address, Voter: m.Voter, Leader: m.ID == leader, ClientAddress: c.clientAddress(ctx, m.ID)}
	if m.ID == c.cfg.NodeID {
		out.Name = c.cfg.NodeName
		return out
	}
	contact := c.cfg.Contact(m.ID)
	out.Name = contact.Name
	if !contact.Heard.IsZero() {
		out.HeardAgo = durationpb.New(time.Since(contact.Heard))
	}
	return out
}

// maxMembers limits the size of a cluster. Any sensible cluster is far smaller, because each additional voter
// slows Raft down.
const maxMembers = 64

// AddMember implements coordv1.ClusterServiceServer.
func (c *cluster) AddMember(ctx context.Context, req *coordv1.AddMemberRequest) (*coordv1.AddMemberResponse, error) {
	action := "member add " + req.GetPeerAddress()
	if err := c.checkManaged(action); err != nil {
		return nil, err
	}
	if req.GetPeerAddress() == "" {
		return nil, apierror.Invalid("member add", "peer_address is empty", "specify the host and port at which the other nodes can reach the new one")
	}
	if m := (raftstore.Member{ID: req.GetNodeId(), Address: req.GetPeerAddress()}); membership.AddressOf(m) != m.Address {
		return c.vacate(ctx, m)
	}
	p, err := c.queryPeer(ctx, req.GetPeerAddress())
	if err != nil {
		return nil, apierror.Unfit(action, fmt.Sprintf("no node responds at this address: %v", err),
			"start the node with --join and the peer addresses of this cluster, then add it")
	}
	if id := req.GetNodeId(); id != "" && id != p.NodeID {
		return nil, apierror.Unfit(action, fmt.Sprintf("the node at this address is %s, but %s was expected", p.NodeID, id), "check whether the data directory was replaced")
	}
	m, err := c.candidate(ctx, action, &p)
	if err != nil {
		return nil, err
	}
	if err := c.cfg.Log.Engine().SetMember(ctx, m); err != nil {
		return nil, c.changeFailed(ctx, action, err)
	}
	failpoint.Here(failpoint.MemberAdded)
	c.cfg.Logger.InfoContext(ctx, "member added or updated", "node", m.ID, "address", m.Address, "voter", m.Voter)
	c.members.Hurry()
	return &coordv1.AddMemberResponse{Member: &coordv1.Member{Id: m.ID, PeerAddress: m.Address, Voter: m.Voter}}, nil
}

// vacate marks a member's address as replaced, so that a new node can join at that address before the old member
// is removed. vacate must never return UNFIT, because coordctl up to 0.5.0 then removes the member
// first.
func (c *cluster) vacate(ctx context.Context, marked raftstore.Member) (*coordv1.AddMemberResponse, error) {
	action, address := "member replace "+marked.ID, membership.AddressOf(marked)
	members := c.cfg.Log.Engine().Members()
	at := slices.IndexFunc(members, func(m raftstore.Member) bool { return m.ID == marked.ID && membership.AddressOf(m) == address })
	if at < 0 {
		return nil, apierror.NotFound(action, "there is no such member at this address", "see coordctl member ls")
	}
	if p, err := c.queryPeer(ctx, address); err != nil || p.NodeID == marked.ID || p.ClusterID != c.cfg.ClusterID {
		return nil, apierror.NotFound(action, "no new node is waiting at the member's address", "see coordctl status")
	}
	marked.Voter = members[at].Voter
	if err := c.cfg.Log.Engine().SetMember(ctx, marked); err != nil {
		return nil, c.changeFailed(ctx, action, err)
	}
	c.cfg.Logger.InfoContext(ctx, "member vacated its address for a replacement", "node", marked.ID, "address", address)
	return &coordv1.AddMemberResponse{Member: &coordv1.Member{Id: marked.ID, PeerAddress: marked.Address, Voter: marked.Voter}}, nil
}

// queryPeer queries the node at a peer address. A node cannot query itself, so its own description is
// built locally.
func (c *cluster) queryPeer(ctx context.Context, address string) (membership.Peer, error) {
	for _, m := range c.cfg.Log.Engine().Members() {
		if m.ID == c.cfg.NodeID && m.Address == address {
			return membership.Peer{NodeID: m.ID, ClusterID: c.cfg.ClusterID, Address: address, Member: true, Progress: c.cfg.Replica.Progress()}, nil
		}
	}
	return c.cfg.Ask(ctx, address)
}

// candidate returns the configuration entry for a node that is being added, or an error if the node cannot join.
func (c *cluster) candidate(ctx context.Context, action string, p *membership.Peer) (raftstore.Member, error) {
	members := c.cfg.Log.Engine().Members()
	m := raftstore.Member{ID: p.NodeID, Address: p.Address}
	at := slices.IndexFunc(members, func(m raftstore.Member) bool { return m.ID == p.NodeID })
	other := slices.IndexFunc(members, func(m raftstore.Member) bool { return m.ID != p.NodeID && m.Address == p.Address })
	version, engine := c.cfg.Replica.State().Version, c.cfg.Log.Engine().Name()
	switch {
	case p.ClusterID == "":
		return m, apierror.Unfit(action, "the node does not belong to a cluster yet", "start it with --join and the peer addresses of this cluster")
	case p.ClusterID != c.cfg.ClusterID:
		return m, apierror.Unfit(action, fmt.Sprintf("the node belongs to cluster %s, but this is cluster %s", p.ClusterID, c.cfg.ClusterID),
			"check the address. If that cluster is no longer needed, empty the node's data directory and start it with --join and the peer addresses of this cluster")
	case p.Engine != "" && p.Engine != engine:
		return m, apierror.Unfit(action, fmt.Sprintf("the node uses the %s engine, but the cluster uses %s", p.Engine, engine),
			"empty the node's data directory and start it with --engine "+engine)
	case at < 0 && p.Replaces == "": // as in an automatic replacement, a node that discarded its data may always return
		if err := c.checkNoneBootstraps(ctx, action, p, members); err != nil {
			return m, err
		}
	}
	switch {
	case other >= 0:
		return m, apierror.New(coordv1.Reason_REASON_UNFIT, action, fmt.Sprintf("the address belongs to member %s", members[other].ID),
			fmt.Sprintf("if that member's data is lost, run: coordctl member replace %s %s", shell.Quote(members[other].ID), shell.Operand(p.Address)),
			map[string]string{apierror.MetaMember: members[other].ID})
	case at >= 0:
		m.Voter = members[at].Voter
	case p.Member:
		return m, apierror.Unfit(action, fmt.Sprintf("node %s was removed from this cluster", p.NodeID),
			"empty its data directory, start it again and add the new node")
	case p.Version < version:
		return m, apierror.Unfit(action, fmt.Sprintf("the node is too old: the cluster uses state machine version %d, but the node supports only version %d", version, p.Version),
			"upgrade coordd on that node")
	case len(members) >= maxMembers:
		return m, apierror.Limit(action, "members", fmt.Sprintf("the cluster has reached its limit of %d members", len(members)), "remove a member first")
	}
	return m, nil
}

// RemoveMember implements coordv1.ClusterServiceServer.
func (c *cluster) RemoveMember(ctx context.Context, req *coordv1.RemoveMemberRequest) (*coordv1.RemoveMemberResponse, error) {
	id := req.GetNodeId()
	action := "member rm " + id
	if err := c.checkManaged(action); err != nil {
		return nil, err
	}
	if c.removing.Swap(true) { // two removals could each rely on the voter that the other one removes
		return nil, apierror.Overloaded(action, "another member is being removed")
	}
	defer c.removing.Store(false)
	members := c.cfg.Log.Engine().Members()
	at := slices.IndexFunc(members, func(m raftstore.Member) bool { return m.ID == id })
	if at < 0 {
		// An earlier attempt may have started a removal that is not committed yet.
		if _, err := c.members.CommitEmpty(ctx); err != nil {
			return nil, c.changeFailed(ctx, action, err)
		}
		return nil, apierror.NotFound(action, "there is no such member", "see coordctl member ls")
	}
	if members[at].Voter {
		if err := c.checkQuorumWithout(ctx, action, id, members); err != nil {
			return nil, err
		}
	}
	if id == c.cfg.NodeID {
		return c.leave(ctx, action, req)
	}
	if err := c.cfg.Log.Engine().RemoveMember(ctx, id); err != nil {
		return nil, c.changeFailed(ctx, action, err)
	}
	c.cfg.Logger.InfoContext(ctx, "member removed", "node", id)
	return &coordv1.RemoveMemberResponse{}, nil
}

// leave transfers leadership and asks the next leader to remove this node.
func (c *cluster) leave(ctx context.Context, action string, req *coordv1.RemoveMemberRequest) (*coordv1.RemoveMemberResponse, error) {
	next, err := c.transferTo(ctx, action, "")
	if err != nil {
		return nil, err
	}
	out, err := c.forward.unary(ctx, next, coordv1.ClusterService_RemoveMember_FullMethodName, req)
	if err != nil {
		return nil, err
	}
	removed, _ := out.(*coordv1.RemoveMemberResponse)
	return removed, nil
}

// TransferLeader implements coordv1.ClusterServiceServer.
func (c *cluster) TransferLeader(ctx context.Context, req *coordv1.TransferLeaderRequest) (*coordv1.TransferLeaderResponse, error) {
	to := req.GetNodeId()
	action := "member transfer"
	if to != "" {
		action += " " + to
	}
	if to == c.cfg.NodeID {
		return &coordv1.TransferLeaderResponse{LeaderId: to}, nil
	}
	isTarget := func(m raftstore.Member) bool { return m.ID != c.cfg.NodeID && m.Voter && (to == "" || m.ID == to) }
	members := c.cfg.Log.Engine().Members()
	at := slices.IndexFunc(members, isTarget)
	if at < 0 {
		return nil, apierror.NotFound(action, "there is no such voting member", "see coordctl member ls")
	}
	if to != "" {
		if err := c.checkCanLead(ctx, action, members[at]); err != nil {
			return nil, err
		}
	}
	next, err := c.transferTo(ctx, action, to)
	if err != nil {
		return nil, err
	}
	return &coordv1.TransferLeaderResponse{LeaderId: next}, nil
}

// transferTo transfers leadership to the given node, or to any voter if to is empty. It returns the id of
// the new leader.
func (c *cluster) transferTo(ctx context.Context, action, to string) (leader string, err error) {
	limited, cancel := context.WithTimeout(ctx, transferLimit+c.cfg.SetupAllowance())
	defer cancel()
	failpoint.Here(failpoint.TransferUnasked)
	err = c.cfg.Log.Engine().Transfer(limited, to)
	switch {
	case errors.Is(err, raftstore.ErrBehind) && to == "":
		return "", apierror.Unfit(action, "no other voter is reachable and up to date, so the leader is unchanged", "see coordctl member ls")
	case errors.Is(err, raftstore.ErrBehind):
		return "", apierror.Unfit(action, "the member is unreachable or lagging, so the leader is unchanged", "see coordctl member ls")
	case err != nil && !errors.Is(err, raftstore.ErrUnknown): // otherwise a slow target may still take over
		return "", c.changeFailed(ctx, action, err)
	}
	failpoint.Here(failpoint.TransferDone)
	election, stop := context.WithTimeout(ctx, electionLimit)
	defer stop()
	for {
		l, changed := c.cfg.Log.Leadership()
		if l.LeaderID != "" && l.LeaderID != c.cfg.NodeID {
			return l.LeaderID, nil
		}
		select {
		case <-changed:
		case <-c.stopping:
			return "", apierror.Stopping()
		case <-election.Done():
			if err != nil {
				return "", c.changeFailed(ctx, action, err)
			}
			return "", apierror.NoLeader(action, "")
		}
	}
}

// checkManaged returns an error if the cluster's membership is fixed.
func (c *cluster) checkManaged(action string) error {
	if c.cfg.Ask == nil {
		return apierror.Unfit(action, "the members of this cluster are fixed", "")
	}
	return nil
}

// changeFailed returns the error for a failed membership change.
func (c *cluster) changeFailed(ctx context.Context, action string, err error) error {
	return apierror.ProposalFailed(ctx, action, "it is safe to retry", c.leadership.LeaderAddress(), err)
}
