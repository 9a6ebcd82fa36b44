package etcdlog

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.uber.org/zap"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

// startEtcd starts a real etcd, which has sockets and runs in real time.
func startEtcd(t *testing.T) *etcdtest.Server {
	t.Helper()
	testenv.System(t)
	return etcdtest.Start(t)
}

// writeRevisions writes to etcd until it has had the given number of revisions.
func writeRevisions(t *testing.T, client *clientv3.Client, revisions int) {
	t.Helper()
	var writing sync.WaitGroup
	for range 64 {
		writing.Go(func() {
			for range revisions/64 + 1 {
				if _, err := client.Put(t.Context(), "elsewhere", ""); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	writing.Wait()
}

// CheckCompaction accepts a new etcd, whose compactor has had nothing to do yet. It refuses one with a
// long history until the history is compacted.
func TestCheckCompaction(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	if err := CheckCompaction(t.Context(), client, "/test/"); err != nil {
		t.Errorf("a new etcd is refused: %v", err)
	}
	writeRevisions(t, client, maxYoungRevisions)
	if err := CheckCompaction(t.Context(), client, "/test/"); !errors.Is(err, ErrNeverCompacted) {
		t.Errorf("after %d revisions the result is %v", maxYoungRevisions, err)
	}
	if _, err := client.Compact(t.Context(), maxYoungRevisions); err != nil {
		t.Fatal(err)
	}
	if err := CheckCompaction(t.Context(), client, "/test/"); err != nil {
		t.Errorf("a compacted etcd is refused: %v", err)
	}
}

// With authentication, only root may compact the history of etcd 3.7. CheckMayCompact tells other users
// before they rely on it.
func TestCheckMayCompact(t *testing.T) {
	server := startEtcd(t)
	admin := server.Client(etcdtest.NewLink())
	ctx := t.Context()
	if err := CheckMayCompact(ctx, admin, ""); err != nil {
		t.Errorf("without authentication the result is %v", err)
	}
	_, addRoot := admin.UserAdd(ctx, "root", "secret")
	_, grantRoot := admin.UserGrantRole(ctx, "root", "root")
	_, addUser := admin.UserAdd(ctx, "coordd", "secret")
	_, enable := admin.AuthEnable(ctx)
	if err := errors.Join(addRoot, grantRoot, addUser, enable); err != nil {
		t.Fatal(err)
	}
	for user, want := range map[string]error{"root": nil, "coordd": ErrMayNotCompact} {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{server.Endpoint()}, Username: user, Password: "secret", Logger: zap.NewNop()})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := client.Compact(ctx, math.MaxInt64); errors.Is(err, rpctypes.ErrFutureRev) {
			want = nil // older versions of etcd let any user compact
		}
		for range 2 { // the second check must have the same result, although revision 1 is compacted by then
			if err := CheckMayCompact(ctx, client, ""); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", user, err, want)
			}
		}
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	}
}

// A node logs one warning if nobody compacts etcd's history. After a compaction it may log the next
// one.
func TestHistoryMonitor(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	var log bytes.Buffer
	e := &Engine{cfg: Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, kv: namespace.NewKV(client.KV, "/test/")}
	var h historyMonitor
	look := func(revision int64, warnings int) {
		t.Helper()
		h.check(context.Background(), e, revision)
		if n := strings.Count(log.String(), "WARN"); n != warnings {
			t.Errorf("%d warnings at revision %d, want %d:\n%s", n, revision, warnings, log.String())
		}
	}
	look(1, 0)
	look(maxHistory, 0)
	look(maxHistory+1, 1)
	look(maxHistory+2, 1)
	writeRevisions(t, client, 2)
	if _, err := client.Compact(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	look(maxHistory+3, 1)
	if h != (historyMonitor{since: maxHistory + 3}) {
		t.Errorf("after a compaction the monitor is %+v", h)
	}
}

// A leader whose process was suspended asks etcd whether it still leads. A majority of etcd's members
// must confirm it. The member to which the node is connected may have been suspended too, or be cut
// off, and not know the next leader.
func TestConfirmNeedsMajority(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	won, err := client.Put(t.Context(), keyLeader, "{}")
	if err != nil {
		t.Fatal(err)
	}
	r := &leader{
		engine: &Engine{cfg: Config{Client: client, Logger: slog.New(slog.DiscardHandler)}, kv: client.KV, freshness: newFreshness()},
		term:   uint64(won.Header.Revision),
	}
	if err := r.confirmLeadership(t.Context()); err != nil {
		t.Fatalf("a majority runs, but the leadership is not confirmed: %v", err)
	}
	// From now on a majority needs two members, and the second one never starts.
	if _, err := client.MemberAdd(t.Context(), []string{"http://127.0.0.1:1"}); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Get(t.Context(), keyLeader, clientv3.WithSerializable()); err != nil {
		t.Fatalf("the first member does not answer reads of its own data: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := r.confirmLeadership(ctx); err == nil {
		t.Error("the leadership was confirmed without a majority")
	}
}

// trailingEntries limits both the number and the total size of the entries.
func TestTrailingEntries(t *testing.T) {
	tr := trailingEntries{maxEntries: 4, maxBytes: 10}
	for i, step := range []struct {
		size int
		want uint64
	}{{1, 1}, {1, 2}, {1, 3}, {1, 4}, {1, 4}, {8, 3}, {9, 1}, {11, 0}, {10, 1}, {0, 2}} {
		tr.add(step.size)
		if got := tr.count(10); got != step.want {
			t.Errorf("after entry %d of %d bytes %d may stay, want %d", i, step.size, got, step.want)
		}
	}
}
