package node

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

// maxDetailsBytes limits NodeInfo.Details. Otherwise, errors from many issuers could make a NodeInfo too large
// for other nodes to accept.
const maxDetailsBytes = 16 << 10

// openPeerPort starts serving the peer port. Rejected connections are recorded in the audit log.
func (n *Node) openPeerPort(log *audit.Log) {
	n.peerPortOpened = time.Now()
	n.mux = peer.NewMux(peer.MuxConfig{
		Listener:  n.ports.Peer,
		Dial:      n.ports.DialPeer,
		TLS:       n.tls.peer,
		Etcd:      n.cfg.Engine == EngineEtcd && n.cfg.Etcd.embedded(),
		Identity:  n.identity,
		Address:   n.peerAddress,
		Join:      n.join,
		SelfInfo:  n.selfInfo,
		Members:   n.members,
		LastIndex: n.lastLogIndex,
		OnRefused: log.RecordRefusedPeer,
		Logger:    n.logger,
	})
}

// selfInfo returns what this node tells other nodes about itself. The Mux adds the identity.
func (n *Node) selfInfo() peer.NodeInfo {
	progress := n.replica.Progress()
	info := peer.NodeInfo{
		Name: n.cfg.Name, ProcessID: n.processID, ClientAddress: n.clientAddress, Engine: n.cfg.Engine,
		Applied: progress.Applied, MachineVersion: progress.Version, ManualUpgrade: n.cfg.ManualUpgrade,
		Clock: time.Now().UnixMilli(), Limits: n.reportedLimits(), BootstrapExpect: n.cfg.BootstrapExpect,
	}
	if details, err := proto.Marshal(n.details()); err == nil && len(details) <= maxDetailsBytes {
		info.Details = details
	}
	for _, note := range progress.StateHashes {
		info.StateHashes = append(info.StateHashes, peer.StateHash(note))
	}
	if e := n.engine.Load(); e != nil {
		state, _ := (*e).State()
		info.LeaderID = state.LeaderID
	}
	if srv := n.server.Load(); srv == nil {
		info.NotReady = "starting"
	} else if err := srv.Ready(); err != nil {
		info.NotReady = err.Error()
	}
	return info
}

// members returns the engine's view of the configuration. It returns nil until the engine is open. Raft does not dial
// other nodes before then.
func (n *Node) members() []raftstore.Member {
	if e := n.engine.Load(); e != nil {
		return (*e).Members()
	}
	return nil
}

// lastLogIndex returns this node's last log index, for comparison with the applied index that other nodes have
// recorded for it. Any entry that an earlier process applied must have been on disk when this process started.
func (n *Node) lastLogIndex() (index uint64, known bool) {
	onDisk := n.lastIndex.Load()
	if onDisk == nil {
		return 0, false
	}
	return max(*onDisk, n.replica.Progress().Applied), true
}

// locate returns the client address of a member, which may be this node.
func (n *Node) locate(ctx context.Context, nodeID string) (string, error) {
	if nodeID == n.identity.NodeID() {
		return n.clientAddress, nil
	}
	return n.mux.ClientAddress(ctx, nodeID)
}

// askPeer fetches the NodeInfo from a peer address, and converts it to the server's type.
func (n *Node) askPeer(ctx context.Context, address string) (membership.Peer, error) {
	info, err := n.mux.NodeInfo(ctx, address, "")
	if err != nil {
		return membership.Peer{}, err
	}
	p := membership.Peer{
		NodeID: info.NodeID, ClusterID: info.ClusterID, Address: info.PeerAddress, Client: info.ClientAddress, Replaces: info.Replaces,
		Member:   info.Phase == peer.PhaseMember,
		NotReady: info.NotReady, Engine: info.Engine, ManualUpgrade: info.ManualUpgrade,
		Progress: replica.Progress{Applied: info.Applied, Version: info.MachineVersion},

		BootstrapsAlone: n.bootstrapsAloneWith(info.Join, info.BootstrapExpect),
	}
	if details := new(coordv1.MemberDetails); info.Details != nil && proto.Unmarshal(info.Details, details) == nil {
		p.Details = details
	}
	for _, hash := range info.StateHashes {
		p.StateHashes = append(p.StateHashes, replica.StateHash(hash))
	}
	return p, nil
}

// contact returns what this node knows about another member, converted to the server's type.
func (n *Node) contact(nodeID string) membership.Contact {
	c, heard := n.mux.Contact(nodeID)
	return membership.Contact{Name: c.Name, Client: c.ClientAddress, Heard: heard}
}
