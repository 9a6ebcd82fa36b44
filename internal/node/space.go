package node

import (
	"fmt"
	"io"
	"math"
	"strings"
	"sync/atomic"
	"syscall"

	"coordd.dev/internal/platform/diskspace"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/capacity"
)

// logRoom is the disk space that the log uses between two snapshots, in bytes.
const logRoom = 256 << 20

// A diskOf is the file system that holds a directory.
type diskOf string

// Free returns the free bytes, or 0 if they are unknown.
func (dir diskOf) Free() int64 { return diskspace.Of(string(dir)).Free }

func sameFileSystem(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev == second.Dev
}

// SnapshotBytes returns how much the log may grow before a snapshot is triggered. budget is the disk space that
// is available for the Raft log and the snapshots.
func SnapshotBytes(budget int64) int64 { return min(max(budget/16, 8<<20), logRoom/2) }

// DiskLimit returns how much state fits on a disk with the given budget. In addition to the usual log, a node
// needs room for four times the size of its state. Half of that is for two snapshots. The other half is for the
// entries that arrive while snapshots are being written, or for a third snapshot and the reserves. See "Disk
// use" in package hraft.
//
// Below 512 MiB, the minimum reserves might not fit. A smaller limit would reject ordinary work to protect space
// that is rarely used, so such a node relies on the engine's handling of a full disk instead.
func DiskLimit(budget int64) capacity.Limit {
	const partialSegments = 128 << 20 // the first and the last segment of the log
	return capacity.NewLimit(capacity.Disk, budget, (budget-partialSegments-2*SnapshotBytes(budget))/4)
}

// A raftSpace derives the limits for the Raft log and its snapshots from the current disk budget.
type raftSpace struct {
	measure    func() (budget int64, known bool)
	lastBudget int64        // the measurement from the previous call to limits
	budget     atomic.Int64 // the budget that the latest limit is based on; read by the engine
}

// newRaftSpace returns a raftSpace for the disk that contains dir. The given function returns the size of the log and
// the snapshots.
func newRaftSpace(dir string, used func() int64) *raftSpace {
	s := &raftSpace{measure: func() (int64, bool) {
		disk := diskspace.Of(dir)
		return disk.Free + used(), disk.Size > 0
	}}
	s.budget.Store(math.MaxInt64) // unlimited until the first measurement
	return s
}

// limits measures the budget, and returns how much state fits in it.
func (s *raftSpace) limits() []capacity.Limit {
	budget, known := s.measure()
	if !known {
		return nil
	}
	// The space of a file that is being allocated or deleted counts as neither free nor used, which makes the budget
	// appear smaller. Use the larger of the last two measurements.
	budget, s.lastBudget = max(budget, s.lastBudget), budget
	s.budget.Store(budget)
	return []capacity.Limit{DiskLimit(budget)}
}

// snapshotBytes returns SnapshotBytes for the current budget.
func (s *raftSpace) snapshotBytes() int64 { return SnapshotBytes(s.budget.Load()) }

// isDiskFull reports whether a write failed for lack of space. It matches the error text, because etcd and bbolt do not
// always wrap the system's error.
func isDiskFull(err error) bool {
	return err != nil && strings.Contains(err.Error(), syscall.ENOSPC.Error())
}

// explainFullDisk adds the remedy if the node has failed because its disk is full.
func (n *Node) explainFullDisk(err error) error {
	if !isDiskFull(err) {
		return err
	}
	return fmt.Errorf("%w; free up space on the disk of %s without deleting anything in that directory, and start the node again", err, n.cfg.DataDir)
}

// checkRoom returns an error if restoring a backup of this size would fill the node's disk or etcd, which would
// stop the cluster.
func (n *Node) checkRoom(size int64) error {
	mib := size >> 20 // use MiB so that the multiplications cannot overflow
	if n.cfg.Engine == EngineEtcd {
		stats, flag := (*n.engine.Load()).Stats(), "etcd's members with a larger --quota-backend-bytes"
		quota := stats.EtcdQuota
		if n.cfg.Etcd.embedded() {
			flag = "all nodes with a larger --etcd-quota-bytes"
		}
		if need := 3*mib + min(mib, logRoom>>20); quota > 0 && need > quota>>20 {
			return rpcerror.New("", fmt.Sprintf("etcd holds up to three copies of the state, so a backup of %d MiB needs a quota of %d MiB, but the current quota is %d MiB", mib, need, quota>>20),
				fmt.Sprintf("start %s, or restore into a cluster with --engine raft", flag))
		}
		if left := max(0, stats.EtcdLimit-stats.EtcdUsed) >> 20; quota > 0 && 2*mib > left {
			return rpcerror.New("", fmt.Sprintf("a backup of %d MiB needs %d MiB in etcd, for the log and a snapshot, but only %d MiB are available to coordd", mib, 2*mib, left),
				"delete the keys of any previous cluster and wait for etcd to compact its history, or start "+flag)
		}
	}
	if disk := diskspace.Of(n.cfg.DataDir); disk.Size > 0 && !n.cfg.usesExternalEtcd() && 2*mib > disk.Free>>20 {
		return rpcerror.New("", fmt.Sprintf("a backup of %d MiB needs %d MiB on each node, for the log and a snapshot, but the disk of %s has %d MiB free", mib, 2*mib, n.cfg.Name, disk.Free>>20),
			"free up disk space on that node")
	}
	return nil
}

// A reservingWriter writes a backup to the same file system as the node's data. It fails rather than use the space that
// is needed for the log and the next snapshot, because the node would stop without that space. It assumes that the next
// snapshot will be as large as the backup.
type reservingWriter struct {
	to      io.Writer
	dataDir string
	reserve int64 // bytes; grows with the backup
}

func (w *reservingWriter) Write(b []byte) (int, error) {
	w.reserve += int64(len(b))
	if disk := diskspace.Of(w.dataDir); disk.Size > 0 && disk.Free < w.reserve {
		return 0, fmt.Errorf("only %d MiB are left on the disk, and the node needs that space for its log and its next snapshot", disk.Free>>20)
	}
	return w.to.Write(b)
}
