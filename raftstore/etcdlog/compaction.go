package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// etcd keeps all revisions of all keys until its history is compacted: by etcd itself, by this package,
// or by hand. Without compaction etcd grows until it is full.
const (
	// maxYoungRevisions is the number of revisions that CheckCompaction tolerates in an etcd that has never compacted
	// its history. With so few revisions, auto-compaction may be enabled but not have run yet, because it waits until
	// there is something to compact.
	maxYoungRevisions = 10_000

	// maxHistory is the number of uncompacted revisions at which a running node logs a warning. With small entries,
	// that many revisions use about 250 MB of etcd's default 2 GB quota.
	maxHistory = 500_000

	// compactTimeout limits how long to wait for a compaction. After a timeout, the compaction continues in etcd.
	compactTimeout = time.Minute
)

// ErrNeverCompacted means that etcd has accumulated many revisions without ever compacting its
// history.
var ErrNeverCompacted = errors.New("this etcd has never compacted its history, and would grow until it is full: start its members " +
	"with --auto-compaction-mode=periodic --auto-compaction-retention=5m, and compact it once by hand (etcdctl compaction), " +
	"or have coordd do it (--etcd-compact)")

// CheckCompaction returns [ErrNeverCompacted] if etcd has more than 10,000 revisions and still retains
// the first one. This is a heuristic, because clients cannot read etcd's compaction settings.
func CheckCompaction(ctx context.Context, client *clientv3.Client, prefix string) error {
	res, err := client.Get(ctx, prefix+keyCluster, clientv3.WithRev(1))
	switch {
	case errors.Is(err, rpctypes.ErrCompacted):
		return nil
	case err != nil:
		return fmt.Errorf("check whether etcd is compacted: %w", err)
	case res.Header.Revision <= maxYoungRevisions:
		return nil
	}
	return ErrNeverCompacted
}

// ErrMayNotCompact means that the etcd user lacks permission to compact etcd's history.
var ErrMayNotCompact = errors.New("this etcd lets only users with the role root compact its history: omit --etcd-compact and start " +
	"etcd's members with --auto-compaction-mode=periodic --auto-compaction-retention=5m, or give the user that role " +
	"(etcdctl user grant-role USER root)")

// CheckMayCompact returns [ErrMayNotCompact] if the client lacks permission to compact etcd's history.
// It checks by requesting a compaction at revision 1, which deletes nothing.
func CheckMayCompact(ctx context.Context, client *clientv3.Client, _ string) error {
	_, err := client.Compact(ctx, 1)
	switch {
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		return ErrMayNotCompact
	case err != nil && !errors.Is(err, rpctypes.ErrCompacted):
		return fmt.Errorf("check whether etcd may be compacted: %w", err)
	}
	return nil
}

// compact compacts etcd's history up to the given revision, and waits until the space is freed. It does
// nothing unless Config.Compact is set. Errors are only logged, because the next measurement retries the
// compaction.
func (e *Engine) compact(ctx context.Context, revision int64) {
	if !e.cfg.Compact {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, compactTimeout)
	defer cancel()
	_, err := e.cfg.Client.Compact(ctx, revision, clientv3.WithCompactPhysical())
	switch {
	case err == nil, errors.Is(err, rpctypes.ErrCompacted), ctx.Err() != nil:
		return
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		err = ErrMayNotCompact
	}
	e.cfg.Logger.Error("could not compact etcd's history; its database will keep growing", "err", err)
}

// A historyMonitor detects whether etcd's history is being compacted. It is owned by the updateStats
// goroutine.
type historyMonitor struct {
	since  int64 // etcd's revision when a check last detected a compaction; initially, the first revision seen
	warned bool
}

// check logs a single warning if the history is too long. revision is etcd's current revision.
func (h *historyMonitor) check(ctx context.Context, e *Engine, revision int64) {
	if h.since == 0 {
		h.since = revision
	}
	if e.cfg.Compact || revision-h.since < maxHistory {
		return
	}
	_, err := e.kv.Get(ctx, keyCluster, clientv3.WithRev(h.since))
	switch {
	case errors.Is(err, rpctypes.ErrCompacted):
		*h = historyMonitor{since: revision}
	case err == nil && !h.warned:
		h.warned = true
		e.cfg.Logger.Warn("etcd is not compacting its history and will reject writes once it is full; start etcd's members with "+
			"--auto-compaction-mode=periodic --auto-compaction-retention=5m", "revisions", revision-h.since)
	}
}
