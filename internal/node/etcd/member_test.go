package etcd

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/goleak"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/ports"
	"coordd.dev/raftstore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A testCluster has the members of one cluster, which run on reserved ports of this machine.
type testCluster struct {
	t             testing.TB
	dir           string
	members       []raftstore.Member
	running       map[string]*Member
	freeAddresses []string      // reserved addresses that no node has yet
	tls           *certs.Source // of all members; nil is plain text
	quota         int64         // of each member; 0 is the default
	probe         func(context.Context, raftstore.Member) error
	wrap          func(net.Listener) net.Listener // if not nil, wraps new peer ports
}

// listen opens a node's peer port.
func (w *testCluster) listen(address string) net.Listener {
	w.t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		w.t.Fatal(err)
	}
	if w.wrap != nil {
		l = w.wrap(l)
	}
	if w.tls == nil {
		return l
	}
	return tls.NewListener(l, w.tls.ServerConfig(tls.RequireAndVerifyClientCert))
}

func newTestCluster(t testing.TB, ids ...string) *testCluster {
	t.Helper()
	testenv.System(t)
	block, err := ports.Reserve(ports.MaxPorts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := block.Close(); err != nil {
			t.Error(err)
		}
	})
	w := &testCluster{t: t, dir: t.TempDir(), running: make(map[string]*Member), freeAddresses: block.Addresses()}
	for _, id := range ids {
		w.members = append(w.members, raftstore.Member{ID: id, Address: w.nextAddress(), Voter: true})
	}
	t.Cleanup(func() {
		var closing sync.WaitGroup
		for _, m := range w.running {
			closing.Go(func() { _ = m.Close() })
		}
		closing.Wait()
	})
	return w
}

// nextAddress returns an address for another node.
func (w *testCluster) nextAddress() (address string) {
	address, w.freeAddresses = w.freeAddresses[0], w.freeAddresses[1:]
	return address
}

// start starts the member of a node. With join it joins the members that run already.
func (w *testCluster) start(id string, join bool) {
	w.t.Helper()
	m, err := w.tryStart(id, join)
	if err != nil {
		w.t.Fatal(err)
	}
	w.running[id] = m
}

// startAll starts all members, and waits until each of them can write.
func (w *testCluster) startAll() {
	w.t.Helper()
	for _, m := range w.members {
		w.start(m.ID, false)
	}
	for _, m := range w.members {
		w.put(m.ID, "")
	}
}

func (w *testCluster) tryStart(id string, join bool) (*Member, error) {
	w.t.Helper()
	at := slices.IndexFunc(w.members, func(m raftstore.Member) bool { return m.ID == id })
	return Start(Config{
		Dir: filepath.Join(w.dir, id), NodeID: id, ClusterID: "test", Members: w.members, Join: join,
		PeerListener: w.listen(w.members[at].Address), TLS: w.tls, Quota: w.quota, Probe: w.probe,
	})
}

func (w *testCluster) stop(id string) {
	w.t.Helper()
	if err := w.running[id].Close(); err != nil {
		w.t.Error(err)
	}
	delete(w.running, id)
}

// put writes a value. It repeats the write while etcd elects a leader, because one has stopped or stalled.
func put(ctx context.Context, m *Member, key, value string) error {
	var full error
	err := retry(ctx, func(ctx context.Context) error {
		_, err := m.Client().Put(ctx, key, value)
		if errors.Is(err, rpctypes.ErrNoSpace) {
			full, err = err, nil
		}
		return err
	})
	return errors.Join(err, full)
}

func (w *testCluster) put(id, value string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), testenv.Patience)
	defer cancel()
	if err := put(ctx, w.running[id], "key", value); err != nil {
		w.t.Fatalf("put at %s: %v", id, err)
	}
}

func (w *testCluster) get(id, want string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), testenv.Patience)
	defer cancel()
	var res *clientv3.GetResponse
	err := retry(ctx, func(ctx context.Context) (err error) { // unlike a client with a connection, this one does not retry by itself
		res, err = w.running[id].Client().Get(ctx, "key")
		return err
	})
	if err != nil {
		w.t.Fatalf("get at %s: %v", id, err)
	}
	if len(res.Kvs) != 1 || string(res.Kvs[0].Value) != want {
		w.t.Fatalf("get at %s: %v, want %s", id, res.Kvs, want)
	}
}

