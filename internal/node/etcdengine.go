//go:build !noetcd

package node

import (
	"context"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog"
)

// etcdPorts holds the fields of Ports that exist only in a build with etcd.
type etcdPorts struct {
	// OpenEtcdLog lets a simulation watch the node's engine. The default is etcdlog.Open.
	OpenEtcdLog func(etcdlog.Config) (*etcdlog.Engine, error)
}

// openEtcdLog adds the settings that embedded and external etcd share to cfg, and opens the engine.
func (n *Node) openEtcdLog(cfg etcdlog.Config) (*etcdlog.Engine, error) {
	cfg.Self = raftstore.Member{ID: n.identity.NodeID(), Address: n.peerAddress, Voter: true}
	cfg.Prefix, cfg.SnapshotEntries = n.cfg.Etcd.Prefix, n.cfg.SnapshotEntries
	cfg.Machine, cfg.Logger = n.replica, n.engineLogger
	if n.ports.OpenEtcdLog != nil {
		return n.ports.OpenEtcdLog(cfg)
	}
	return etcdlog.Open(cfg)
}

// replaceLostLeaders runs peer.Mux.ReplaceLostLeaders if the log is in an external etcd. The other engines
// elect their leader over the peer port, so they notice when it is unreachable.
func (n *Node) replaceLostLeaders(ctx context.Context, engine raftstore.Engine) {
	if e, ok := engine.(*etcdlog.Engine); ok && n.cfg.usesExternalEtcd() {
		n.mux.ReplaceLostLeaders(ctx, e)
	}
}
