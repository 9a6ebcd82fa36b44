//go:build !noetcd

package world

import (
	"cmp"
	"hash/crc32"
	"net/url"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
	"go.etcd.io/etcd/server/v3/etcdserver"

	"coordd.dev/raftstore"
)

// appliedFromEtcd is like applied, for a log in etcd. The ledger does not see etcd's storage, so the first node to
// apply an index defines its entry. An index that this node has skipped gets an empty entry, which no node may apply.
func (l *ledger) appliedFromEtcd(d *disk, index uint64, content raftstore.Entry, state uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.note(index, content.Term)
	var checksum uint32
	for _, command := range content.Commands {
		checksum = crc32.Update(checksum, crc32.IEEETable, command)
	}
	if n := uint64(len(l.committed)); index > n {
		if n > 0 && content.Term < l.committed[n-1].term {
			l.failf(electionSafety, "%s applies entry %d of term %d after one of term %d.", d.host, index, content.Term, l.committed[n-1].term)
		}
		l.committed = append(l.committed, slices.Repeat([]*entry{{}}, int(index-n-1))...)
		l.committed = append(l.committed, &entry{position: position{index, content.Term}, checksum: checksum})
	}
	e := l.committed[index-1]
	if e.term != content.Term || e.checksum != checksum {
		l.failf(stateMachineSafety, "%s applies an entry %d of term %d, but another node applied a different one, of term %d.", d.host, index, content.Term, e.term)
		return
	}
	l.checkState(d, e, content, state)
}

// leading is called after a node has applied an entry that it appended. It reports whether this is its first in the term.
func (l *ledger) leading(d *disk, at position) (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if leader := l.leaders[at.term]; leader != nil {
		if leader != d {
			l.failf(electionSafety, "%s and %s both lead term %d.", leader.host, d.host, at.term)
		}
		return false
	}
	l.leaders[at.term], l.term = d, max(l.term, at.term)
	l.notef(d.host, "leads term %d from entry %d on", at.term, at.index)
	return true
}

// An etcdMembership tracks etcd's configuration. An etcd member acts on a membership change only after applying it, so
// an older configuration matters until all voters have applied the latest one.
type etcdMembership struct {
	mu      sync.Mutex
	latest  etcdConfiguration
	applied map[raft.ServerID]etcdConfiguration
}

type etcdConfiguration struct {
	index   uint64
	members []raft.Server
}

// membersOf returns the members that s knows. An embedded member is identified by the node id in its URL.
func membersOf(s *etcdserver.EtcdServer) (self raft.ServerID, members []raft.Server) {
	for _, m := range s.Cluster().Members() {
		u, _ := url.Parse(m.PeerURLs[0]) // etcd has validated it
		member := raft.Server{ID: raft.ServerID(cmp.Or(u.User.Username(), m.ID.String())), Address: raft.ServerAddress(u.Host)}
		if m.IsLearner {
			member.Suffrage = raft.Nonvoter
		}
		if m.ID == s.MemberID() {
			self = member.ID
		}
		members = append(members, member)
	}
	return self, members
}

func (m *etcdMembership) update(l *ledger, self raft.ServerID, index uint64, members []raft.Server) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.applied == nil {
		m.applied = map[raft.ServerID]etcdConfiguration{}
	}
	m.applied[self] = etcdConfiguration{index, members}
	if index > m.latest.index {
		if !slices.Equal(m.latest.members, members) {
			l.noteMembers(m.latest.members, members)
		}
		m.latest = m.applied[self]
	}
}

func (m *etcdMembership) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latest, m.applied = etcdConfiguration{}, nil
}

// configurations returns the latest configuration, followed by the older ones that its voters still use.
func (m *etcdMembership) configurations() [][]raft.Server {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := [][]raft.Server{m.latest.members}
	for _, member := range m.latest.members {
		if c, ok := m.applied[member.ID]; ok && member.Suffrage == raft.Voter && !slices.Equal(c.members, all[0]) {
			all = append(all, c.members)
		}
	}
	return all
}
