package etcd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"

	"coordd.dev/internal/testenv"
)

// A member installs a database from the leader. Then a power failure brings the old database back,
// because etcd does not sync the directory, and the old one has the index of the new one.
func TestDatabaseInstallIsRepeated(t *testing.T) {
	w := newTestCluster(t, "a")
	w.start("a", false)
	w.put("a", "old")
	w.stop("a")
	dir := filepath.Join(w.dir, "a")
	db := datadir.ToBackendFileName(dir)
	old, err := os.ReadFile(db)
	if err != nil {
		t.Fatal(err)
	}
	w.start("a", false)
	for i := range 2*snapshotCount + 100 { // two snapshots; the database from the leader belongs to the first
		w.put("a", fmt.Sprint(i))
	}
	w.put("a", "new")
	w.stop("a")

	snapshots, err := wal.ValidSnapshotEntries(zap.NewNop(), datadir.ToWALDir(dir))
	if err != nil || len(snapshots) < 3 { // the first one belongs to an empty log
		t.Fatalf("snapshots: %v, %v", snapshots, err)
	}
	b := backend.NewDefaultBackend(zap.NewNop(), db)
	applied, term := schema.ReadConsistentIndex(b.ReadTx())
	received := filepath.Join(datadir.ToSnapDir(dir), fmt.Sprintf("%016x.snap.db", snapshots[1].GetIndex()))
	if err := errors.Join(b.Close(), os.Rename(db, received), os.WriteFile(db, old, 0o600)); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(datadir.ToSnapDir(dir), "*.snap"))
	if err != nil || len(files) == 0 {
		t.Fatalf("snapshots: %v, %v", files, err)
	}
	for _, name := range files { // etcd does not sync these either
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	b = backend.NewDefaultBackend(zap.NewNop(), db)
	tx := b.BatchTx()
	tx.LockOutsideApply()
	schema.UnsafeUpdateConsistentIndexForce(tx, applied, term)
	tx.Unlock()
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	w.start("a", false)
	w.get("a", "new")
	w.stop("a")
}

// If the database from the leader is damaged, Start returns an error. It must not end the goroutine
// that called it.
func TestDamagedDatabaseFromLeader(t *testing.T) {
	w := newTestCluster(t, "a")
	w.start("a", false)
	w.put("a", "value")
	w.stop("a")
	received := filepath.Join(datadir.ToSnapDir(filepath.Join(w.dir, "a")), fmt.Sprintf("%016x.snap.db", 0)) // each log has a snapshot with this index
	if err := os.WriteFile(received, make([]byte, metaPagesSize), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := w.tryStart("a", false); err == nil || !strings.Contains(err.Error(), "failed to open database") {
		t.Errorf("started with %v", err)
	}
	if err := os.Remove(received); err != nil {
		t.Fatal(err)
	}
	w.start("a", false)
	w.get("a", "value")
	w.stop("a")
}

// A leader without a majority writes an entry that no other member confirms. StartNewCluster keeps
// it.
func TestStartNewCluster(t *testing.T) {
	w := newTestCluster(t, "a", "b")
	w.start("a", false)
	w.start("b", false)
	w.put("a", "confirmed")
	leader := w.leader()
	// A stop of the other member could take so long that the leader steps down before it gets the entry.
	w.running[leader].etcd().PauseSending()

	ctx, cancel := context.WithCancel(t.Context())
	put := make(chan error, 1)
	go func() {
		_, err := w.running[leader].Client().Put(ctx, "key", "only written")
		put <- err
	}()
	dir := filepath.Join(w.dir, leader)
	awaitLog(t, dir, "only written")
	cancel()
	if err := <-put; err == nil {
		t.Fatal("one of two members confirmed an entry by itself")
	}
	w.stop(map[string]string{"a": "b", "b": "a"}[leader])
	w.stop(leader)

	member, err := StartNewCluster(Config{Dir: dir, NodeID: leader, ClusterID: "test"})
	if err != nil {
		t.Fatal(err)
	}
	w.running[leader] = member
	w.get(leader, "only written")
}

// awaitLog waits until the files of a member's log contain a text.
func awaitLog(t *testing.T, dir, text string) {
	t.Helper()
	testenv.Eventually(t, func() error {
		logs, err := filepath.Glob(filepath.Join(datadir.ToWALDir(dir), "*.wal"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range logs {
			if b, err := os.ReadFile(name); err == nil && bytes.Contains(b, []byte(text)) {
				return nil
			}
		}
		return fmt.Errorf("%q is not in the log", text)
	})
}

func TestCrashDuringFirstStart(t *testing.T) {
	w := newTestCluster(t, "a")
	dir := filepath.Join(w.dir, "a")
	empty, err := wal.Create(zap.NewNop(), datadir.ToWALDir(dir), nil)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(empty.Close(), DiscardUnstarted(dir))
	if hasData, readErr := HasData(dir); err != nil || readErr != nil || hasData {
		t.Fatalf("the empty log was not discarded: %v", err)
	}
	w.start("a", false)
	w.put("a", "kept")
	w.stop("a")
	if err := DiscardUnstarted(dir); err != nil {
		t.Fatal(err)
	}
	w.start("a", false)
	w.get("a", "kept")
}
