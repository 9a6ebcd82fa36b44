package server_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/backup"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
)

// saveBackup takes a backup through a node.
func saveBackup(t *testing.T, conn grpc.ClientConnInterface) []byte {
	t.Helper()
	return receiveBackup(t, startSave(t, conn))
}

type saveStream = grpc.ServerStreamingClient[coordv1.SaveSnapshotResponse]

func startSave(t *testing.T, conn grpc.ClientConnInterface) saveStream {
	t.Helper()
	stream, err := coordv1.NewClusterServiceClient(conn).SaveSnapshot(t.Context(), &coordv1.SaveSnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

// receiveBackup reads a backup to its end.
func receiveBackup(t *testing.T, stream saveStream) (file []byte) {
	t.Helper()
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return file
		}
		if err != nil {
			t.Fatal(err)
		}
		file = append(file, m.GetData()...)
	}
}

// restoreBackup sends a backup in messages of 10,000 bytes.
func restoreBackup(ctx context.Context, conn grpc.ClientConnInterface, file []byte) (*coordv1.RestoreSnapshotResponse, error) {
	return restoreInMessages(ctx, conn, file, 10_000)
}

func restoreInMessages(ctx context.Context, conn grpc.ClientConnInterface, file []byte, size int) (*coordv1.RestoreSnapshotResponse, error) {
	stream, err := coordv1.NewClusterServiceClient(conn).RestoreSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	for message := range slices.Chunk(file, size) {
		if stream.Send(&coordv1.RestoreSnapshotRequest{Data: message}) != nil {
			break // CloseAndRecv returns the error
		}
	}
	return stream.CloseAndRecv()
}

// startNewCluster starts the leader of a second cluster, c2.
func startNewCluster(t *testing.T) *node {
	t.Helper()
	return startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) { c.ClusterID = "c2" })
}

// storeValues stores count values of 60 KB.
func (p *unaryClient) storeValues(from, count int) {
	p.t.Helper()
	for i := from; i < from+count; i++ {
		_, err := p.maps.Update(p.t.Context(), &coordv1.UpdateRequest{Lease: p.lease, RequestId: fmt.Sprint("store-", i), Op: &coordv1.MapOp{
			Name: fmt.Sprint("m", i/8), Verb: coordv1.MapVerb_MAP_VERB_STORE, Key: fmt.Append(nil, i), Value: bytes.Repeat([]byte{byte(i)}, 60_000),
		}})
		if err != nil {
			p.t.Fatal(err)
		}
	}
}

// rewriteBackup returns a valid backup file with another header or content.
func rewriteBackup(t *testing.T, file []byte, change func(*backup.Header, []byte) []byte) []byte {
	t.Helper()
	r, err := backup.NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	h := r.Header()
	content = change(&h, content)
	var b bytes.Buffer
	w, err := backup.NewWriter(&b, h)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// A backup has all that was acknowledged. After a restore everything is there except the sessions. New
// sessions open when the longest lease of the old cluster has ended.
func TestSaveAndRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := startLeader(t)
		held := old.newStreamClient(1).mustLock("x") // its TTL, 10 s, is the longest
		newUnaryClientWithTTL(t, old.conn, 5*time.Second).storeValues(0, 8)
		file := saveBackup(t, old.conn)
		h, size, err := backup.Inspect(bytes.NewReader(file))
		if err != nil || size != int64(len(file)) {
			t.Fatalf("only %d of %d bytes of the backup are valid: %v", size, len(file), err)
		}
		state := old.replica.State()
		if h.Cluster != "c1" || h.Index != state.Index || h.Sessions != 2 || h.LongestLease != int64(10*time.Second) ||
			h.GreatestToken != held.GetToken() || h.StateHash != fmt.Sprintf("%016x", old.replica.Hash().Hash) || h.Version != "test" || h.Term != 1 {
			t.Errorf("the header of the backup is %+v", h)
		}

		n := startNewCluster(t)
		out, err := restoreBackup(t.Context(), n.conn, file)
		if err != nil {
			t.Fatal(err)
		}
		if out.GetFromClusterId() != "c1" || out.GetSessionsEnded() != 2 || out.GetOpensIn().AsDuration() != 10*time.Second ||
			out.GetTokenFloor() < held.GetToken() {
			t.Errorf("the answer to the restore is %v", out)
		}
		if state := n.replica.State(); state.Cluster != "c2" || state.Counts != (machine.Counts{}) {
			t.Errorf("the restored state is %+v, want cluster c2 without sessions", state)
		}

		_, err = tryStreamClient(t, n.sessions, 1, testTTL)
		wantRestoreWait(t, err, 10*time.Second)
		time.Sleep(9 * time.Second)
		_, err = n.sessions.OpenSession(t.Context(), &coordv1.OpenSessionRequest{})
		wantRestoreWait(t, err, time.Second)
		time.Sleep(time.Second)
		if token := n.newStreamClient(2).mustLock("x").GetToken(); token <= out.GetTokenFloor() {
			t.Errorf("the first token is %d, want more than %d", token, out.GetTokenFloor())
		}
		v, err := n.newUnaryClient().maps.Load(t.Context(), &coordv1.LoadRequest{Name: "m0", Key: []byte("7")})
		if err != nil || len(v.GetValue()) != 60_000 {
			t.Errorf("the restored value has %d bytes, %v, want 60,000", len(v.GetValue()), err)
		}
	})
}

