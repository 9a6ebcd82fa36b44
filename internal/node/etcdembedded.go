//go:build !noetcd

package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/node/etcd"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog"
)

const (
	// etcdHistoryTimeout limits how long a node may spend reading its cluster's history at startup.
	etcdHistoryTimeout = 30 * time.Second

	// replayTimeout limits how long the "coordd snapshot" command may spend reading etcd's data, which may be large.
	replayTimeout = 10 * time.Minute
)

// openEmbeddedEtcd starts this node's embedded etcd member and opens the engine on it. The engine and the
// member may both be nil if ctx is cancelled.
func (n *Node) openEmbeddedEtcd(ctx context.Context) (raftstore.Engine, io.Closer, error) {
	if err := n.checkEngineDirs(n.identity.RaftDir()); err != nil {
		return nil, nil, err
	}
	initial, err := n.joinCluster(ctx)
	if err != nil || ctx.Err() != nil {
		return nil, nil, err
	}
	// Disable the detection of old copies of the data directory. It relies on the last seen index, which etcd's
	// connections do not carry.
	lastIndex := uint64(math.MaxUint64)
	n.lastIndex.Store(&lastIndex)
	member, err := n.startEtcdMember(ctx, initial)
	if err != nil || member == nil {
		return nil, nil, err
	}
	n.etcdClusterID = member.ClusterID()
	stop := inBackground(ctx, n.keepContactingLeader)
	err = n.awaitEtcdLog(ctx, member)
	if stop(); err != nil || ctx.Err() != nil {
		return nil, nil, errors.Join(err, member.Close())
	}
	engine, err := n.openEtcdLog(etcdlog.Config{Client: member.Client(), Embedded: member, Compact: true, Disk: diskOf(n.cfg.DataDir)})
	if err != nil {
		return nil, nil, errors.Join(err, member.Close())
	}
	return engine, member, nil
}

// keepContactingLeader periodically reports this node's address to the leader until ctx is cancelled. If the node has
// moved, the leader needs the new address to send it the log. The reports run in the background, because each
// unreachable peer can delay a report by seconds.
func (n *Node) keepContactingLeader(ctx context.Context) {
	for {
		interval := unreadyInterval
		if n.mux.Removed() {
			interval = repeatAfter
		}
		if !sleep.For(ctx, interval) {
			return
		}
		n.mux.ContactLeader(ctx)
	}
}

// awaitEtcdLog waits until etcd has coordd's log. It returns nil if ctx is cancelled first.
func (n *Node) awaitEtcdLog(ctx context.Context, member *etcd.Member) error {
	for {
		err := n.ensureEtcdLog(ctx, member)
		if err == nil || errors.Is(err, errInvalidSetting) {
			return err
		}
		select {
		case <-time.After(n.reportEtcdWait(err)):
		case <-member.Failed():
			return member.Err()
		case <-ctx.Done():
			return nil
		}
	}
}

// reportEtcdWait reports why the embedded etcd is unusable, and returns the time until the next attempt. One possible
// reason is that this node was removed from the cluster. That has to be reported here, because a removed etcd member
// stops as soon as it contacts the other members, usually before the engine is open.
func (n *Node) reportEtcdWait(err error) time.Duration {
	if !n.mux.Removed() {
		n.health.setEngine(fmt.Errorf("waiting for etcd quorum: %w", err))
		return unreadyInterval
	}
	n.health.setEngine(errors.New(removedHint))
	n.logger.Warn("not ready: "+removedHint, "cluster", n.identity.ClusterID())
	return repeatAfter
}