func TestSingleMember(t *testing.T) {
	w := newTestCluster(t, "a")
	w.start("a", false)
	w.put("a", "1")
	lease, err := w.running["a"].Client().Grant(t.Context(), 1)
	if err != nil || lease.TTL != 1 {
		t.Errorf("a lease of a second: %v, %v", lease, err)
	}
	if got := w.running["a"].Members(); !slices.Equal(got, w.members) {
		t.Errorf("members %v, want %v", got, w.members)
	}
	if !w.running["a"].AlwaysAlone() {
		t.Error("AlwaysAlone is false for the only member")
	}
	if leads, _ := w.running["a"].Leads(); !leads {
		t.Error("the only member does not lead")
	}
	w.stop("a")
	w.start("a", false)
	w.get("a", "1")
}

func TestThreeMembers(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(map[bool]string{false: "plain text", true: "TLS"}[secure], func(t *testing.T) {
			w := newTestCluster(t, "a", "b", "c")
			if secure {
				w.useTLS(newCredentials(t, "ca"))
			}
			testThreeMembers(t, w)
		})
	}
}

func testThreeMembers(t *testing.T, w *testCluster) {
	t.Helper()
	for _, m := range w.members {
		w.start(m.ID, false)
	}
	w.put("a", "1")
	w.get("b", "1")
	w.get("c", "1")

	leader := w.leader()
	w.stop(leader)
	for id := range w.running {
		w.put(id, "2")
	}
	w.start(leader, false)
	w.get(leader, "2")
}

// leader waits until a member leads, and returns its id.
func (w *testCluster) leader() string {
	w.t.Helper()
	for {
		changes := make([]<-chan struct{}, 0, len(w.running))
		for id, m := range w.running {
			leads, changed := m.Leads()
			if leads {
				return id
			}
			changes = append(changes, changed)
		}
		select {
		case <-changes[0]: // all members notice a change
		case <-time.After(testenv.Patience):
			w.t.Fatal("no member leads")
		}
	}
}