// wantRestoreWait checks that a session was refused because of a restore, and when to try again.
func wantRestoreWait(t *testing.T, err error, want time.Duration) {
	t.Helper()
	wantReason(t, err, coordv1.Reason_REASON_RESTORED)
	if status.Code(err) != codes.Unavailable {
		t.Errorf("the code is %v, want UNAVAILABLE", status.Code(err))
	}
	if got := retryDelay(err); got > want || got < want-100*time.Millisecond {
		t.Errorf("the error says to retry in %v, want %v: %v", got, want, err)
	}
}

// retryDelay returns after how long a client should repeat a refused call, or 0 if the error does not
// say that.
func retryDelay(err error) time.Duration {
	retry, _ := errorDetail[*errdetails.RetryInfo](err)
	return retry.GetRetryDelay().AsDuration()
}

// Clients can save and restore through any node.
func TestBackupThroughFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.leader()
		follower := c.conns[(leader+1)%3]
		out, err := restoreInMessages(t.Context(), follower, saveBackup(t, follower), 100_000)
		if err != nil || out.GetFromClusterId() != "c1" {
			t.Fatalf("the restore returned %v, %v", out, err)
		}
		c.wantSameState()
	})
}

// A backup is the state at one moment, even if the client reads it slowly. Only two can be in progress.
func TestSlowSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		p.storeValues(0, 10)
		var saves []saveStream
		for range 2 {
			conn := dial(t, n.listener) // of its own, because unread data block a connection
			defer conn.Close()
			saves = append(saves, startSave(t, conn))
		}
		synctest.Wait()
		state := n.replica.State()
		_, err := startSave(t, n.conn).Recv()
		wantReason(t, err, coordv1.Reason_REASON_OVERLOADED)
		p.storeValues(10, 10)
		file := receiveBackup(t, saves[0])
		if h, _, err := backup.Inspect(bytes.NewReader(file)); err != nil || h.Index > state.Index || h.Index+1 < state.Index {
			t.Errorf("the backup is the state at index %d, %v, want %d", h.Index, err, state.Index)
		}
		receiveBackup(t, saves[1])
		saveBackup(t, n.conn)
		if _, err := restoreInMessages(t.Context(), startNewCluster(t).conn, file, 1<<16); err != nil {
			t.Error(err)
		}
	})
}

// A leader that has lost its leadership without knowing it gives no backup, because changes of the new
// leader would be missing.
func TestSaveAtFormerLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		n.engine.failNext(raftstore.ErrNotLeader)
		_, err := startSave(t, n.conn).Recv()
		wantReason(t, err, coordv1.Reason_REASON_NO_LEADER)
	})
}

