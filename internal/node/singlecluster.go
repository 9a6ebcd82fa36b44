package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// This file handles nodes that formed a single-node cluster and are later restarted with a --join that lists other
// nodes. This happens when a package installation starts coordd before the operator has configured it. Clients would
// mistake these separate clusters for one, and each cluster could grant the same lock. If a node's cluster was never
// used, the node takes a new identity and joins the others. Otherwise, it rejects clients until an operator has decided
// which data to keep.

// A clusterHistory describes the past of a single-node cluster, based on the node's data.
type clusterHistory struct {
	alwaysSingle bool // the cluster never had another member
	unused       bool // alwaysSingle is true, and no client ever opened a session or changed anything
}

// openIdentity opens the data directory. If the node is the only member of an unused cluster and
// --join names others, it resets the node first.
func (n *Node) openIdentity(ctx context.Context) (err error) {
	if n.identity, err = peer.OpenIdentity(n.cfg.DataDir); err != nil {
		return err
	}
	joinsOthers := slices.ContainsFunc(n.join, func(address string) bool { return address != n.peerAddress })
	if !joinsOthers || !n.identity.IsOnlyMember() {
		return nil
	}
	engineDir, history, err := n.readHistory(ctx)
	if err != nil {
		return errors.Join(fmt.Errorf("read the history of this node's cluster: %w", err), n.identity.Close())
	}
	n.alwaysSingle = history.alwaysSingle
	if !history.unused {
		return nil
	}
	n.logger.Info("this node's single-node cluster was never used: restarting as a new node to form a cluster with the nodes in --join",
		"cluster", n.identity.ClusterID(), "join", strings.Join(n.join, ","))
	aside, err := n.identity.ResetUnused(engineDir)
	if err != nil {
		return errors.Join(err, n.identity.Close())
	}
	if dirExists(engineDir) {
		n.logger.Info("the unused data has been set aside and can be removed", "directory", n.cfg.DataDir, "name", aside)
	}
	n.alwaysSingle = false
	if err := n.identity.Close(); err != nil {
		return err
	}
	n.identity, err = peer.OpenIdentity(n.cfg.DataDir)
	return err
}

// readHistory returns the cluster's history and the engine's directory. If the data is missing, damaged or in a newer
// format, it returns an empty history, because the engine reports that when it reads the same data. Any other error
// might not occur again, and the node would then serve clients without having checked for conflicts.
func (n *Node) readHistory(ctx context.Context) (engineDir string, h clusterHistory, err error) {
	raftDir, etcdDir := n.identity.RaftDir(), n.identity.EtcdDir()
	switch {
	case n.cfg.usesExternalEtcd():
		return raftDir, clusterHistory{}, nil
	case n.identity.Phase() == peer.PhaseDecided && !dirExists(raftDir) && !dirExists(etcdDir):
		return raftDir, clusterHistory{alwaysSingle: true, unused: true}, nil // the node stopped before it had a log
	case n.cfg.Engine == EngineEtcd:
		return etcdDir, n.readEtcdHistory(ctx), nil // checkConflicts asks the running member again
	case !dirExists(raftDir) || checkMachineFormat(raftDir) != nil:
		return raftDir, clusterHistory{}, nil // OpenDisk would change the directory
	}
	disk, err := n.ports.OpenDisk(raftDir, n.engineLogger)
	if err == nil {
		h, err = scanRaftLog(disk)
		err = errors.Join(err, disk.Close())
	}
	if errors.Is(err, hraft.ErrDamaged) || errors.Is(err, raftstore.ErrNewerFormat) {
		return raftDir, clusterHistory{}, nil
	}
	return raftDir, h, err
}

// scanRaftLog derives the cluster's history from the whole log. Entry 1 holds the initial configuration, and
// each configuration change is a separate entry. A snapshot records the index of its configuration.
func scanRaftLog(disk *hraft.Disk) (clusterHistory, error) {
	snapshots, err := disk.SnapshotStore.List()
	if err != nil {
		return clusterHistory{}, err
	}
	for _, s := range snapshots {
		if s.ConfigurationIndex != 1 || len(s.Configuration.Servers) != 1 {
			return clusterHistory{}, nil
		}
	}
	first, err := disk.LogStore.FirstIndex()
	if err != nil {
		return clusterHistory{}, err
	}
	last, err := disk.LogStore.LastIndex()
	if err != nil {
		return clusterHistory{}, err
	}
	h := clusterHistory{alwaysSingle: true, unused: len(snapshots) == 0 && first == 1}
	for index := first; index <= last && index > 0; index++ {
		var entry raft.Log
		if err := disk.LogStore.GetLog(index, &entry); err != nil {
			return clusterHistory{}, err
		}
		switch entry.Type {
		case raft.LogConfiguration:
			if index != 1 || len(raft.DecodeConfiguration(entry.Data).Servers) != 1 {
				return clusterHistory{}, nil
			}
		case raft.LogCommand:
			e, err := raftstore.DecodeEntry(entry.Data)
			h.unused = h.unused && err == nil && replica.Unused(e)
		default: // raft's internal entries
		}
	}
	return h, nil
}

