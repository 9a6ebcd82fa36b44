package etcdlog

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
)

// Config configures an [Engine]. Optional fields left at zero use their defaults.
type Config struct {
	// Client is the etcd client. Close it after closing the Engine.
	Client *clientv3.Client

	// Prefix is the prefix for all of this cluster's keys. No other program may write keys under it.
	// The default is "/coordd/".
	Prefix string

	// Self specifies this node's ID, its peer address, and whether it may become the leader.
	Self    raftstore.Member
	Machine raftstore.Machine

	// Embedded is the etcd server embedded in coordd, or nil when using an external etcd cluster.
	Embedded Embedded

	// Disk, if not nil, reports the free space on the embedded server's disk in bytes, or 0 if it is
	// unknown. With Embedded, the snapshot thresholds grow only while Disk reports ample space.
	Disk interface{ Free() int64 } // not a func, because Config must remain comparable

	Logger *slog.Logger // nil disables logging

	// TTL is the duration of the leader's etcd lease, in whole seconds. If the leader crashes,
	// failover takes about one TTL. etcd enforces a minimum TTL, which depends on its own election
	// timeout. The default is 2 s.
	TTL time.Duration

	// The leader takes a snapshot when the log has grown by SnapshotEntries (default 16,384) or
	// SnapshotBytes (default 128 MiB). Both thresholds grow with the state. Snapshots are taken earlier
	// if etcd has a small quota or is half full, and later while it has not compacted the previous one.
	//
	// TrailingEntries (default 4,096) is the number of entries to retain after a snapshot. These
	// entries let slightly lagging followers catch up from the log. The total size of the retained
	// entries is capped at half of SnapshotBytes, and at 2% of etcd's quota.
	SnapshotEntries uint64
	SnapshotBytes   int64
	TrailingEntries uint64

	// Compact makes the leader compact etcd's entire revision history after each log truncation.
	// Deleted entries occupy space until the history is compacted. If Compact is false, the operator
	// must enable auto-compaction or compact etcd manually.
	Compact bool

	// MinIndex is an index that the log is known to have reached. The engine fails if the log is shorter.
	MinIndex uint64

	// Quota is etcd's --quota-backend-bytes. It is used only if etcd does not report a quota, as is the
	// case before version 3.6. If the quota is unknown, the engine does not limit its writes.
	Quota int64
}

// withDefaults returns c with zero values replaced by their defaults.
func (c Config) withDefaults() Config {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Prefix = cmp.Or(c.Prefix, "/coordd/")
	c.TTL = cmp.Or(c.TTL, 2*time.Second)
	c.SnapshotEntries = cmp.Or(c.SnapshotEntries, 16<<10)
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, 128<<20)
	c.TrailingEntries = cmp.Or(c.TrailingEntries, 4<<10)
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
	missing(c.Client == nil, "Client")
	missing(c.Self.ID == "", "Self.ID")
	missing(c.Machine == nil, "Machine")
	if strings.Contains(c.Self.ID, "/") {
		errs = append(errs, fmt.Errorf("Self.ID %q contains a slash", c.Self.ID))
	}
	if !strings.HasSuffix(c.Prefix, "/") {
		errs = append(errs, fmt.Errorf("Prefix %q does not end in a slash, so it could match unrelated keys", c.Prefix))
	}
	if c.Quota < 0 {
		errs = append(errs, fmt.Errorf("Quota must not be negative, got %d", c.Quota))
	}
	if c.TTL < time.Second {
		errs = append(errs, fmt.Errorf("TTL must be at least one second, got %v", c.TTL))
	}
	return errors.Join(errs...)
}
