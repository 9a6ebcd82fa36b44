package coordtest

import (
	"log/slog"
	"time"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// An Engine replicates a cluster's log. The default engine runs hashicorp/raft in memory. Package
// coordtest/onetcd provides an engine backed by etcd.
type Engine interface {
	// Open opens a node's log, whose entries are applied to the given state machine. The members slice
	// lists every node in the new cluster, including this one.
	Open(node raftstore.Member, members []raftstore.Member, machine raftstore.Machine, logger *slog.Logger) (raftstore.Engine, error)

	// Kill prevents the node from making further changes to the log, as if its process had crashed.
	// The node closes its raftstore.Engine afterwards.
	Kill(node string)

	// CutOff specifies which nodes are partitioned from the quorum, overriding any previous call.
	// Messages from those nodes are delayed until a later call reconnects them.
	CutOff(nodes map[string]bool)
}

// WithEngine makes the cluster replicate its log with e. Each cluster needs its own Engine. A nil
// Engine selects the default.
func WithEngine(e Engine) Option { return engineOption{e} }

type engineOption struct{ engine Engine }

func (o engineOption) cluster(c *Cluster) { c.engine = o.engine }

// commitTimeout is how often an idle leader sends the commit index to its followers. It is longer than the
// hashicorp/raft default. With the default, simulating an hour would take three times as much real time.
const commitTimeout = 100 * time.Millisecond

// raftEngine runs hashicorp/raft on in-memory disks.
type raftEngine struct {
	network *hrafttest.Network
	disks   map[string]*hrafttest.Disk // keyed by node name
}

func newRaftEngine(network *hrafttest.Network, members []raftstore.Member) *raftEngine {
	e := &raftEngine{network: network, disks: make(map[string]*hrafttest.Disk)}
	for _, m := range members {
		e.disks[m.ID] = new(hrafttest.Disk)
	}
	return e
}

func (e *raftEngine) Open(node raftstore.Member, members []raftstore.Member, machine raftstore.Machine, logger *slog.Logger) (raftstore.Engine, error) {
	stream, err := e.network.Stream(node.Address)
	if err != nil {
		return nil, err
	}
	stores := e.disks[node.ID].Open()
	return hraft.Open(hraft.Config{
		LocalID:       node.ID,
		Machine:       machine,
		Stream:        stream,
		LogStore:      stores,
		StableStore:   stores,
		SnapshotStore: stores,
		Bootstrap:     members,
		Logger:        logger,
		CommitTimeout: commitTimeout,
	})
}

func (e *raftEngine) Kill(node string) { e.disks[node].Crash() }

// CutOff is a no-op, because Raft traffic uses the peer network, which is already partitioned.
func (*raftEngine) CutOff(map[string]bool) {}
