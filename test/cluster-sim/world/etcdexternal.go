//go:build !noetcd

package world

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"

	"coordd.dev/internal/node"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/raftstore/etcdlog"
)

const etcdCAFile = "etcd-ca.pem"

// externalEtcd is the engine with three etcd members on their own hosts. Only the driver changes its fields.
type externalEtcd struct {
	*etcdCluster
	members []*etcdMember
	tls     *tls.Config   // of the client ports; nil unless the run is secure
	known   []raft.Server // the nodes that coordd's latest leader has reported

	replacing *etcdMember   // nil unless a replacement is in progress
	oldID     raft.ServerID // of that member, until its data are deleted
	nextTry   time.Time
}

func newExternalEtcd(c *etcdCluster) *externalEtcd {
	w, e := c.w, &externalEtcd{etcdCluster: c}
	w.etcdHosts = []string{"e1", "e2", "e3"}
	for _, host := range w.etcdHosts {
		e.members = append(e.members, &etcdMember{host: host, dir: w.newDir("")})
	}
	if w.plan.secure {
		ca := w.newCA()
		w.deploy(etcdCAFile, ca.Cert)
		pair, err := ca.Issue(certs.Subject{Name: "etcd", Hosts: w.etcdHosts, NotBefore: w.began, NotAfter: w.began.AddDate(1, 0, 0)})
		w.must(err)
		cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
		w.must(err)
		e.tls = &tls.Config{Certificates: []tls.Certificate{cert}}
	}
	return e
}

func (e *externalEtcd) configure(p *nodeProcess, cfg *node.Config, ports *node.Ports) {
	cfg.Engine, cfg.Join, cfg.BootstrapExpect = node.EngineEtcd, nil, 0
	cfg.Etcd = node.EtcdConfig{Prefix: fmt.Sprintf("/coordd-%d/", e.w.operator.restores.Load()), Compact: e.w.seed%3 != 0 && e.w.plan.spaceDrill == ""}
	for _, m := range e.members {
		cfg.Etcd.Endpoints = append(cfg.Etcd.Endpoints, m.host+etcdClientPort)
	}
	if e.tls != nil {
		cfg.Etcd.TrustedCAFile = e.w.path(etcdCAFile)
	}
	ports.OpenEtcdLog = func(cfg etcdlog.Config) (*etcdlog.Engine, error) { return e.openLog(p, cfg) }
}

// configurations returns the nodes that have registered in etcd.
func (e *externalEtcd) configurations() [][]raft.Server {
	if !e.w.isFormed() {
		return nil
	}
	if leader := e.w.leader(); leader != nil {
		e.known = nil
		for _, m := range leader.process.engine.Load().Members() {
			e.known = append(e.known, raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Address)})
		}
	}
	return [][]raft.Server{e.known}
}

// quorum requires a majority of the running nodes. Each must reach etcd, and one must be eligible to lead.
func (e *externalEtcd) quorum() func([]*server) bool {
	running := slices.DeleteFunc(slices.Clone(e.w.servers), func(s *server) bool { return s.process == nil })
	stranded := slices.DeleteFunc(slices.Clone(running), e.reachesLog)
	return func(group []*server) bool {
		return 2*len(group) > len(running) && slices.ContainsFunc(group, func(s *server) bool { return !s.unwanted }) &&
			!slices.ContainsFunc(group, func(s *server) bool { return slices.Contains(stranded, s) })
	}
}

// reachesLog reports whether a server reaches a majority of etcd's voters that also reach each other.
func (e *externalEtcd) reachesLog(s *server) bool {
	canTalk := func(a, b *etcdMember) bool {
		return a.process != nil && a.process.pauses == 0 && e.w.linked(a.host, b.host) && e.w.linked(a.host, s.host)
	}
	configs := e.membership.configurations()
	return largestClique(e.members, canTalk, func(group []*etcdMember) bool {
		if configs[0] == nil { // etcd is starting for the first time
			return len(group) == len(e.members)
		}
		return isMajorityOfAll(configs, func(voter raft.Server) bool {
			return slices.ContainsFunc(group, func(m *etcdMember) bool { return m.in(configs[0]).ID == voter.ID })
		})
	}) != nil
}

