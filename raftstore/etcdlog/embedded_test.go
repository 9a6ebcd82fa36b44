package etcdlog_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

// A fakeEtcd is the part of an embedded etcd that its members share.
type fakeEtcd struct {
	mu      sync.Mutex
	leader  string
	changed chan struct{}
	members []raftstore.Member
	failed  chan struct{} // closed when all members have failed
}

func (o *fakeEtcd) elect(id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.leader = id
	close(o.changed)
	o.changed = make(chan struct{})
}

// A fakeMember is the member of one node. It implements etcdlog.Embedded.
type fakeMember struct {
	*fakeEtcd
	id string
}

func (s fakeMember) Leads() (bool, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader == s.id, s.changed
}

func (s fakeMember) Transfer(_ context.Context, id string) error {
	i := slices.IndexFunc(s.Members(), func(m raftstore.Member) bool { return m.Voter && m.ID != s.id && (id == "" || m.ID == id) })
	s.elect(s.Members()[i].ID)
	return nil
}

func (s fakeMember) Members() []raftstore.Member {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.members)
}

func (s fakeMember) SetMember(_ context.Context, m raftstore.Member) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members = append(slices.DeleteFunc(s.members, func(was raftstore.Member) bool { return was.ID == m.ID }), m)
	return nil
}

func (s fakeMember) RemoveMember(_ context.Context, id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members = slices.DeleteFunc(s.members, func(was raftstore.Member) bool { return was.ID == id })
	return nil
}

func (s fakeMember) Failed() <-chan struct{} { return s.failed }
func (s fakeMember) Err() error              { return errBroken }

var errBroken = errors.New("broken")

// An entryCounter is a Machine that counts entries.
type entryCounter struct{ entries int }

func (t *entryCounter) Apply(uint64, raftstore.Entry) ([]any, error) {
	t.entries++
	return []any{t.entries}, nil
}
func (*entryCounter) Snapshot() raftstore.Snapshot { return emptySnapshot{} }
func (*entryCounter) Restore(io.Reader) error      { return nil }

type emptySnapshot struct{}

func (emptySnapshot) Persist(io.Writer) error { return nil }

// startEmbedded starts a node for each id, the last one without a vote. The member of the first node
// leads etcd.
func startEmbedded(t *testing.T, ids ...string) (*fakeEtcd, map[string]*etcdlog.Engine) {
	t.Helper()
	server := startEtcd(t)
	if _, err := etcdlog.Found(t.Context(), server.Client(etcdtest.NewLink()), "/own/", "own"); err != nil {
		t.Fatal(err)
	}
	own := &fakeEtcd{leader: ids[0], changed: make(chan struct{}), failed: make(chan struct{})}
	engines := make(map[string]*etcdlog.Engine)
	for i, id := range ids {
		own.members = append(own.members, raftstore.Member{ID: id, Address: id + ":1", Voter: i < len(ids)-1})
	}
	for i, id := range ids {
		e, err := etcdlog.Open(etcdlog.Config{
			Client: server.Client(etcdtest.NewLink()), Prefix: "/own/", Self: own.members[i], Machine: &entryCounter{}, Embedded: fakeMember{own, id},
			TTL: longTTL,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := e.Close(); err != nil {
				t.Error(err)
			}
		})
		engines[id] = e
	}
	return own, engines
}

// awaitLeader waits until all nodes know that the given node leads.
func awaitLeader(t *testing.T, engines map[string]*etcdlog.Engine, id string) {
	t.Helper()
	for name, e := range engines {
		awaitState(t, e, func(s raftstore.State) bool { return s.LeaderID == id && s.Leader == (name == id) })
	}
}

func appendTo(t *testing.T, e *etcdlog.Engine) error {
	t.Helper()
	state, _ := e.State()
	_, _, err := e.Append(t.Context(), raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term}))
	return err
}

// The node whose member leads etcd becomes the leader at once, even if the old leader has not given up.
func TestEmbedded(t *testing.T) {
	own, engines := startEmbedded(t, "a", "b", "c")
	awaitLeader(t, engines, "a")
	if err := appendTo(t, engines["a"]); err != nil {
		t.Error(err)
	}
	own.elect("b")
	awaitLeader(t, engines, "b")
	if err := appendTo(t, engines["b"]); err != nil {
		t.Error(err)
	}
	if err := appendTo(t, engines["a"]); !errors.Is(err, raftstore.ErrNotLeader) {
		t.Errorf("the deposed leader appends an entry: the error is %v", err)
	}
	if err := engines["b"].Transfer(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	awaitLeader(t, engines, "a")
	if err := engines["a"].Transfer(t.Context(), "c"); !errors.Is(err, raftstore.ErrNoVoter) {
		t.Errorf("transfer to a node without a vote: %v", err)
	}
	close(own.failed)
	<-engines["a"].Failed()
	if err := engines["a"].Err(); !errors.Is(err, errBroken) {
		t.Errorf("etcd has failed, and the engine with %v", err)
	}
}

// The members are those of etcd, and only the leader can change them.
func TestEmbeddedMembers(t *testing.T) {
	own, engines := startEmbedded(t, "a", "b")
	awaitLeader(t, engines, "a")
	d := raftstore.Member{ID: "d", Address: "d:1"}
	if err := engines["b"].SetMember(t.Context(), d); !errors.Is(err, raftstore.ErrNotLeader) {
		t.Errorf("a follower changes a member: the error is %v", err)
	}
	if err := engines["a"].SetMember(t.Context(), d); err != nil {
		t.Error(err)
	}
	if got := engines["b"].Members(); !slices.Equal(got, own.members) || len(got) != 3 {
		t.Errorf("the members are %v", got)
	}
	if err := engines["a"].RemoveMember(t.Context(), "d"); err != nil || len(engines["a"].Members()) != 2 {
		t.Errorf("the members are %v, %v", engines["a"].Members(), err)
	}
}

// A partitioned etcd leader steps down without learning of a successor. Its node must not wait for its lease.
func TestLeaderResignsWithItsMember(t *testing.T) {
	own, engines := startEmbedded(t, "a", "b")
	awaitLeader(t, engines, "a")
	before, _ := engines["a"].State()
	own.elect("")
	awaitState(t, engines["a"], func(s raftstore.State) bool { return !s.Leader || s.Term > before.Term })
}
