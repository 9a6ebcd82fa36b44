package server_test

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/backup"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

// These tests are about the time around a restore: nodes that wait for it, versions, watches, and the
// wait before new sessions open.

// A node that waits for a backup opens no session, whether its client has a stream or not, and also if
// another node forwards the call. It is not ready, but answers reads. After the restore it becomes
// ready, and its snapshots say that the cluster was restored.
func TestAwaitRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := startLeader(t)
		newUnaryClientWithTTL(t, old.conn, 5*time.Second).storeValues(0, 1)
		file := saveBackup(t, old.conn)
		n := startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) { c.ClusterID, c.AwaitRestore = "c2", true })
		n.wantNotReady("waits for a backup: coordctl snapshot restore")
		forwarding := n.dialAsNode()
		defer forwarding.Close()
		for _, conn := range []*grpc.ClientConn{n.conn, forwarding} {
			service := coordv1.NewSessionServiceClient(conn)
			_, err := tryStreamClient(t, service, 1, testTTL)
			wantRestoreWait(t, err, time.Second)
			if phrase := ": the cluster waits for a backup"; !strings.Contains(err.Error(), phrase) {
				t.Errorf("%q does not contain %q", err, phrase)
			}
			_, err = service.OpenSession(t.Context(), &coordv1.OpenSessionRequest{})
			wantRestoreWait(t, err, time.Second)
		}
		if _, err := n.inspect.ListObjects(t.Context(), &coordv1.ListObjectsRequest{}); err != nil {
			t.Error(err)
		}
		saveBackup(t, n.conn)

		out, err := restoreBackup(t.Context(), n.conn, file)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		n.wantNotReady("no session can open before")
		time.Sleep(out.GetOpensIn().AsDuration())
		synctest.Wait()
		if err := n.server.Ready(); err != nil || !n.isHealthy() {
			t.Errorf("new sessions can open, but the node is not ready: %v", err)
		}
		n.newStreamClient(2).mustLock("x")

		var snapshot bytes.Buffer
		if err := n.replica.Snapshot().Persist(&snapshot); err != nil {
			t.Fatal(err)
		}
		restarted := replica.New()
		if err := restarted.Restore(&snapshot); err != nil || !restarted.State().Restored || old.replica.State().Restored {
			t.Errorf("Restored is %t in the new cluster, %v, and %t in the old one", restarted.State().Restored, err, old.replica.State().Restored)
		}
	})
}

func (n *node) wantNotReady(reason string) {
	n.t.Helper()
	if err := n.server.Ready(); err == nil || !strings.Contains(err.Error(), reason) {
		n.t.Errorf("Ready returned %v, want %q", err, reason)
	}
	if n.isHealthy() {
		n.t.Error("the node is healthy, but not ready")
	}
}

func (n *node) isHealthy() bool {
	r, err := healthv1.NewHealthClient(n.conn).Check(n.t.Context(), &healthv1.HealthCheckRequest{})
	return err == nil && r.GetStatus() == healthv1.HealthCheckResponse_SERVING
}

// One long lease in a backup keeps the restored cluster closed for a day. Status says until when. An
// operator who knows that the old cluster does not run any more can open it at once.
func TestSkipRestoreWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := startLeader(t)
		newUnaryClientWithTTL(t, old.conn, 24*time.Hour)
		n := startNewCluster(t)
		if _, err := restoreBackup(t.Context(), n.conn, saveBackup(t, old.conn)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		s, err := n.cluster.Status(t.Context(), &coordv1.StatusRequest{})
		if err != nil {
			t.Fatal(err)
		}
		const reason = "restored from a backup: no session can open before 2000-01-02T"
		if s.GetReady() || !strings.HasPrefix(s.GetNotReadyReason(), reason) || s.GetSessionsOpenIn().AsDuration() != 23*time.Hour {
			t.Errorf("an hour after the restore the status is %v, want 23 more hours", s)
		}
		for _, want := range []time.Duration{23 * time.Hour, 0} {
			skipped, err := n.cluster.SkipRestoreWait(t.Context(), &coordv1.SkipRestoreWaitRequest{})
			if err != nil || skipped.GetSkipped().AsDuration() != want {
				t.Errorf("SkipRestoreWait skipped %v, %v, want %v", skipped.GetSkipped().AsDuration(), err, want)
			}
		}
		s, err = n.cluster.Status(t.Context(), &coordv1.StatusRequest{})
		if err != nil || !s.GetReady() || s.GetSessionsOpenIn() != nil {
			t.Errorf("after SkipRestoreWait the status is %v, %v", s, err)
		}
		n.newStreamClient(2).mustLock("x")
	})
}

// A backup of a newer coordd is refused before the machine gets any of it.
func TestRestoreNewerBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := saveBackup(t, startLeader(t).conn)
		n := startNewCluster(t)
		before := n.replica.State().Index
		newer := rewriteBackup(t, file, func(_ *backup.Header, content []byte) []byte {
			return slices.Concat([]byte("coordd snapshot 99\n"), content[len("coordd snapshot 10\n"):])
		})
		_, err := restoreBackup(t.Context(), n.conn, newer)
		wantReason(t, err, coordv1.Reason_REASON_UNFIT)
		if !strings.Contains(err.Error(), "a later version of coordd wrote it") {
			t.Error(err)
		}
		if state := n.replica.State(); state.Counts != (machine.Counts{}) || state.Index > before+2 { // RestoreBegin and RestoreAbort
			t.Errorf("the index was %d, and now the state is %+v", before, state)
		}
	})
}

// After a restore, a watch gets the present state instead of the changes. So does a watch that began in
// the old cluster and resumes in the new one.
func TestWatchOverRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := startLeader(t)
		old.newUnaryClient().storeValues(0, 1)
		file := saveBackup(t, old.conn)
		n := startNewCluster(t)
		req := &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_MAP, Name: "m0"}
		w := n.watch(req)
		before := receiveWatch(t, w)
		if before.GetPresent().GetStored() {
			t.Fatalf("the map exists before the restore: %v", before)
		}
		if _, err := restoreBackup(t.Context(), n.conn, file); err != nil {
			t.Fatal(err)
		}
		if after := receiveWatch(t, w); after.GetSkipped() == 0 || after.GetPresent() == nil || after.GetRevision() <= before.GetRevision() {
			t.Fatalf("after the restore the watch received %v, want the present state", after)
		}
		req.After = proto.Uint64(1_000_000) // a change of the old cluster after the backup
		if r := receiveWatch(t, n.watch(req)); r.GetSkipped() == 0 || r.GetPresent() == nil {
			t.Errorf("a watch of the old cluster received %v, want the present state", r)
		}
	})
}

// A member with AwaitRestore must not stop a cluster that is in use, whichever member is the leader.
func TestAwaitRestoreInUsedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testenv.Log
		n := startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) {
			c.AwaitRestore, c.Logger = true, slog.New(slog.NewTextHandler(&log, nil))
		})
		n.wantNotReady("waits for a backup")
		// This entry stands for one that a leader without AwaitRestore has proposed.
		_, _, err := n.log.Propose(t.Context(), machine.AppendCommand(nil, &machine.Open{TTL: int64(time.Minute)}))
		testenv.Must(t, err)
		synctest.Wait()
		if err := n.server.Ready(); err != nil || !n.isHealthy() {
			t.Fatalf("the cluster is in use, but the node is not ready: %v", err)
		}
		n.newStreamClient(2).mustLock("x")
		if got := strings.Count(log.String(), "--await-restore has no effect"); got != 1 {
			t.Errorf("the node warned %d times, want once:\n%s", got, &log)
		}
	})
}