// startEtcdMember starts this node's etcd member, using its existing data if there is any. Without data, the member
// starts immediately if this node chose the cluster's initial configuration. Otherwise, it starts only after other
// nodes list this node as a member. startEtcdMember returns nil if ctx is cancelled.
func (n *Node) startEtcdMember(ctx context.Context, initial []raftstore.Member) (*etcd.Member, error) {
	cfg := etcd.Config{
		Dir: n.identity.EtcdDir(), NodeID: n.identity.NodeID(), ClusterID: n.identity.ClusterID(), Members: initial,
		Quota: n.cfg.Etcd.QuotaBytes, LogMemory: n.cfg.Memory.etcdLog(), Logger: n.engineLogger,
		TLS: n.tls.certificates[telemetry.PeerPort], ElectionTimeout: n.cfg.ElectionTimeout,
		Probe: func(ctx context.Context, m raftstore.Member) error {
			_, err := n.mux.NodeInfo(ctx, m.Address, m.ID)
			return err
		},
		CaughtUp: func() bool {
			e := n.engine.Load()
			if e == nil {
				return false
			}
			state, _ := (*e).State()
			return state.CaughtUp
		},
	}
	if n.identity.Phase() != peer.PhaseMember {
		if err := etcd.DiscardUnstarted(cfg.Dir); err != nil {
			return nil, err
		}
	}
	switch hasData, err := etcd.HasData(cfg.Dir); {
	case err != nil:
		return nil, err
	case hasData:
		cfg.Members = []raftstore.Member{{ID: cfg.NodeID, Address: n.peerAddress}}
	case n.identity.Phase() == peer.PhaseMember:
		return nil, n.missingData("etcd")
	case len(initial) == 0:
		return n.joinEtcdMembers(ctx, cfg)
	}
	cfg.PeerListener = n.mux.Etcd()
	member, err := etcd.Start(cfg)
	return member, n.cfg.explainTLSChange(err)
}

// checkEmbeddedEtcd returns an error if the node's etcd member is known to be unable to restart with these settings.
func (c *Config) checkEmbeddedEtcd() error {
	return c.explainTLSChange(etcd.CheckTLS(peer.EtcdDirIn(c.DataDir), c.PeerCertFile != ""))
}

// explainTLSChange adds instructions to err if it is etcd.ErrTLSChanged.
func (c *Config) explainTLSChange(err error) error {
	if !errors.Is(err, etcd.ErrTLSChanged) {
		return err
	}
	uses, start := "uses", "with"
	if c.PeerCertFile != "" {
		uses, start = "does not use", "without"
	}
	return fmt.Errorf("%w, and the cluster in %s %s it: start every node %s --peer-cert-file, --peer-key-file and --peer-trusted-ca-file. "+
		"To switch, run coordctl snapshot save, stop all old nodes, %s", err, c.DataDir, uses, start, peer.AdviceRestore)
}

// joinEtcdMembers waits until other nodes report that this node is a member, and then starts the etcd member.
// Starting can fail if the membership has changed again or too few members are running. In that case,
// joinEtcdMembers starts over.
func (n *Node) joinEtcdMembers(ctx context.Context, cfg etcd.Config) (*etcd.Member, error) {
	status := statusLog{when: time.Now()}
	for {
		membership, err := n.mux.AwaitMembership(ctx, func(joinCommand string) {
			hint := n.membershipHint(func() string { return joinCommand })
			n.health.setEngine(errors.New(hint))
			if status.shouldLog(hint, time.Now()) {
				n.logger.Log(ctx, status.level, "not ready: "+hint, "cluster", n.identity.ClusterID())
			}
		})
		if ctx.Err() != nil {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		cfg.Members, cfg.Join, cfg.PeerListener = membership.Members, !membership.Initial, n.mux.Etcd()
		member, err := etcd.Start(cfg)
		if err == nil {
			return member, nil
		}
		n.logger.Debug("cannot start the etcd member yet; retrying", "err", err)
		n.health.setEngine(err)
		if !sleep.For(ctx, unreadyInterval) {
			return nil, nil
		}
	}
}

// ensureEtcdLog creates coordd's log in etcd if it does not exist. If the local member already has the log, no
// quorum is needed.
func (n *Node) ensureEtcdLog(ctx context.Context, member *etcd.Member) error {
	ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
	defer cancel()
	prefix := n.cfg.Etcd.Prefix
	if known, err := etcdlog.Known(ctx, member.Client(), prefix); err == nil && known {
		return nil
	}
	inUse, err := etcdlog.FoundOnly(ctx, member.Client(), prefix, n.identity.ClusterID())
	if err == nil && inUse != prefix {
		return fmt.Errorf("%w: --etcd-prefix is %s, but this cluster's log is under %[3]s. A second log "+
			"would let two clients hold the same lock, so start this node with --etcd-prefix %[3]s", errInvalidSetting, prefix, shell.Quote(inUse))
	}
	return err
}

// readEtcdHistory returns the history of a cluster whose only member is this node. It has to start etcd
// temporarily, which is safe because there is no other member to notice.
func (n *Node) readEtcdHistory(ctx context.Context) clusterHistory {
	ctx, cancel := context.WithTimeout(ctx, etcdHistoryTimeout)
	defer cancel()
	dir := n.identity.EtcdDir()
	if hasData, _ := etcd.HasData(dir); !hasData {
		return clusterHistory{}
	}
	member, err := etcd.StartOffline(etcd.Config{
		Dir: dir, NodeID: n.identity.NodeID(), ClusterID: n.identity.ClusterID(), Logger: n.engineLogger, Quota: n.cfg.Etcd.QuotaBytes,
	})
	if err != nil {
		return clusterHistory{}
	}
	unused := etcdIsUnused(ctx, member, n.identity.NodeID(), n.cfg.Etcd.Prefix)
	alwaysSingle := member.AlwaysAlone() // call this last, after etcd has applied all membership changes
	if err := member.Close(); err != nil {
		return clusterHistory{}
	}
	return clusterHistory{alwaysSingle: alwaysSingle, unused: alwaysSingle && unused}
}

// etcdIsUnused reports whether etcd contains only coordd's log, and that log has never been used.
func etcdIsUnused(ctx context.Context, member *etcd.Member, nodeID, prefix string) bool {
	if _, err := replayEtcdLog(ctx, member, nodeID, prefix, unusedChecker{}); err != nil {
		return false
	}
	all, err := member.Client().Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithCountOnly())
	if err != nil {
		return false
	}
	belowPrefix, err := member.Client().Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	return err == nil && all.Count == belowPrefix.Count
}

