package node

import (
	"context"
	"fmt"

	"coordd.dev/raftstore"
)

// findMovedMembers lets raft reach members at new addresses, until ctx is cancelled. Nodes of an external etcd publish
// their addresses there, and an embedded etcd dials only the addresses in its own configuration.
func (n *Node) findMovedMembers(ctx context.Context, engine raftstore.Engine) {
	if n.cfg.Engine != EngineEtcd {
		n.mux.FindMovedMembers(ctx, engine.State)
	}
}

// moveAdvice returns what an operator must do if the cluster may lack a leader because members have moved, or "".
func (n *Node) moveAdvice() string {
	engine := *n.engine.Load()
	if state, _ := engine.State(); state.LeaderID != "" || n.cfg.usesExternalEtcd() {
		return ""
	}
	if n.cfg.Engine != EngineEtcd {
		return n.mux.MoveAdvice()
	}
	members := engine.Members()
	for _, m := range members {
		if m.ID == n.identity.NodeID() && m.Address != n.peerAddress && len(members) > 1 {
			return fmt.Sprintf("this node has moved from %s, and embedded etcd can follow only one move at a time: if other nodes have moved too, "+
				`restart them at their previous addresses, or see "Move nodes" in docs/etcd.md`, m.Address)
		}
	}
	return ""
}
