package hraft

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

// Config configures an [Engine]. Optional fields left at zero use their defaults.
type Config struct {
	// LocalID is this node's ID. A node must use a new ID if its data directory has been deleted.
	LocalID string
	Machine raftstore.Machine

	// Stream provides the connections between nodes. Using it enables fast failover: if the leader's
	// process exits, the other nodes notice immediately and elect a new leader within milliseconds.
	// The same holds after all nodes have restarted.
	// If Stream implements raft.ServerAddressProvider, that chooses what is dialed for each member's RPCs.
	// The Engine closes Stream, even if Open fails.
	Stream raft.StreamLayer

	// Transport is used if Stream is nil. It must support pre-vote; NewTransport returns a suitable
	// implementation. When Transport is used, followers detect a failed leader only after
	// HeartbeatTimeout. The Engine closes Transport, even if Open fails.
	Transport raft.Transport

	// The stores usually come from OpenDisk. Close them after closing the Engine. A custom LogStore
	// must implement raft.MonotonicLogStore; otherwise, raft keeps stale entries after installing a
	// snapshot.
	LogStore      raft.LogStore
	StableStore   raft.StableStore
	SnapshotStore raft.SnapshotStore

	// Size, if not nil, returns the total size of the stores in bytes. It is used by Engine.Stats.
	Size func() int64

	// Free, if not nil, returns the free space on the stores' disk in bytes, or 0 if it is unknown. The
	// Engine postpones snapshots only while Free reports ample space.
	Free func() int64

	// Bootstrap is the initial cluster configuration, which must be the same on every node. It is
	// ignored if the stores already contain data.
	Bootstrap []raftstore.Member

	Logger *slog.Logger // nil disables logging

	// A follower starts an election if it does not hear from a leader for HeartbeatTimeout (default
	// 300 ms). A candidate starts a new election after ElectionTimeout (default 300 ms). A leader
	// steps down if it cannot reach a majority for LeaseTimeout (default 200 ms).
	//
	// The values must satisfy LeaseTimeout <= HeartbeatTimeout <= ElectionTimeout. They are minimums:
	// the Engine extends them while the network or the disks are slow.
	HeartbeatTimeout time.Duration
	ElectionTimeout  time.Duration
	LeaseTimeout     time.Duration

	// Crowded, if not nil, reports whether an election would force many clients to reconnect. The
	// leader then waits longer before it steps down. Crowded must not block.
	Crowded func() bool

	// CommitTimeout is how long the leader waits for another entry before it sends a new commit index
	// on its own. A follower can take up to twice this long to learn that an entry is committed. The
	// delay affects only stale reads. The default is 20 ms.
	CommitTimeout time.Duration

	// StallLimit is the timeout for a single write to the log store or stable store. The default is 2
	// s. If a write takes longer, the node fails. This prevents a node with a hung disk from remaining
	// the leader. In a cluster with fewer than three voters, the node only logs a warning. The limit is
	// up to three times as long on a disk that is consistently slow.
	StallLimit time.Duration

	// The engine takes a snapshot when the log has grown by SnapshotEntries (default 16,384) or
	// SnapshotBytes (default 128 MiB). The size is checked after every entry. The entry count is
	// checked every SnapshotInterval (default 30 s), with up to 100% jitter added to the interval.
	// If Free is set, both thresholds grow with the state. See "Disk use" in the package documentation.
	SnapshotEntries  uint64
	SnapshotBytes    int64
	SnapshotInterval time.Duration

	// After a snapshot, the engine retains the newest entries up to TrailingEntries (default 4,096) or
	// TrailingBytes (default 64 MiB), whichever is reached first. These entries let slightly lagging
	// followers catch up from the log. The last entry is retained regardless of its size.
	TrailingEntries uint64
	TrailingBytes   int64

	// MaxSnapshotBytes, if not nil, adapts the log to a disk whose free space changes. Its current result caps
	// SnapshotBytes, and half of it caps TrailingBytes. It must not block.
	MaxSnapshotBytes func() int64

	// CacheBytes limits the size of the newest entries that are kept in memory. The default is 8 MiB.
	CacheBytes int64
}

