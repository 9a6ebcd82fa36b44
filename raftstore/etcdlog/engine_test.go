package etcdlog_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

// An append seems to be lost, but is only late. It arrives after the leader has repeated it and has
// appended further entries (steps 2 and 3 of the protocol in doc.go).
func TestLateAppend(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	var lose atomic.Bool
	var late etcdtest.Commit
	meddleWithAppends(client, func(ctx context.Context, commit etcdtest.Commit) (*clientv3.TxnResponse, error) {
		if lose.CompareAndSwap(true, false) {
			late = commit
			return nil, etcdtest.ErrLost
		}
		return commit(ctx)
	})
	e, m := startLeader(t, client, etcdlog.Config{})
	lose.Store(true)
	for _, command := range []string{"a", "b", "c"} {
		if err := appendCommand(t, e, command); err != nil {
			t.Fatal(err)
		}
	}
	if res, err := late(t.Context()); err != nil || res.Succeeded {
		t.Errorf("the late append of a returned %+v, %v", res, err)
	}
	if err := appendCommand(t, e, "d"); err != nil {
		t.Fatal(err)
	}
	if got := m.String(); got != "a b c d" {
		t.Errorf("the node applied %q", got)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if _, m = startLeader(t, client, etcdlog.Config{}); m.String() != "a b c d" {
		t.Errorf("after a restart the node applied %s", m)
	}
}

// etcd commits an append, but the response is lost. The caller still learns that the append succeeded,
// even if the term has ended meanwhile.
func TestLostAnswer(t *testing.T) {
	for _, deposed := range []bool{false, true} {
		t.Run(fmt.Sprintf("deposed=%v", deposed), func(t *testing.T) {
			client := startEtcd(t).Client(etcdtest.NewLink())
			var lose atomic.Bool
			meddleWithAppends(client, func(ctx context.Context, commit etcdtest.Commit) (*clientv3.TxnResponse, error) {
				res, err := commit(ctx)
				if !lose.CompareAndSwap(true, false) {
					return res, err
				}
				if deposed {
					_, err = client.Delete(t.Context(), prefix+"leader")
				}
				return nil, errors.Join(etcdtest.ErrLost, err)
			})
			e, m := startLeader(t, client, etcdlog.Config{})
			lose.Store(true)
			if err := appendCommand(t, e, "a"); err != nil || m.String() != "a" {
				t.Errorf("the append returned %v, and the node applied %q", err, m)
			}
		})
	}
}

// An append is lost and the term ends, so that it can never be committed. The caller gets ErrNotLeader,
// which is certain, and not ErrUnknown.
func TestRefusedAppend(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	var lose atomic.Bool
	meddleWithAppends(client, func(ctx context.Context, commit etcdtest.Commit) (*clientv3.TxnResponse, error) {
		if !lose.CompareAndSwap(true, false) {
			return commit(ctx)
		}
		_, err := client.Delete(t.Context(), prefix+"leader")
		return nil, errors.Join(etcdtest.ErrLost, err)
	})
	e, m := startLeader(t, client, etcdlog.Config{})
	first, _ := e.State()
	lose.Store(true)
	if err := appendCommand(t, e, "a"); !errors.Is(err, raftstore.ErrNotLeader) || errors.Is(err, raftstore.ErrUnknown) {
		t.Errorf("the append returned %v, want only ErrNotLeader", err)
	}
	awaitState(t, e, func(s raftstore.State) bool { return s.Leader && s.Term > first.Term })
	if err := appendCommand(t, e, "b"); err != nil || m.String() != "b" {
		t.Errorf("the append returned %v, and the node applied %q", err, m)
	}
}

// All transactions of a snapshot arrive a second time, while newer snapshots exist or are being
// written. They damage neither these nor the log.
func TestLateSnapshot(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	var mu sync.Mutex
	var late []etcdtest.Commit
	etcdtest.Meddle(client, func(_ context.Context, commit etcdtest.Commit) (*clientv3.TxnResponse, error) {
		ctx := t.Context() // not that of the engine, because all transactions together may exceed its timeout
		mu.Lock()
		before := slices.Clone(late)
		late = append(late, commit)
		mu.Unlock()
		for _, again := range slices.Backward(before) {
			_, _ = again(ctx) // it may fail because its lease has ended
		}
		return commit(ctx)
	})
	e, _ := startLeader(t, client, etcdlog.Config{TrailingEntries: 1})
	for range 4 {
		if err := errors.Join(appendCommand(t, e, "a"), appendCommand(t, e, "b"), e.Snapshot(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	begin := func() string {
		res, err := client.Get(t.Context(), prefix+"first")
		if err != nil {
			t.Fatal(err)
		}
		return string(res.Kvs[0].Value)
	}
	first := begin()
	mu.Lock() // the engine still measures etcd
	all := slices.Clone(late)
	mu.Unlock()
	for _, again := range slices.Backward(all) {
		_, _ = again(t.Context())
	}
	if now := begin(); now != first {
		t.Errorf("the log begins at entry %s, and began at %s before the duplicates", now, first)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if _, m := startLeader(t, client, etcdlog.Config{}); m.count != 8 {
		t.Errorf("after a restart the node has %d of 8 commands", m.count)
	}
}

// The manifest of an abandoned snapshot may be written late. The leader notices it when its next
// snapshot fails, and the snapshot after that succeeds.
func TestUnknownSnapshot(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	e, _ := startLeader(t, client, etcdlog.Config{})
	if err := errors.Join(appendCommand(t, e, "a"), e.Snapshot(t.Context()), appendCommand(t, e, "b")); err != nil {
		t.Fatal(err)
	}
	res, err := client.Get(t.Context(), prefix+"snapshot")
	if err != nil {
		t.Fatal(err)
	}
	other := strings.Replace(string(res.Kvs[0].Value), "}", `,"previous":"other"}`, 1)
	if _, err := client.Put(t.Context(), prefix+"snapshot", other); err != nil {
		t.Fatal(err)
	}
	if err := e.Snapshot(t.Context()); err == nil {
		t.Error("the snapshot succeeded, although the leader does not know the present manifest")
	}
	for appendCommand(t, e, "c") != nil {
		awaitState(t, e, func(s raftstore.State) bool { return s.Leader })
	}
	if err := e.Snapshot(t.Context()); err != nil {
		t.Errorf("the next snapshot failed: %v", err)
	}
}

// The log loses entries that a node has applied, or disappears. The node fails and reports the reason.
func TestLogGone(t *testing.T) {
	for what, spoil := range map[string]func(context.Context, *clientv3.Client) error{
		"goes back": func(ctx context.Context, c *clientv3.Client) error {
			_, err := c.Put(ctx, prefix+"tail", fmt.Sprintf("%020d", 1))
			return err
		},
		"wiped": func(ctx context.Context, c *clientv3.Client) error {
			_, err := c.Delete(ctx, prefix, clientv3.WithPrefix())
			return err
		},
	} {
		t.Run(what, func(t *testing.T) {
			client := startEtcd(t).Client(etcdtest.NewLink())
			e, _ := startLeader(t, client, etcdlog.Config{})
			for range 3 {
				if err := appendCommand(t, e, "a"); err != nil {
					t.Fatal(err)
				}
			}
			if err := spoil(t.Context(), client); err != nil {
				t.Fatal(err)
			}
			if err := appendCommand(t, e, "b"); err == nil {
				t.Error("the append succeeded")
			}
			select {
			case <-e.Failed():
				t.Log(e.Err())
			case <-time.After(testenv.Patience):
				t.Error("the node has not failed in time")
			}
		})
	}
}

// A starting node reads the log with few requests, because each takes a round trip, and longer if etcd
// is busy.
func TestFewReads(t *testing.T) {
	const entries = 1000
	server := startEtcd(t)
	e, _ := startLeader(t, server.Client(etcdtest.NewLink()), etcdlog.Config{})
	for range entries {
		if err := appendCommand(t, e, "a"); err != nil {
			t.Fatal(err)
		}
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	client := server.Client(etcdtest.NewLink())
	reads := &readCounter{KV: client.KV}
	client.KV = reads
	if _, m := startLeader(t, client, etcdlog.Config{}); m.count != entries {
		t.Errorf("the node applied %d entries", m.count)
	}
	if n := reads.n.Load(); n > 20 {
		t.Errorf("the node sent %d reads, want at most 20", n)
	}
}

// A readCounter counts the reads of a client.
type readCounter struct {
	clientv3.KV
	n atomic.Int64
}

func (c *readCounter) Get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	c.n.Add(1)
	return c.KV.Get(ctx, key, opts...)
}

// What etcd stores below the prefix is limited, however much goes through the log. Here up to a
// million commands do, and etcd never has more than some thousand keys.
func TestBounded(t *testing.T) {
	const look, window = 100_000, 10_000
	commands := testenv.Size(200_000, 1_000_000)
	client := startEtcd(t).Client(etcdtest.NewLink())
	e, m := startLeader(t, client, etcdlog.Config{SnapshotEntries: 500, TrailingEntries: 100, Compact: true})
	log := raftstore.NewLog(e, raftstore.Config{MaxEntryBytes: 1 << 10})
	defer log.Close()
	awaitLeading(t, log)
	free := make(chan struct{}, window)
	var under sync.WaitGroup
	for i := range commands {
		free <- struct{}{}
		under.Add(1)
		log.Submit([]byte("command"), 0, raftstore.Ordinary, func(_ uint64, _ any, err error) {
			if err != nil {
				t.Errorf("command %d was answered with %v", i, err)
			}
			<-free
			under.Done()
		})
		if (i+1)%look == 0 {
			keys, bytes := storedKeys(t, client)
			t.Logf("after %d: %d keys, %d bytes", i+1, keys, bytes)
			if keys > 2_000 || bytes > 4<<20 {
				t.Errorf("after %d commands etcd holds %d keys and %d bytes", i+1, keys, bytes)
			}
		}
	}
	under.Wait()
	if m.count != commands {
		t.Errorf("the node applied %d commands", m.count)
	}
}

func awaitLeading(t *testing.T, log *raftstore.Log) {
	t.Helper()
	for {
		l, changed := log.Leadership()
		if l.Leading {
			return
		}
		select {
		case <-changed:
		case <-time.After(testenv.Patience):
			t.Fatal("the log does not lead in time")
		}
	}
}

// storedKeys returns the number and the size of the keys below the prefix.
func storedKeys(t *testing.T, client *clientv3.Client) (keys, bytes int) {
	t.Helper()
	res, err := client.Get(t.Context(), prefix, clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	for _, kv := range res.Kvs {
		bytes += len(kv.Key) + len(kv.Value)
	}
	return len(res.Kvs), bytes
}
