package etcdlog_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/goleak"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// longTTL is long enough that a stall of the host cannot make a lease expire. It is still short enough for a
// test to wait for the expiry, which is necessary if a stall prevented a node from revoking its lease.
const longTTL = testenv.Patience / 4

// startEtcd starts a real etcd, which uses sockets and runs in real time.
func startEtcd(t *testing.T) *etcdtest.Server {
	t.Helper()
	testenv.System(t)
	return etcdtest.Start(t)
}

// A commandRecorder is a Machine that counts its commands and remembers the last eight.
type commandRecorder struct {
	mu    sync.Mutex
	count int
	last  []string
}

func (m *commandRecorder) Apply(_ uint64, e raftstore.Entry) ([]any, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	results := make([]any, len(e.Commands))
	for i, c := range e.Commands {
		m.count++
		results[i] = m.count
		m.last = append(m.last, string(c))
	}
	m.last = m.last[max(0, len(m.last)-8):]
	return results, nil
}

func (m *commandRecorder) Snapshot() raftstore.Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	return countSnapshot(m.count)
}

func (m *commandRecorder) Restore(r io.Reader) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, err := fmt.Fscan(r, &m.count)
	return err
}

func (m *commandRecorder) String() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return strings.Join(m.last, " ")
}

type countSnapshot int

func (c countSnapshot) Persist(w io.Writer) error {
	_, err := fmt.Fprintln(w, int(c))
	return err
}

const prefix = "/test/"

// startLeader starts a node and waits until it is the leader. The test may manipulate its client. The
// default TTL is longTTL.
func startLeader(t *testing.T, client *clientv3.Client, cfg etcdlog.Config) (*etcdlog.Engine, *commandRecorder) {
	t.Helper()
	if _, err := etcdlog.Found(t.Context(), client, prefix, "test"); err != nil {
		t.Fatal(err)
	}
	m := new(commandRecorder)
	cfg.Client, cfg.Prefix, cfg.Machine = client, prefix, m
	cfg.TTL = cmp.Or(cfg.TTL, longTTL)
	cfg.Self = raftstore.Member{ID: "n0", Address: "n0:1", Voter: true}
	e, err := etcdlog.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() }) // never fails
	awaitState(t, e, func(s raftstore.State) bool { return s.Leader })
	return e, m
}

func awaitState(t *testing.T, e *etcdlog.Engine, is func(raftstore.State) bool) raftstore.State {
	t.Helper()
	late := time.After(testenv.Patience)
	for {
		s, changed := e.State()
		if is(s) {
			return s
		}
		select {
		case <-changed:
		case <-late:
			t.Fatalf("the state is still %+v", s)
		}
	}
}

// appendCommand appends an entry with one command.
func appendCommand(t *testing.T, e *etcdlog.Engine, command string) error {
	t.Helper()
	s, _ := e.State()
	_, _, err := e.Append(t.Context(), raftstore.AppendEntry(nil, raftstore.Entry{Term: s.Term, Commands: [][]byte{[]byte(command)}}))
	return err
}

// meddleWithAppends is like etcdtest.Meddle, but intercepts only the transactions that append an entry. A
// leader can send other transactions at any time, for example after the host stalls.
func meddleWithAppends(c *clientv3.Client, with func(context.Context, etcdtest.Commit) (*clientv3.TxnResponse, error)) {
	plain := c.KV
	etcdtest.Meddle(c, with)
	c.KV = forkedKV{KV: plain, appends: c.KV}
}

// A forkedKV sends the transactions that append an entry through another KV.
type forkedKV struct {
	clientv3.KV
	appends clientv3.KV
}

func (k forkedKV) Txn(ctx context.Context) clientv3.Txn { return &forkedTxn{kv: k, ctx: ctx} }

type forkedTxn struct {
	kv           forkedKV
	ctx          context.Context
	when         []clientv3.Cmp
	then, orelse []clientv3.Op
}

func (t *forkedTxn) If(cs ...clientv3.Cmp) clientv3.Txn   { t.when = cs; return t }
func (t *forkedTxn) Then(ops ...clientv3.Op) clientv3.Txn { t.then = ops; return t }
func (t *forkedTxn) Else(ops ...clientv3.Op) clientv3.Txn { t.orelse = ops; return t }

func (t *forkedTxn) Commit() (*clientv3.TxnResponse, error) {
	kv := t.kv.KV
	if slices.ContainsFunc(t.then, func(op clientv3.Op) bool { return op.IsPut() && string(op.KeyBytes()) == prefix+"tail" }) {
		kv = t.kv.appends
	}
	return kv.Txn(t.ctx).If(t.when...).Then(t.then...).Else(t.orelse...).Commit()
}