// withDefaults returns c with zero values replaced by their defaults.
func (c Config) withDefaults() Config {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.HeartbeatTimeout = cmp.Or(c.HeartbeatTimeout, 300*time.Millisecond)
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, 300*time.Millisecond)
	c.LeaseTimeout = cmp.Or(c.LeaseTimeout, 200*time.Millisecond)
	c.CommitTimeout = cmp.Or(c.CommitTimeout, 20*time.Millisecond)
	c.StallLimit = cmp.Or(c.StallLimit, 2*time.Second)
	c.SnapshotEntries = cmp.Or(c.SnapshotEntries, 16<<10)
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, 128<<20)
	c.SnapshotInterval = cmp.Or(c.SnapshotInterval, 30*time.Second)
	c.TrailingEntries = cmp.Or(c.TrailingEntries, 4<<10)
	c.TrailingBytes = cmp.Or(c.TrailingBytes, 64<<20)
	c.CacheBytes = cmp.Or(c.CacheBytes, 8<<20)
	return c
}

// validate returns all errors in c.
func (c Config) validate() error {
	var errs []error
	missing := func(is bool, name string) {
		if is {
			errs = append(errs, fmt.Errorf("%s is missing", name))
		}
	}
	missing(c.LocalID == "", "LocalID")
	missing(c.Machine == nil, "Machine")
	missing(c.Stream == nil && c.Transport == nil, "Stream")
	missing(c.LogStore == nil, "LogStore")
	missing(c.StableStore == nil, "StableStore")
	missing(c.SnapshotStore == nil, "SnapshotStore")
	if c.StallLimit < stallSteps {
		errs = append(errs, fmt.Errorf("invalid StallLimit %v", c.StallLimit))
	}
	if c.TrailingBytes < 0 || c.CacheBytes < 0 {
		errs = append(errs, errors.New("TrailingBytes and CacheBytes must not be negative"))
	}
	if _, ok := c.Transport.(raft.WithPreVote); c.Transport != nil && !ok {
		errs = append(errs, errors.New("Transport does not support pre-votes"))
	}
	if err := raft.ValidateConfig(c.raft()); c.LocalID != "" && err != nil {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// snapshotBytes returns the log growth that currently triggers a snapshot.
func (c *Config) snapshotBytes() int64 {
	if c.MaxSnapshotBytes == nil {
		return c.SnapshotBytes
	}
	return min(c.SnapshotBytes, c.MaxSnapshotBytes())
}

// trailingBytes returns the current limit on the size of the log that is retained after a snapshot.
func (c *Config) trailingBytes() int64 {
	if c.MaxSnapshotBytes == nil {
		return c.TrailingBytes
	}
	return min(c.TrailingBytes, c.MaxSnapshotBytes()/2)
}

// rpcTimeout returns the timeout for RPCs on Stream. An RPC must not time out before an election does.
func (c Config) rpcTimeout() time.Duration { return max(rpcTimeout, 2*c.ElectionTimeout) }

// maxAppendEntries limits the number of entries that raft puts into one request to a follower. Each
// entry already contains a batch of commands. See checkedTransport.extend for followers that are
// far behind.
const maxAppendEntries = 64

// raft returns the corresponding hashicorp/raft configuration.
func (c Config) raft() *raft.Config {
	r := raft.DefaultConfig()
	r.LocalID = raft.ServerID(c.LocalID)
	r.HeartbeatTimeout = c.HeartbeatTimeout
	r.ElectionTimeout = c.ElectionTimeout
	r.LeaderLeaseTimeout = c.LeaseTimeout
	r.CommitTimeout = c.CommitTimeout
	r.MaxAppendEntries = maxAppendEntries
	r.BatchApplyCh = true                // queue proposals, so that an abandoned append does not delay the next one
	r.SnapshotThreshold = math.MaxUint64 // see Engine.takeSnapshots
	r.SnapshotInterval = c.SnapshotInterval
	r.TrailingLogs = c.TrailingEntries
	r.ShutdownOnRemove = false // the caller decides what to do when this node is removed
	r.NoLegacyTelemetry = true
	r.Logger = newHCLog(c.Logger)
	return r
}
