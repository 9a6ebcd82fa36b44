package etcdlog

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
)

// Config configures an Engine. Zero values are the defaults.
type Config struct {
	// Client is connected to etcd. Close it after the Engine.
	Client *clientv3.Client

	// Prefix begins all keys of this cluster; default "/coordd/". No other program may write below it.
	Prefix string

	// Self is this node: its id, the address of its peer port, and whether it may lead.
	Self    raftstore.Member
	Machine raftstore.Machine

	// Embedded is coordd's own etcd. It is nil if the etcd is run by somebody else.
	Embedded Embedded

	Logger *slog.Logger // default: none

	// TTL (2 s) is the time of the lease with which a node leads, in whole seconds. If a leader
	// disappears, there is no leader for about that long. etcd grants a longer lease if its own
	// elections take longer.
	TTL time.Duration

	// The leader takes a snapshot once the log has grown by SnapshotEntries (16,384) or SnapshotBytes
	// (128 MiB). TrailingEntries (4,096) entries before the snapshot stay in the log, for followers
	// that are slightly behind, but not more than half of SnapshotBytes.
	SnapshotEntries uint64
	SnapshotBytes   int64
	TrailingEntries uint64

	// If Compact is true, the leader compacts the whole history of etcd each time that it has truncated
	// the log. Otherwise etcd or its operator must do so, because deleted entries need space until
	// then.
	Compact bool

	// MinIndex is an index that the log is known to have reached. The engine fails if the log is shorter.
	MinIndex uint64
}

// withDefaults returns c with zero values replaced.
func (c Config) withDefaults() Config {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	setDefault(&c.Prefix, "/coordd/")
	setDefault(&c.TTL, 2*time.Second)
	setDefault(&c.SnapshotEntries, 16<<10)
	setDefault(&c.SnapshotBytes, 128<<20)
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
	missing(c.Client == nil, "Client")
	missing(c.Self.ID == "", "Self.ID")
	missing(c.Machine == nil, "Machine")
	if strings.Contains(c.Self.ID, "/") {
		errs = append(errs, fmt.Errorf("Self.ID %q has a slash", c.Self.ID))
	}
	if !strings.HasSuffix(c.Prefix, "/") {
		errs = append(errs, fmt.Errorf("Prefix %q does not end in a slash, so that other keys could begin with it", c.Prefix))
	}
	if c.TTL < time.Second {
		errs = append(errs, fmt.Errorf("TTL of %v: it must be at least a second", c.TTL))
	}
	return errors.Join(errs...)
}