func (e *externalEtcd) supervise() (settled bool) {
	if e.replacing != nil && !time.Now().Before(e.nextTry) {
		e.nextTry = time.Now().Add(operatorInterval)
		e.continueReplacement()
	}
	settled = e.replacing == nil
	for _, m := range e.members {
		if m.process != nil && m.process.exited.Load() {
			e.kill(m, true)
			m.restartAt = time.Now().Add(time.Second)
		}
		if m.process == nil && m.down == 0 && !time.Now().Before(m.restartAt) &&
			(m != e.replacing || m.in(e.membership.configurations()[0]).ID != "") {
			e.start(m)
		}
		settled = settled && m.server() != nil
	}
	return settled
}

func (*externalEtcd) trusts([]byte) bool { return true }

func (e *externalEtcd) stop() {
	for _, m := range e.members {
		e.kill(m, true)
	}
}

// continueReplacement takes the next step of etcd's procedure for replacing a member: remove it, delete its data, add
// it as a learner, and promote it.
func (e *externalEtcd) continueReplacement() {
	m, configs := e.replacing, e.membership.configurations()
	current := m.in(configs[0])
	id, _ := types.IDFromString(string(current.ID)) // unused unless m is a member
	change := func(text string, do func(context.Context, *etcdserver.EtcdServer) ([]*membership.Member, error)) {
		e.administer(e.leader(), text+" "+m.host, func(ctx context.Context, s *etcdserver.EtcdServer) error {
			_, err := do(ctx, s)
			return err
		})
	}
	switch {
	case len(configs) > 1:
	case e.oldID != "" && current.ID == e.oldID && m == e.leader():
		e.moveLeader(oneOf(e.w.choices, e.members...))
	case e.oldID != "" && current.ID == e.oldID:
		change("remove", func(ctx context.Context, s *etcdserver.EtcdServer) ([]*membership.Member, error) {
			return s.RemoveMember(ctx, uint64(id))
		})
	case e.oldID != "":
		e.kill(m, true)
		m.dir, m.joins, e.oldID = e.w.newDir(""), true, ""
	case current.ID == "":
		change("add", func(ctx context.Context, s *etcdserver.EtcdServer) ([]*membership.Member, error) {
			return s.AddMember(ctx, *membership.NewMemberAsLearner("", m.urls(etcdPeerPort), "", new(time.Now())))
		})
	case current.Suffrage != raft.Voter:
		change("promote", func(ctx context.Context, s *etcdserver.EtcdServer) ([]*membership.Member, error) {
			return s.PromoteMember(ctx, uint64(id))
		})
	default:
		e.replacing = nil
	}
}

// leader returns the running member that leads the highest term, or nil.
func (e *externalEtcd) leader() (leader *etcdMember) {
	for _, m := range e.members {
		if s := m.server(); s != nil && s.Leader() == s.MemberID() && (leader == nil || s.Term() > leader.server().Term()) {
			leader = m
		}
	}
	return leader
}

// administer starts a request of etcd's administrator at a member, which may be nil.
func (e *externalEtcd) administer(m *etcdMember, text string, do func(context.Context, *etcdserver.EtcdServer) error) effect {
	if m == nil || m.server() == nil {
		return effect{}
	}
	s := m.server()
	return e.w.inProcess(&m.process.process, text, func(ctx context.Context) error { return do(ctx, s) })
}

func (e *externalEtcd) moveLeader(to *etcdMember) effect {
	target := to.server()
	if target == nil || to == e.leader() {
		return effect{}
	}
	return e.administer(e.leader(), "transfer etcd's leadership to "+to.host, func(ctx context.Context, s *etcdserver.EtcdServer) error {
		return s.MoveLeader(ctx, uint64(s.MemberID()), uint64(target.MemberID()))
	})
}