// A second member is added and gets a vote. Then the first one is removed.
func TestChangeMembers(t *testing.T) {
	w := newTestCluster(t, "a")
	w.start("a", false)
	w.put("a", "1")
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()

	a := w.running["a"]
	b := raftstore.Member{ID: "b", Address: w.nextAddress()}
	w.members = append(w.members, b)
	if m, err := w.tryStart("b", true); err == nil {
		t.Error("b started before it was added")
		_ = m.Close()
	}
	for range 2 { // SetMember may be repeated
		if err := a.SetMember(ctx, b); err != nil {
			t.Fatal(err)
		}
	}
	w.members = a.Members()
	if len(w.members) != 2 || w.members[1] != b {
		t.Fatalf("members %v", w.members)
	}
	w.start("b", true)
	w.get("b", "1")
	w.put("b", "2")
	b.Voter = true
	err := a.SetMember(ctx, b)
	for errors.Is(err, rpctypes.ErrMemberLearnerNotReady) {
		err = a.SetMember(ctx, b) // the leader must learn first that b has caught up
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := a.Members()[1]; got != b {
		t.Errorf("member %v, want %v", got, b)
	}

	marked := a.Members()[0]
	marked.Address += "#replaced"
	if err := a.SetMember(ctx, marked); err != nil {
		t.Fatal(err)
	}
	if got := a.Members()[0]; got != marked {
		t.Errorf("member %v, want %v", got, marked)
	}
	for range 2 {
		if err := w.running["b"].RemoveMember(ctx, "a"); err != nil {
			t.Fatal(err)
		}
	}
	w.put("b", "3")
	if res, err := a.Client().Status(ctx, ""); err != nil || res.DbSizeQuota != DefaultQuota || res.DbSizeInUse == 0 {
		t.Errorf("status of the removed member: %v, %v", res, err)
	}
	a.etcd().HardStop() // as it would do itself shortly; this closes its database
	if _, err := a.Client().Get(ctx, "key", clientv3.WithSerializable()); !errors.Is(err, rpctypes.ErrStopped) {
		t.Errorf("local read on the removed member: %v", err)
	}
	response := httptest.NewRecorder()
	if a.peers.ServeHTTP(response, httptest.NewRequestWithContext(ctx, http.MethodGet, "/version", nil)); response.Code != http.StatusServiceUnavailable {
		t.Errorf("the removed member answers its peers with status %d", response.Code)
	}
	if got := w.running["b"].Members(); !slices.Equal(got, []raftstore.Member{b}) {
		t.Errorf("members %v", got)
	}
}

func TestRetryAfterDroppedProposal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		attempts := 0
		err := retry(ctx, func(ctx context.Context) error {
			if attempts++; attempts == 1 {
				<-ctx.Done()
			}
			sleep.For(ctx, 3*attemptTimeout) // a slow cluster
			return ctx.Err()
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestAlwaysAloneDoesNotReadAClosedDatabase(t *testing.T) {
	w := newTestCluster(t, "a", "b")
	w.start("a", false)
	w.running["a"].etcd().HardStop()
	if w.running["a"].AlwaysAlone() {
		t.Error("a has another member")
	}
}

func TestStartOfflineRefusesClusterWithOtherMembers(t *testing.T) {
	for want, ids := range map[error][]string{nil: {"a"}, errNotAlone: {"a", "b"}} {
		w := newTestCluster(t, ids...)
		w.startAll()
		w.stop("a")
		m, err := StartOffline(Config{Dir: filepath.Join(w.dir, "a"), NodeID: "a", ClusterID: "test"})
		if err == nil {
			w.running["a"] = m
		}
		if !errors.Is(err, want) {
			t.Errorf("members %v: %v, want %v", ids, err, want)
		}
	}
}

// A fatal message ends neither the process nor the goroutine that started the member.
func TestFatalMessage(t *testing.T) {
	w := newTestCluster(t, "a")
	w.start("a", false)
	m := w.running["a"]
	logger := m.etcd().Logger()
	var logging sync.WaitGroup
	logging.Go(func() {
		logger.Fatal("the disk is gone")
		t.Error("the goroutine went on after a fatal message")
	})
	logging.Wait()
	<-m.Failed()
	if m.Err() == nil {
		t.Error("Err returned nil")
	}
}

func TestInvalidConfig(t *testing.T) {
	_, err := Start(Config{Members: []raftstore.Member{{ID: "old", Address: "a:1#replaced"}, {ID: "new", Address: "a:1"}}})
	if err == nil {
		t.Fatal("started without a configuration")
	}
	for _, want := range []string{"Dir", "NodeID", "ClusterID", "PeerListener", "not among the members", "a:1 is still being replaced"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error %v does not mention %q", err, want)
		}
	}
}

// A wiped node has a new node id at its old address. It must not join through a member that has missed the
// replacement, because it would get the old member's id.
func TestJoinThroughStaleMember(t *testing.T) {
	t.Parallel()
	w := newTestCluster(t, "a", "b", "old")
	w.startAll()
	w.stop("old")
	w.members = slices.Clone(w.members)
	w.members[2].ID, w.members[2].Voter = "new", false
	if m, err := w.tryStart("new", true); err == nil {
		_ = m.Close()
		t.Fatal("the new node started as the old member")
	}
	a := w.running["a"]
	if err := errors.Join(a.RemoveMember(t.Context(), "old"), a.SetMember(t.Context(), w.members[2])); err != nil {
		t.Fatal(err)
	}
	w.start("new", true)
	w.put("new", "1")
	for _, member := range w.running["new"].etcd().Cluster().Members() {
		if want := a.etcd().Cluster().Member(member.ID).PeerURLs; !slices.Equal(member.PeerURLs, want) {
			t.Errorf("the new member keeps the URLs %v, want %v", member.PeerURLs, want)
		}
	}
}
