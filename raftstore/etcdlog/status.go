package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

const (
	// statsEvery is the longest interval between two measurements. Heavy write traffic triggers additional
	// measurements.
	statsEvery = 5 * time.Second

	// sizeDelay is how long a write may take to appear in the size that etcd reports. etcd commits to its
	// database every 100 ms.
	sizeDelay = 120 * time.Millisecond

	// maxStatusFailures limits consecutive failed status requests. If that many fail while reads still succeed,
	// etcd's usage is treated as unknown. Without this limit, snapshots would wait forever for a measurement.
	maxStatusFailures = 3
)

// A measurement holds what this node has read about the log and about etcd.
type measurement struct {
	at       time.Time // when the measurement began
	written  int64     // spaceTracker.written at that time
	revision int64
	stats    raftstore.Stats
	space    space
}

// Stats implements [raftstore.Engine].
func (e *Engine) Stats() raftstore.Stats {
	s, space := e.measurement.Load().stats, e.space()
	s.EtcdQuota, s.EtcdUsed, s.EtcdLimit = space.quota, e.used(space), space.percent(payloadPercent)
	if applied := e.reached.Load(); s.Last > applied {
		s.Behind = s.Last - applied
	}
	return s
}

// updateStats takes measurements until ctx is cancelled.
func (e *Engine) updateStats(ctx context.Context) {
	if e.replaying() {
		select {
		case <-e.replayed:
		case <-ctx.Done():
		}
	}
	var history historyMonitor
	for delay := time.Duration(0); ctx.Err() == nil; delay = sizeDelay {
		if e.cfg.Disk != nil {
			e.free.Store(e.cfg.Disk.Free())
		}
		m, interval := *e.measurement.Load(), requestTimeout
		m.at, m.written = time.Now(), e.tracker.written.Load()
		sleep.For(ctx, delay)
		if e.measure(ctx, &m, &history) == nil { // after an error, Trouble returns the reason
			interval = statsEvery
			e.measurement.Store(&m)
			signal(e.tracker.measured)
		}
		select {
		case <-time.After(interval):
		case <-e.tracker.request:
		case <-ctx.Done():
		}
	}
}

// measure updates m, which is a copy of the previous measurement.
func (e *Engine) measure(ctx context.Context, m *measurement, history *historyMonitor) error {
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), statsEvery)
	defer cancel()
	res, err := e.kv.Txn(ctx).Then(logStateReads()...).Commit()
	if err != nil {
		return err
	}
	log, err := parseLogState(res.Header.Revision, res.Responses)
	if err != nil {
		return err
	}
	if m.stats.Snapshot != log.manifest.Index {
		m.stats.SnapshotTime = time.Now()
	}
	m.stats.First, m.stats.Last, m.stats.Snapshot, m.stats.SnapshotBytes = log.first, log.tail, log.manifest.Index, log.manifest.Bytes
	history.check(ctx, e, log.revision)
	if err := e.measureEtcd(ctx, m); err != nil {
		return err
	}
	m.space.state = log.manifest.Bytes
	if sizer, ok := e.cfg.Machine.(Sizer); ok {
		m.space.state = sizer.SnapshotSize()
	}
	if state, _ := e.state.Get(); state.Leader {
		e.reclaim(ctx, m, log)
	} else {
		e.tracker.saved.Store(log.manifest.Bytes)
	}
	m.revision = log.revision
	return nil
}

// measureEtcd reads the status of the etcd member in use.
func (e *Engine) measureEtcd(ctx context.Context, m *measurement) error {
	maintenance := e.cfg.Client.Maintenance
	if conn := e.cfg.Client.ActiveConnection(); conn != nil { // Client.Status would open another connection
		maintenance = clientv3.NewMaintenanceFromMaintenanceClient(pb.NewMaintenanceClient(conn), e.cfg.Client)
	}
	status, err := maintenance.Status(ctx, "")
	if err != nil {
		return e.statusFailed(m, err)
	}
	e.tracker.failures, m.stats.EtcdWarning = 0, ""
	m.stats.Bytes, m.space.inUse, m.space.quota = status.DbSize, status.DbSizeInUse, e.cfg.Quota
	if status.DbSizeQuota > 0 {
		m.space.quota = status.DbSizeQuota
	}
	if list, err := e.cfg.Client.MemberList(ctx, clientv3.WithSerializable()); err == nil { // the user may lack permission
		names := make(map[uint64]string)
		for _, member := range list.Members {
			names[member.ID] = member.Name
		}
		m.stats.EtcdLeader, m.stats.EtcdMember = names[status.Leader], names[status.Header.GetMemberId()]
	}
	return nil
}

// statusFailed handles a status request that failed even though a read succeeded. It returns err if the
// failure may be transient. Otherwise, it records that the usage is unknown.
func (e *Engine) statusFailed(m *measurement, err error) error {
	denied := errors.Is(err, rpctypes.ErrPermissionDenied)
	if e.tracker.failures++; !denied && e.tracker.failures < maxStatusFailures {
		return err
	}
	remedy := "check that `etcdctl endpoint status` works for coordd's user"
	if denied {
		remedy = "upgrade etcd to 3.5.32, 3.6.12 or later, or give coordd's etcd user the root role"
	}
	warning := fmt.Sprintf("etcd does not report its size (%v), so coordd cannot keep it from filling up; %s", err, remedy)
	if m.stats.EtcdWarning == "" {
		e.cfg.Logger.Warn(warning)
	}
	m.stats.EtcdWarning, m.space.inUse = warning, 0
	return nil
}

// reclaim checks whether etcd has compacted its history past the latest truncation, and prompts etcd to
// free that space.
func (e *Engine) reclaim(ctx context.Context, m *measurement, log logState) {
	m.space.reclaimed = log.truncatedAt == 0
	if !m.space.reclaimed {
		_, err := e.kv.Get(ctx, keyCluster, clientv3.WithRev(log.truncatedAt-1), clientv3.WithSerializable())
		m.space.reclaimed = errors.Is(err, rpctypes.ErrCompacted)
	}
	if !m.space.reclaimed && log.truncatedAt <= m.revision {
		e.compact(ctx, log.truncatedAt) // retry, because the compaction after the truncation failed
	}
	if log.revision == m.revision && m.space.inUse > m.space.percent(earlySnapshotPercent) {
		// etcd counts freed pages as used until its next write. Force a write by storing a key's current value again.
		tail := number(log.tail)
		_, _ = e.kv.Txn(ctx).If(clientv3.Compare(clientv3.Value(keyTail), "=", tail)).Then(clientv3.OpPut(keyTail, tail)).Commit()
	}
}
