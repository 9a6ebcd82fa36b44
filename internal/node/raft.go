package node

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/rpc/retry"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// openRaft opens the raft engine and its storage on this node's disk.
func (n *Node) openRaft(ctx context.Context) (raftstore.Engine, io.Closer, error) {
	if err := n.checkEngineDirs(n.identity.EtcdDir()); err != nil {
		return nil, nil, err
	}
	if err := checkDamageMark(n.identity.RaftDir()); err != nil {
		return nil, nil, err
	}
	bootstrap, err := n.joinCluster(ctx)
	if err != nil || ctx.Err() != nil {
		return nil, nil, err
	}
	disk, err := n.openDisk(ctx)
	if err != nil {
		return nil, nil, err
	}
	space := newRaftSpace(n.cfg.DataDir, disk.Size)
	if budget := n.ports.DiskBudget; budget != nil {
		space.measure = func() (int64, bool) { return budget(), true }
	}
	n.storageLimits = space.limits
	engine, err := n.ports.OpenRaft(hraft.Config{
		LocalID:       n.identity.NodeID(),
		Machine:       n.replica,
		Stream:        n.mux.Raft(),
		LogStore:      disk.LogStore,
		StableStore:   disk.StableStore,
		SnapshotStore: disk.SnapshotStore,
		Size:          disk.Size,
		Bootstrap:     bootstrap,
		Logger:        n.engineLogger,

		CacheBytes:       n.cfg.Memory.share(64, 8<<20),
		Free:             diskOf(n.cfg.DataDir).Free,
		MaxSnapshotBytes: space.snapshotBytes,
		SnapshotEntries:  n.cfg.SnapshotEntries,
		SnapshotInterval: n.cfg.SnapshotInterval,
		StallLimit:       n.cfg.DiskStallLimit,
		HeartbeatTimeout: n.cfg.ElectionTimeout,
		ElectionTimeout:  n.cfg.ElectionTimeout,
		LeaseTimeout:     n.cfg.ElectionTimeout * 2 / 3,
		Crowded:          func() bool { return retry.Spread(n.replica.State().Counts.Sessions) > 0 },
	})
	if err != nil {
		return nil, nil, errors.Join(err, disk.Close())
	}
	return engine, disk, nil
}

// joinCluster waits until this node belongs to a cluster or ctx is cancelled. If this node must bootstrap the
// cluster, joinCluster returns the initial configuration.
func (n *Node) joinCluster(ctx context.Context) ([]raftstore.Member, error) {
	initial, err := peer.Form(ctx, peer.FormConfig{
		Identity: n.identity, Mux: n.mux, Address: n.peerAddress,
		Join: n.join, Expect: n.cfg.BootstrapExpect, Logger: n.logger,
		Progress: func(reason string) { n.health.setCluster(errors.New(reason)) },
	})
	if ctx.Err() != nil {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	n.health.setCluster(nil)
	return initial, nil
}

// openDisk opens raft's storage. It returns an error if a member has lost some or all of its data, because such
// a node could vote twice in one term.
func (n *Node) openDisk(ctx context.Context) (*hraft.Disk, error) {
	dir := n.identity.RaftDir()
	missing := n.missingData("raft")
	member := n.identity.Phase() == peer.PhaseMember
	if member && !dirExists(dir) {
		// OpenDisk would create the missing directory. If the operator then moved the old directory back with mv, it
		// would end up inside the new one.
		return nil, fmt.Errorf("open disk: %w", missing)
	}
	if err := checkMachineFormat(dir); err != nil {
		return nil, fmt.Errorf("open disk: %w", err)
	}
	disk, err := n.ports.OpenDisk(dir, n.engineLogger)
	if err != nil {
		return nil, err
	}
	hasState, err := raft.HasExistingState(disk.LogStore, disk.StableStore, disk.SnapshotStore)
	if err == nil && !hasState && member {
		err = missing
	}
	if err == nil {
		err = n.detectOldCopy(ctx, disk)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open disk: %w", err), disk.Close())
	}
	return disk, nil
}

// detectOldCopy asks the other members whether this node previously had entries that are now missing from its log.
func (n *Node) detectOldCopy(ctx context.Context, disk *hraft.Disk) error {
	lastIndex, err := disk.LastIndex()
	if err != nil {
		return err
	}
	n.lastIndex.Store(&lastIndex)
	return n.mux.DetectOldCopy(ctx)
}

// checkMachineFormat returns raftstore.ErrNewerFormat if the latest snapshot requires a newer coordd. OpenDisk
// checks all other formats, but does not know the state machine's format.
func checkMachineFormat(raftDir string) error {
	const headerSize = 64 // enough bytes to include the format version
	err := hraft.CheckSnapshot(raftDir, func(r io.Reader) error {
		return replica.New().Restore(io.LimitReader(r, headerSize))
	})
	if errors.Is(err, raftstore.ErrNewerFormat) {
		return err
	}
	return nil // other errors are expected, because only the snapshot's header was read
}
