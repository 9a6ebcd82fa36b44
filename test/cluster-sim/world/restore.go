package world

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
)

// maxRestores limits how much of a run is spent without a cluster.
const maxRestores = 2

// A backup is a saved snapshot.
type backup struct {
	file     []byte
	restores int32 // how many restores preceded it
}

// A restore is the progress of the procedure in docs/recovery.md.
type restore struct {
	file      []byte
	truncated bool      // the next attempt uses an incomplete copy of the file
	safeAt    time.Time // when the service's leases in the old cluster have expired
}

// backUpOrRestore saves a backup, or replaces the cluster with one that is restored from the last backup. A restore loses
// acknowledged writes, so it is limited to runs without workloads.
func (w *world) backUpOrRestore(s *step, _ *server) effect {
	o := &w.operator
	b, restores := o.backup.Load(), o.restores.Load()
	switch {
	case o.restore.Load() != nil:
		return effect{}
	case b == nil || b.restores != restores || restores == maxRestores || o.changing || len(w.plan.workloads) > 0:
		return w.operate("save a backup", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			file, err := download(ctx, conn)
			if err == nil && o.restores.Load() == restores {
				o.backup.Store(&backup{file, restores})
			}
			return err
		})
	}
	w.endFaults(func(*activeFault) bool { return true })
	w.abandonCluster(s.rand)
	w.service.WriteOff()
	o.restore.Store(&restore{file: b.file, truncated: s.rand.IntN(2) == 0, safeAt: time.Now().Add(w.plan.serviceTTL)})
	w.formCluster()
	return effect{text: "all nodes are destroyed, and new ones wait for the backup"}
}

// abandonCluster kills all nodes, and empties the world's ledger for a new cluster. The old servers keep its content.
func (w *world) abandonCluster(r *rand.Rand) {
	l, old := w.ledger, newLedger(w.record)
	for _, s := range w.servers {
		w.killNode(s, true, r)
		s.ledger = old
	}
	w.servers = nil
	w.operator.restores.Add(1)
	time.Sleep(time.Second) // for goroutines of the old nodes that are stalled on their way to the ledger
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clusterLog, old.clusterLog = old.clusterLog, l.clusterLog
}

// continueRestore takes the next step of a restore. Faults continue meanwhile, so each step may need several attempts.
func (w *world) continueRestore() {
	o := &w.operator
	r := o.restore.Load()
	if r == nil || time.Now().Before(o.nextRestoreTry) || o.restoring.Swap(true) {
		return
	}
	o.nextRestoreTry = time.Now().Add(2 * operatorInterval)
	if !w.call(func(ctx context.Context, conn grpc.ClientConnInterface) {
		defer o.restoring.Store(false)
		w.notef(o.host, "restore: %v", w.restoreStep(ctx, coordv1.NewClusterServiceClient(conn), r))
	}) {
		o.restoring.Store(false)
	}
}

func (w *world) restoreStep(ctx context.Context, cluster coordv1.ClusterServiceClient, r *restore) error {
	status, err := cluster.Status(ctx, &coordv1.StatusRequest{})
	switch {
	case status.GetLeaderId() == "":
	case r.truncated:
		r.truncated = false
		if err = upload(ctx, cluster, r.file[:len(r.file)-1]); err == nil {
			w.failf("restore", "The cluster has accepted a truncated backup.")
		}
	case len(status.GetRestoredFrom()) == 0:
		err = upload(ctx, cluster, r.file)
	case time.Now().After(r.safeAt):
		if _, err = cluster.SkipRestoreWait(ctx, &coordv1.SkipRestoreWaitRequest{}); err == nil {
			w.reach(backupRestored)
			w.operator.restore.Store(nil)
		}
	}
	return err
}

func download(ctx context.Context, conn grpc.ClientConnInterface) (file []byte, err error) {
	stream, err := coordv1.NewClusterServiceClient(conn).SaveSnapshot(ctx, &coordv1.SaveSnapshotRequest{})
	for err == nil {
		var chunk *coordv1.SaveSnapshotResponse
		if chunk, err = stream.Recv(); errors.Is(err, io.EOF) {
			return file, nil
		}
		file = append(file, chunk.GetData()...)
	}
	return nil, err
}

func upload(ctx context.Context, cluster coordv1.ClusterServiceClient, file []byte) error {
	stream, err := cluster.RestoreSnapshot(ctx)
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(file, 256<<10) {
		if stream.Send(&coordv1.RestoreSnapshotRequest{Data: chunk}) != nil {
			break // CloseAndRecv returns the cause
		}
	}
	_, err = stream.CloseAndRecv()
	return err
}