// After a restore that was refused, or whose client disconnected, the next restore works.
func TestRestoreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := startLeader(t)
		old.newUnaryClient().storeValues(0, 8)
		file := saveBackup(t, old.conn)
		_, err := restoreBackup(t.Context(), old.conn, file)
		wantReason(t, err, coordv1.Reason_REASON_UNFIT) // the cluster is in use

		n := startNewCluster(t)
		flipped := bytes.Clone(file)
		flipped[len(file)-1000] ^= 1
		for name, test := range map[string]struct {
			file   []byte
			size   int // of the messages
			reason coordv1.Reason
		}{
			"one bit flipped":   {flipped, 10_000, coordv1.Reason_REASON_INVALID},
			"last byte missing": {file[:len(file)-1], 10_000, coordv1.Reason_REASON_INVALID},
			"empty file":        {nil, 10_000, coordv1.Reason_REASON_INVALID},
			"messages too long": {file, machine.MaxPieceBytes + 1, coordv1.Reason_REASON_INVALID},
			"taken in the future": {rewriteBackup(t, file, func(h *backup.Header, content []byte) []byte {
				h.TakenAt = time.Now().Add(time.Hour).UnixMilli()
				return content
			}), 10_000, coordv1.Reason_REASON_UNFIT},
			"invalid snapshot": {rewriteBackup(t, file, func(_ *backup.Header, content []byte) []byte {
				return content[:len(content)-1]
			}), 10_000, coordv1.Reason_REASON_INVALID},
		} {
			if _, err := restoreInMessages(t.Context(), n.conn, test.file, test.size); rpcerror.ReasonOf(err) != test.reason {
				t.Errorf("%s: the restore returned %v, want %v", name, err, test.reason)
			}
		}

		ctx, cancel := context.WithCancel(t.Context())
		stream, err := n.cluster.RestoreSnapshot(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 30 {
			if err := stream.Send(&coordv1.RestoreSnapshotRequest{Data: file[i*10_000 : (i+1)*10_000]}); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait() // the machine has the first piece
		cancel()
		synctest.Wait()
		entries := n.loggedEntries()
		if last := entries[len(entries)-1].Commands; len(last) != 1 || !isAbort(last[0]) {
			t.Error("the client has disconnected, but the machine keeps the pieces of its backup")
		}
		if _, err := restoreBackup(t.Context(), n.conn, file); err != nil {
			t.Error(err)
		}
	})
}

func isAbort(command []byte) bool {
	c, err := machine.DecodeCommand(command)
	_, ok := c.(*machine.RestoreAbort)
	return ok && err == nil
}

// Only the last command of a restore has an effect, so only its outcome can be unknown.
func TestRestoreWithUnknownOutcome(t *testing.T) {
	for _, test := range []struct {
		command string // the one that fails
		before  int    // commands that succeed before it
		reason  coordv1.Reason
	}{
		{"RestoreBegin", 0, coordv1.Reason_REASON_NO_LEADER},
		{"RestorePiece", 1, coordv1.Reason_REASON_NO_LEADER},
		{"RestoreFinish", 2, coordv1.Reason_REASON_UNKNOWN_OUTCOME},
	} {
		synctest.Test(t, func(t *testing.T) {
			file := saveBackup(t, startLeader(t).conn)
			n := startNewCluster(t)
			unblock := n.engine.block()
			result := make(chan error, 1)
			go func() {
				_, err := restoreBackup(t.Context(), n.conn, file)
				result <- err
			}()
			synctest.Wait()
			for range test.before {
				unblock = n.engine.blockAfter(unblock)
				synctest.Wait()
			}
			n.engine.failNext(raftstore.ErrUnknown)
			unblock()
			if err := <-result; rpcerror.ReasonOf(err) != test.reason {
				t.Errorf("%s fails: the restore returned %v, want %v", test.command, err, test.reason)
			}
		})
	}
}

// A backup whose announced size is too large is refused before it enters the log.
func TestRestoreChecksSizeFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := saveBackup(t, startLeader(t).conn)
		n := startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) {
			c.CheckRoom = func(size int64) error { return fmt.Errorf("no room for %d", size) }
		})
		before := n.replica.Index()
		stream, err := n.cluster.RestoreSnapshot(t.Context())
		if err == nil {
			err = stream.Send(&coordv1.RestoreSnapshotRequest{Data: file, FileSize: 1000})
		}
		if err == nil {
			_, err = stream.CloseAndRecv()
		}
		wantReason(t, err, coordv1.Reason_REASON_LIMIT)
		if status.Convert(err).Message() != "restore snapshot: no room for 1000" || n.replica.Index() != before {
			t.Errorf("the restore got %v after %d entries", err, n.replica.Index()-before)
		}
	})
}
