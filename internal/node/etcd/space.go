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

	"coordd.dev/internal/durable"
	"coordd.dev/raftstore"
)

// This file keeps etcd's database below its quota. The database is a file that never shrinks by
// itself: etcd uses freed pages again, but counts the whole file. When the file reaches the quota,
// etcd raises an alarm, and the cluster accepts no writes until somebody disarms the alarm. No
// operator can reach this etcd, so each member defragments its own file, and the leader disarms the
// alarm.

// Thresholds, as percentages of the quota.
const (
	warnAbove           = 60 // in use: log a warning
	warnAgainBelow      = 50 // in use: the next warning is possible again
	followerDefragAbove = 50 // file size: a follower defragments its database
	leaderDefragAbove   = 75 // file size: a leader transfers its leadership, or defragments if there is no other voter
	disarmBelow         = 90 // file size: there is room for writes again
)

// A dbSize is how much of the quota a member's database takes, in bytes.
type dbSize struct{ file, used, quota int64 }

func (s dbSize) fileAtLeast(percent int64) bool { return s.file >= s.quota/100*percent }
func (s dbSize) usedAtLeast(percent int64) bool { return s.used >= s.quota/100*percent }

func (m *Member) dbSize() dbSize {
	b := m.etcd().Backend()
	return dbSize{file: b.Size(), used: b.SizeInUse(), quota: m.cfg.Quota}
}

// warnIfFilling logs a warning when the database is filling up, and reports whether that warning still applies.
func (m *Member) warnIfFilling(warned bool) bool {
	s := m.dbSize()
	if !warned && s.usedAtLeast(warnAbove) {
		m.cfg.Logger.Warn("etcd's database is filling up and will reject writes when it reaches its quota: "+
			"store less data, or restart every node with a larger --etcd-quota-bytes", "in_use", s.used, "quota", s.quota)
		return true
	}
	return warned && s.usedAtLeast(warnAgainBelow)
}

// freeSpace makes the file smaller if that is necessary and possible. The order of the steps
// against an alarm matters: only compaction frees pages, only defragmentation makes the file
// smaller, and while the file is large, etcd raises the alarm again at once.
func (m *Member) freeSpace(ctx context.Context) error {
	full := slices.ContainsFunc(m.etcd().Alarms(), func(a *etcdserverpb.AlarmMember) bool {
		return a.GetAlarm() == etcdserverpb.AlarmType_NOSPACE
	})
	leads, _ := m.Leads()
	if full && leads {
		if err := m.compact(ctx); err != nil {
			return err
		}
	}
	s := m.dbSize()
	halfEmpty := s.used < s.file/2
	switch {
	case leads && !full && halfEmpty && s.fileAtLeast(leaderDefragAbove) && m.hasOtherVoter():
		return m.Transfer(ctx, "") // this member then defragments its database as a follower
	case full && s.used < s.file/10*9,
		halfEmpty && !leads && s.fileAtLeast(followerDefragAbove),
		halfEmpty && s.fileAtLeast(leaderDefragAbove):
		if err := m.defragment(); err != nil {
			return err
		}
	}
	if full && leads && !m.dbSize().fileAtLeast(disarmBelow) {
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

// defragment rewrites the database without its free pages. Meanwhile this member applies nothing.
func (m *Member) defragment() error {
	before := m.dbSize()
	if err := m.etcd().Backend().Defrag(); err != nil {
		return fmt.Errorf("defragment database: %w", err)
	}
	// etcd renames the new file over the old one without syncing the directory.
	if err := durable.SyncDir(datadir.ToSnapDir(m.cfg.Dir)); err != nil {
		return fmt.Errorf("defragment database: %w", err)
	}
	m.cfg.Logger.Info("defragmented etcd's database", "bytes", m.dbSize().file, "before", before.file)
	return nil
}

// disarm ends the alarms of all members. A member that still has no room raises its alarm again.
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