// conflictInterval is how often a blocked node checks whether its conflicts have been resolved.
const conflictInterval = time.Second

// A blockReason holds the reason why a node rejects clients even though its cluster works. The server watches
// it for changes.
type blockReason struct {
	mu      sync.Mutex
	err     error         // nil if the node accepts clients
	changed chan struct{} // closed when err changes
}

func newBlockReason() *blockReason { return &blockReason{changed: make(chan struct{})} }

func (b *blockReason) get() (changed <-chan struct{}, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed, b.err
}

func (b *blockReason) set(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == nil && err == nil || b.err != nil && err != nil && b.err.Error() == err.Error() {
		return
	}
	b.err = err
	close(b.changed)
	b.changed = make(chan struct{})
}

// checkConflicts blocks clients if this node has always been a single-node cluster and conflicts with a node
// that is listed in --join.
func (n *Node) checkConflicts(ctx context.Context, storage io.Closer) {
	// With raft, openIdentity has already read alwaysSingle from the log. An etcd member can report it only
	// while the member is running.
	if s, ok := storage.(interface{ AlwaysAlone() bool }); ok && len(n.join) > 0 {
		n.alwaysSingle = s.AlwaysAlone()
	}
	if n.alwaysSingle {
		n.conflicts = n.mux.FindConflicts(ctx, nil)
		n.blocked.set(n.conflictError())
	}
}

// watchConflicts unblocks clients when all conflicts are resolved or the cluster gains another member.
func (n *Node) watchConflicts(ctx context.Context, engine raftstore.Engine) {
	tick := time.NewTicker(conflictInterval)
	defer tick.Stop()
	for len(n.conflicts) > 0 {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if len(engine.Members()) > 1 {
			n.conflicts = nil
		} else {
			n.conflicts = slices.DeleteFunc(n.mux.FindConflicts(ctx, n.conflicts), n.isLeftover)
		}
		n.blocked.set(n.conflictError())
	}
}

// isLeftover reports whether the other node is a stale member of a cluster from which this node's cluster was restored.
func (n *Node) isLeftover(c peer.Conflict) bool {
	return !c.HasLeader && slices.Contains(n.replica.Sources(), c.Cluster)
}

// conflictError describes the conflicts and how to resolve them. It returns nil if there are none.
func (n *Node) conflictError() error {
	var others, copies, waiting, addCommands []string
	formed := false // another cluster has several members and a leader
	for _, c := range n.conflicts {
		switch c.Kind {
		case peer.ConflictCluster:
			others = append(others, c.Address)
			formed = formed || c.Members > 1 && c.HasLeader
		case peer.ConflictCopy:
			copies = append(copies, c.Address)
		case peer.ConflictWaiting:
			waiting = append(waiting, c.Address)
			addCommands = append(addCommands, fmt.Sprintf("coordctl --endpoints %s member add %s", shell.Quote(n.clientAddress), shell.Operand(c.Address)))
		}
	}
	const keepOne = "keep the data of one node. On each of the others, stop coordd, remove its data directory and start it again"
	var reasons []string
	switch {
	case formed:
		reasons = append(reasons, fmt.Sprintf("this node has formed its own cluster, but --join names nodes of another cluster, %s: to "+
			"join that cluster, stop coordd here, remove its data directory (rm -r %s) and start it again", strings.Join(others, ", "), shell.Operand(n.cfg.DataDir)))
	case len(others) > 0:
		reasons = append(reasons, "--join names nodes of other clusters, "+strings.Join(others, ", ")+": "+keepOne)
	}
	if len(copies) > 0 {
		reasons = append(reasons, "other nodes are running on copies of this data directory, "+strings.Join(copies, ", ")+": "+keepOne)
	}
	if len(reasons) > 0 {
		reasons[len(reasons)-1] += ". " + endpoint.DiscardWarning
	}
	if len(waiting) > 0 {
		reasons = append(reasons, "nodes in --join are waiting to be added to this cluster: "+strings.Join(waiting, ", ")+"; run: "+strings.Join(addCommands, "; "))
	}
	if len(reasons) == 0 {
		return nil
	}
	return errors.New(strings.Join(reasons, "; "))
}