var errClusterUsed = errors.New("the cluster has already been used")

// An unusedChecker is a state machine that fails on the first entry which shows that the cluster was used. It
// also fails on a snapshot, because only a cluster that has been in use for some time has one.
type unusedChecker struct{}

// Apply implements raftstore.Machine.
func (unusedChecker) Apply(_ uint64, e raftstore.Entry) ([]any, error) {
	if !replica.Unused(e) {
		return nil, errClusterUsed
	}
	return make([]any, len(e.Commands)), nil
}

// Restore implements raftstore.Machine.
func (unusedChecker) Restore(io.Reader) error { return errClusterUsed }

// Snapshot implements raftstore.Machine.
func (unusedChecker) Snapshot() raftstore.Snapshot { return noSnapshot{} }

// A noSnapshot is a snapshot whose Persist method always fails.
type noSnapshot struct{}

// Persist implements raftstore.Snapshot.
func (noSnapshot) Persist(io.Writer) error { return errClusterUsed }

// replayEtcd reads the log from a copy of a stopped node's etcd data. It starts the member as a single-member
// cluster.
func replayEtcd(ctx context.Context, stopped *peer.StoppedNode, copiedDir, prefix string) (_ *replica.Replica, term uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, replayTimeout)
	defer cancel()
	member, err := etcd.StartNewCluster(etcd.Config{Dir: copiedDir, NodeID: stopped.NodeID, ClusterID: stopped.ClusterID})
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, member.Close()) }()
	if known, err := etcdlog.Known(ctx, member.Client(), prefix); err != nil {
		return nil, 0, err
	} else if !known {
		return nil, 0, errors.New("the embedded etcd has no log under the prefix " + prefix + ": set --etcd-prefix to the value that the node used")
	}
	replica := replica.New()
	term, err = replayEtcdLog(ctx, member, stopped.NodeID, prefix, replica)
	if err != nil {
		return nil, 0, err
	}
	return replica, term, nil
}

// replayEtcdLog applies the whole log to a state machine. member must be the only member of its etcd cluster.
func replayEtcdLog(ctx context.Context, member *etcd.Member, nodeID, prefix string, to raftstore.Machine) (term uint64, err error) {
	engine, err := etcdlog.Open(etcdlog.Config{
		Client: member.Client(), Embedded: member, Prefix: prefix, Machine: to,
		Self: raftstore.Member{ID: nodeID, Address: "127.0.0.1:1", Voter: true},
	})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, engine.Close()) }()
	for {
		state, changed := engine.State()
		if state.CaughtUp {
			return state.Term, nil
		}
		select {
		case <-changed:
		case <-engine.Failed():
			return 0, engine.Err()
		case <-ctx.Done():
			return 0, errors.Join(errors.New("the embedded etcd cannot start without the other members"), engine.Trouble(), ctx.Err())
		}
	}
}
