package etcd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.uber.org/zap"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/raftstore"
)

const (
	// The heartbeat interval is also the unit in which etcd randomizes its election timeout. It stays fixed when the
	// election timeout grows, because a coarser unit would make members more likely to pick the same timeout and split
	// the vote.
	heartbeatMS = 50

	// etcd's minimum lease TTL is 1.5 election timeouts, rounded up to whole seconds. With this timeout, the
	// minimum TTL is one second.
	minElectionTimeout = 500 * time.Millisecond

	// DefaultQuota is the largest quota that etcd recommends, in bytes.
	DefaultQuota = 8 << 30

	// snapshotCount is the number of entries after which etcd can delete old WAL files. With etcd's default, the WAL
	// would grow to several gigabytes.
	snapshotCount = 2_000

	// etcd keeps its most recent entries in memory. If a member needs older entries, etcd must send it the whole
	// database. etcd limits the number of entries in memory, but not their size, and it can exceed the limit by up
	// to trimInterval entries.
	trimInterval  = 100
	minLogEntries = 200
	largeEntry    = 512 << 10 // a full batch of commands, in bytes

	// etcd blocks writes while it compacts a batch of revisions, and its default batch of 1,000 can contain
	// hundreds of megabytes. Smaller batches need a shorter pause between them, or compaction falls behind a
	// stream of small entries. See BenchmarkCompaction.
	compactionBatch = 64
	compactionPause = 3 * time.Millisecond

	// maxLearners is high enough never to be reached: coordd limits the number of members itself.
	maxLearners = 64
)

// A Config configures a member. Fields with a documented default use it when they are zero.
type Config struct {
	Dir       string // etcd's data directory; must not be used for anything else
	NodeID    string
	ClusterID string

	// Members lists the cluster's members, including this node. If Join is false, the listed members
	// form a new cluster. If Join is true, they are the current members of an existing cluster. If
	// Dir already contains data, only this node's address is used.
	Members []raftstore.Member
	Join    bool

	// PeerListener accepts the connections of other members. Member.Close closes it.
	PeerListener net.Listener
	// TLS secures the connections to other members. If it is nil, they use plaintext.
	TLS *certs.Source
	// Probe connects to a node's peer port. If it fails with ECONNREFUSED for the leader, an election starts
	// immediately. If Probe is nil, the member always waits for the election timeout, and never updates its
	// own address.
	Probe func(context.Context, raftstore.Member) error
	// CaughtUp, if not nil, reports whether this node could serve as the leader without delay. Such nodes
	// campaign first after a failed Probe.
	CaughtUp func() bool

	// ElectionTimeout is the minimum time without contact with the leader before a member starts an election.
	// The default and minimum is 500 ms.
	ElectionTimeout time.Duration

	// Quota is the maximum size of the database in bytes. At this size, the cluster rejects writes. The default
	// is DefaultQuota.
	Quota int64
	// LogMemory is how many bytes of memory etcd's most recent entries may use if all of them are large. The
	// default and minimum is 150 MiB.
	LogMemory int64

	Logger *slog.Logger // default: none

	newCluster bool // see StartNewCluster
	offline    bool // see StartOffline
}

func (c Config) validate() error {
	var errs []error
	for _, field := range []struct {
		missing bool
		name    string
	}{
		{c.Dir == "", "Dir"},
		{c.NodeID == "", "NodeID"},
		{c.ClusterID == "", "ClusterID"},
		{c.PeerListener == nil, "PeerListener"},
	} {
		if field.missing {
			errs = append(errs, fmt.Errorf("%s is missing", field.name))
		}
	}
	if !slices.ContainsFunc(c.Members, func(m raftstore.Member) bool { return m.ID == c.NodeID }) {
		errs = append(errs, fmt.Errorf("node %s is not among the members", c.NodeID))
	}
	return errors.Join(append(errs, checkAddresses(c.Members))...)
}

// HasData reports whether a member has ever run in the directory.
func HasData(dir string) (bool, error) {
	logs, err := filesIn(datadir.ToWALDir(dir), ".wal")
	return len(logs) > 0, err
}

// peerURL returns a member's URL in etcd's configuration.
func (c Config) peerURL(m raftstore.Member) string {
	return schemeOf(c.TLS != nil) + "://" + m.ID + "@" + m.Address
}

// parsePeerURL returns the id and the address in a peer URL.
func parsePeerURL(peerURL string) (m raftstore.Member) {
	_, rest, _ := strings.Cut(peerURL, "://")
	m.ID, m.Address, _ = strings.Cut(rest, "@")
	m.ID, _, _ = strings.Cut(m.ID, ":") // see initialURL
	return m
}

// embedConfig translates c into etcd's own configuration.
func (c Config) embedConfig(logger *zap.Logger) (*embed.Config, error) {
	e := embed.NewConfig()
	e.Name, e.Dir = c.NodeID, c.Dir
	e.InitialClusterToken = c.ClusterID
	e.ForceNewCluster = c.newCluster
	hasData, err := HasData(c.Dir)
	if err != nil {
		return nil, err
	}
	// If etcd cannot list its log's directory, it assumes that there is no log. Unless the cluster is declared to exist,
	// etcd then bootstraps a new one, and replaces the directory.
	if c.Join = c.Join || hasData; c.Join {
		e.ClusterState = embed.ClusterStateFlagExisting
	}
	var initial []string
	for _, m := range c.Members {
		initial = append(initial, m.ID+"="+c.initialURL(m))
		if m.ID != c.NodeID {
			continue
		}
		own, err := url.Parse(c.advertisedURL(m))
		if err != nil {
			return nil, fmt.Errorf("read peer address: %w", err)
		}
		e.AdvertisePeerUrls = []url.URL{*own}
	}
	e.InitialCluster = strings.Join(initial, ",")
	e.ListenPeerUrls, e.ListenClientUrls, e.AdvertiseClientUrls = nil, nil, nil // no ports
	e.EnableGRPCGateway, e.AuthToken = false, ""
	e.TickMs, e.ElectionMs = heartbeatMS, uint(c.ElectionTimeout.Milliseconds())
	e.SnapshotCount, e.SnapshotCatchUpEntries = snapshotCount, uint64(max(c.LogMemory/largeEntry-trimInterval, minLogEntries))
	e.CompactionBatchLimit, e.CompactionSleepInterval = compactionBatch, compactionPause
	e.QuotaBackendBytes, e.MaxLearners = c.Quota, maxLearners
	// The engine compacts etcd's history whenever it truncates its log. Automatic compaction limits the history
	// between truncations.
	e.AutoCompactionMode, e.AutoCompactionRetention = embed.CompactorModeRevision, "100000"
	// etcd's check would reject a new member while another member is down, which is exactly when a new one is
	// needed. coordd protects the quorum itself: it adds members as learners, and never removes a member whose
	// vote is needed.
	e.StrictReconfigCheck = false
	e.ZapLoggerBuilder = embed.NewZapLoggerBuilder(logger)
	return e, nil
}
