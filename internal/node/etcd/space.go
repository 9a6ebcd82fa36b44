package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/datadir"

	"coordd.dev/internal/platform/durable"
	"coordd.dev/raftstore"
)

// This file keeps etcd's database below its quota. The database file never shrinks by itself: etcd reuses freed pages,
// but the whole file counts against the quota. When the file reaches the quota, etcd raises an alarm, and the cluster
// rejects writes until the alarm is disarmed. Operators cannot access the embedded etcd, so each member defragments its
// own file, and the leader disarms the alarm.
//
// Defragmentation copies the data in use, in transactions of 10,000 keys that are built in memory. For a large
// database, this takes gigabytes of memory and blocks the member for many seconds. The next snapshot then enlarges the
// file again. A large database is therefore not defragmented until the file is close to the quota.

// Thresholds for the file size, as percentages of the quota.
const (
	followerDefragAbove = 50 // a follower defragments its database
	leaderDefragAbove   = 75 // a leader transfers its leadership, or defragments if there is no other voter
	largeDefragAbove    = 95 // replaces both thresholds above if the used space exceeds largeDatabase
	disarmBelow         = 90 // the leader disarms the alarm, because there is room for writes again
)

const largeDatabase = 128 << 20 // bytes

// A dbSize holds a database's file size, used space and quota, in bytes.
type dbSize struct{ file, used, quota int64 }

func (s dbSize) fileAtLeast(percent int64) bool { return s.file >= s.quota/100*percent }

// worthDefragmenting reports whether to defragment a database that still accepts writes.
func (s dbSize) worthDefragmenting(leads bool) bool {
	switch {
	case s.used >= s.file/2:
		return false
	case s.used > largeDatabase:
		return s.fileAtLeast(largeDefragAbove)
	case leads:
		return s.fileAtLeast(leaderDefragAbove)
	}
	return s.fileAtLeast(followerDefragAbove)
}

func (m *Member) dbSize() dbSize {
	b := m.etcd().Backend()
	return dbSize{file: b.Size(), used: b.SizeInUse(), quota: m.cfg.Quota}
}

// freeSpace shrinks the database file if that is necessary and possible.
func (m *Member) freeSpace(ctx context.Context) error {
	full := slices.ContainsFunc(m.etcd().Alarms(), func(a *etcdserverpb.AlarmMember) bool {
		return a.GetAlarm() == etcdserverpb.AlarmType_NOSPACE
	})
	leads, _ := m.Leads()
	switch {
	case full:
		return m.recoverFromAlarm(ctx, leads)
	case !m.dbSize().worthDefragmenting(leads):
		return nil
	case leads && m.hasOtherVoter():
		return m.Transfer(ctx, "") // this member then defragments its database as a follower
	}
	return m.takeTurn(ctx, m.defragment)
}

// recoverFromAlarm makes a full database accept writes again. The order matters: only compaction frees
// pages, only defragmentation shrinks the file, and while the file is large, etcd raises the alarm again.
func (m *Member) recoverFromAlarm(ctx context.Context, leads bool) error {
	if leads {
		if err := m.compact(ctx); err != nil {
			return err
		}
	}
	if s := m.dbSize(); s.used < s.file/10*9 {
		if err := m.defragment(); err != nil {
			return err
		}
	}
	if leads && !m.dbSize().fileAtLeast(disarmBelow) {
		return m.disarm(ctx)
	}
	return nil
}

func (m *Member) hasOtherVoter() bool {
	return slices.ContainsFunc(m.Members(), func(o raftstore.Member) bool { return o.Voter && o.ID != m.cfg.NodeID })
}

// compact deletes etcd's whole history, which coordd's log does not need, and waits until the pages
// are free.
func (m *Member) compact(ctx context.Context) error {
	_, err := m.client.Compact(ctx, m.etcd().KV().Rev(), clientv3.WithCompactPhysical())
	if err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		return fmt.Errorf("compact history: %w", err)
	}
	return nil
}

// defragment rewrites the database without its free pages. The member cannot apply entries until it finishes.
func (m *Member) defragment() error {
	before := m.dbSize()
	if err := m.etcd().Defragment(); err != nil {
		return fmt.Errorf("defragment database: %w", err)
	}
	// etcd renames the new file over the old one without syncing the directory.
	if err := durable.SyncDir(datadir.ToSnapDir(m.cfg.Dir)); err != nil {
		return fmt.Errorf("defragment database: %w", err)
	}
	m.cfg.Logger.Info("defragmented etcd's database", "bytes", m.dbSize().file, "before", before.file)
	return nil
}

// disarm clears the NOSPACE alarms of all members. A member that is still full raises its alarm again.
func (m *Member) disarm(ctx context.Context) error {
	for _, a := range m.etcd().Alarms() {
		if a.GetAlarm() != etcdserverpb.AlarmType_NOSPACE {
			continue
		}
		if _, err := m.client.AlarmDisarm(ctx, (*clientv3.AlarmMember)(a)); err != nil {
			return fmt.Errorf("disarm alarm: %w", err)
		}
		m.cfg.Logger.Warn("etcd's database was full but now accepts writes again")
	}
	return nil
}
