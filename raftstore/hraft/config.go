package hraft

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

// Config configures an Engine. Zero values are the defaults.
type Config struct {
	// LocalID is this node's id. A node whose data directory was deleted needs a new id.
	LocalID string
	Machine raftstore.Machine

	// Stream is the network between the nodes. The Engine closes it, also if Open fails. If the process of
	// a leader ends, the other nodes notice this at once and elect another one within milliseconds.
	Stream raft.StreamLayer

	// Transport is used if Stream is nil. It is the result of NewTransport, or another one that can ask for
	// pre-votes. The Engine closes it, also if Open fails. The other nodes notice the end of a leader only
	// after HeartbeatTimeout.
	Transport raft.Transport

	// The stores are those of OpenDisk, or others; LogStore must be a raft.MonotonicLogStore, or raft keeps
	// stale entries below a snapshot that it installs. Close the stores after the Engine.
	LogStore      raft.LogStore
	StableStore   raft.StableStore
	SnapshotStore raft.SnapshotStore

	// Size returns how many bytes the stores take, for Stats. It may be nil.
	Size func() int64

	// Bootstrap is the first configuration of the cluster, and must be the same on every node. It is
	// ignored if the stores have data.
	Bootstrap []raftstore.Member

	Logger *slog.Logger // default: none

	// A follower that hears no leader for HeartbeatTimeout (300 ms) starts an election, and another one
	// after each ElectionTimeout (300 ms). A leader that does not reach a majority for LeaseTimeout
	// (200 ms) steps down. The defaults are for a LAN. ElectionTimeout must be at least
	// HeartbeatTimeout, and HeartbeatTimeout at least LeaseTimeout.
	HeartbeatTimeout time.Duration
	ElectionTimeout  time.Duration
	LeaseTimeout     time.Duration

	// CommitTimeout (20 ms) is the interval in which an idle leader tells its followers what is
	// committed. A follower learns up to twice as late that its last entry is committed, which delays
	// only stale reads. Half of the interval would cost three idle nodes 1.5% of a processor core.
	CommitTimeout time.Duration

	// StallLimit (2 s) is how long one write of the log or of the stable store may take. If a write
	// takes longer, the node fails, because a leader whose disk hangs would keep its leadership. With
	// fewer than three voters it only logs that.
	StallLimit time.Duration

	// The engine takes a snapshot once the log has grown by SnapshotEntries (16,384) or SnapshotBytes
	// (128 MiB). It checks the entries every SnapshotInterval (30 s, randomly up to twice as long), and
	// the bytes after every entry. TrailingEntries (4,096) entries before the snapshot stay in the log,
	// for followers that are slightly behind.
	SnapshotEntries  uint64
	SnapshotBytes    int64
	SnapshotInterval time.Duration
	TrailingEntries  uint64
}

// withDefaults returns c with zero values replaced.
func (c Config) withDefaults() Config {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	setDefault(&c.HeartbeatTimeout, 300*time.Millisecond)
	setDefault(&c.ElectionTimeout, 300*time.Millisecond)
	setDefault(&c.LeaseTimeout, 200*time.Millisecond)
	setDefault(&c.CommitTimeout, 20*time.Millisecond)
	setDefault(&c.StallLimit, 2*time.Second)
	setDefault(&c.SnapshotEntries, 16<<10)
	setDefault(&c.SnapshotBytes, 128<<20)
	setDefault(&c.SnapshotInterval, 30*time.Second)
	setDefault(&c.TrailingEntries, 4<<10)
	return c
}

func setDefault[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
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
		errs = append(errs, fmt.Errorf("StallLimit of %v", c.StallLimit))
	}
	if _, ok := c.Transport.(raft.WithPreVote); c.Transport != nil && !ok {
		errs = append(errs, errors.New("Transport cannot ask for pre-votes"))
	}
	if err := raft.ValidateConfig(c.raft()); c.LocalID != "" && err != nil {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// maxAppendEntries limits the number of entries that raft puts into one request to a follower. Each entry already
// has a batch of commands. See checkedTransport.extend for followers that are far behind.
const maxAppendEntries = 64

// raft returns the configuration of the library.
func (c Config) raft() *raft.Config {
	r := raft.DefaultConfig()
	r.LocalID = raft.ServerID(c.LocalID)
	r.HeartbeatTimeout = c.HeartbeatTimeout
	r.ElectionTimeout = c.ElectionTimeout
	r.LeaderLeaseTimeout = c.LeaseTimeout
	r.CommitTimeout = c.CommitTimeout
	r.MaxAppendEntries = maxAppendEntries
	r.BatchApplyCh = true // so that an append whose caller gave up does not delay the next
	r.SnapshotThreshold = c.SnapshotEntries
	r.SnapshotInterval = c.SnapshotInterval
	r.TrailingLogs = c.TrailingEntries
	r.ShutdownOnRemove = false // the process decides what to do when its node is removed
	r.NoLegacyTelemetry = true
	r.Logger = newHCLog(c.Logger)
	return r
}
