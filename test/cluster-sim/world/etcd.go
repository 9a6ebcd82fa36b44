//go:build !noetcd

package world

import (
	"bytes"
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/etcd/server/v3/config"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"         //nolint:depguard // etcd logs through zap
	"go.uber.org/zap/zapcore" //nolint:depguard // etcd logs through zap

	"coordd.dev/internal/node"
	"coordd.dev/internal/node/etcd"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/test/cluster-sim/etcdhook"
	"coordd.dev/test/cluster-sim/seeded"
	"coordd.dev/test/cluster-sim/trial"
)

// An etcdCluster connects etcd's members to the world, whether they run in the nodes or on their own hosts.
type etcdCluster struct {
	w          *world
	membership etcdMembership
	processes  sync.Map // *process by *seeded.Process, for those that run a member
	cas        sync.Map // []byte by *process: the peer CAs with which its member last started
	nodes      sync.Map // *nodeProcess by *process
}

func (w *world) newEtcdEngine() (engine, error) {
	c := &etcdCluster{w: w}
	if !etcdhook.Install(etcdhook.Hooks{Configure: c.configureMember, Dial: c.dial, Sync: c.sync, Reconfigured: c.reconfigured}) {
		return nil, errNoEtcd
	}
	wal.SegmentSizeBytes = 256 << 10
	// No DNS query may leave the simulation.
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }}
	if w.plan.engine == trial.ExternalEtcd {
		return newExternalEtcd(c), nil
	}
	return &embeddedEtcd{replicated: replicated{w}, cluster: c}, nil
}

// caller returns the process of the calling goroutine.
func (c *etcdCluster) caller() *process {
	p, _ := c.processes.Load(seeded.Current())
	return p.(*process)
}

func (c *etcdCluster) announce(e event, p *process) {
	if n, ok := c.nodes.Load(p); ok {
		c.w.announce(e, n.(*nodeProcess))
	}
}

func (c *etcdCluster) configureMember(cfg *config.ServerConfig) {
	if n := c.w.plan.snapshotEntries; n > 0 {
		cfg.SnapshotCount, cfg.SnapshotCatchUpEntries = 4*n, 2*n
	}
	if c.w.plan.spaceDrill != "" {
		cfg.QuotaBackendBytes, cfg.SnapshotCount, cfg.SnapshotCatchUpEntries = sharedQuota, 200, 100 // a short log saves memory
	}
	if file := cfg.PeerTLSInfo.TrustedCAFile; file != "" {
		cas, err := os.ReadFile(file)
		c.w.must(err)
		c.cas.Store(c.caller(), cas)
	}
	cfg.Logger = cfg.Logger.WithOptions(zap.WrapCore(func(zapcore.Core) zapcore.Core { return etcdLog{zapcore.InfoLevel, c, c.caller()} }))
}

// dial ignores the condition slow-connect. etcd abandons a connection attempt after its election timeout plus one second, so
// its members could not form a cluster.
func (c *etcdCluster) dial(ctx context.Context, address string) (net.Conn, error) {
	return c.w.connect(ctx, c.caller(), address)
}

func (c *etcdCluster) sync() {
	c.announce(eventWrite, c.caller())
	time.Sleep(c.w.slow().sync + c.w.draw(c.w.plan.disk))
}

func (c *etcdCluster) reconfigured(s *etcdserver.EtcdServer, index uint64) {
	self, members := membersOf(s)
	if p := c.caller(); p.alive() {
		n, embedded := c.nodes.Load(p)
		if embedded && n.(*nodeProcess).ledger != c.w.ledger {
			return // a member of another cluster
		}
		c.membership.update(c.w.ledger, self, index, members)
		if embedded {
			n.(*nodeProcess).server.newMember.Store(false)
		}
		c.announce(eventMembers, p)
	}
}

// openLog opens a node's engine, and reports what it applies to the ledger.
func (c *etcdCluster) openLog(p *nodeProcess, cfg etcdlog.Config) (engine *etcdlog.Engine, err error) {
	w, d, opened := c.w, p.ledger.diskOf(cfg.Self.ID, p.host), make(chan struct{})
	defer close(opened)
	cfg.Machine = watchedMachine{
		node: p,
		applied: func(index uint64, e raftstore.Entry, state uint64) {
			p.ledger.appliedFromEtcd(d, index, e, state)
			<-opened
			if s, _ := engine.State(); s.Leader && s.Term == e.Term && p.alive() {
				if p.ledger.leading(d, position{index, e.Term}) {
					w.announce(eventElected, p)
				}
				w.announce(eventWrite, p)
			}
		},
		restored: func(from, to, state uint64) {
			if p.ledger.restored(d, from, to, state); from > 0 {
				w.reach(snapshotInstalled)
			}
			w.announce(eventInstall, p)
		},
	}.wrap(cfg.Machine)
	cfg.TrailingEntries, cfg.SnapshotBytes = w.plan.trailingEntries, w.plan.logBytes
	cfg.Disk, cfg.Logger = fixedDisk(w.freeSpace()), w.loggerOf(&p.process)
	if engine, err = etcdlog.Open(cfg); err == nil {
		p.disk.Store(d)
		p.engine.Store(&openEngine{engine})
	}
	return engine, err
}

type fixedDisk int64

// Free implements etcdlog.Config.Disk.
func (d fixedDisk) Free() int64 { return int64(d) }

// embeddedEtcd is the engine with an etcd member in each node.
type embeddedEtcd struct {
	replicated
	cluster  *etcdCluster
	restores int32    // how many restores preceded the current cluster
	configs  sync.Map // etcdlog.Config by *nodeProcess
}

func (e *embeddedEtcd) configure(p *nodeProcess, cfg *node.Config, ports *node.Ports) {
	if n := e.w.operator.restores.Load(); n != e.restores {
		e.restores = n
		e.cluster.membership.reset()
	}
	e.cluster.processes.Store(&p.goroutines, &p.process)
	e.cluster.nodes.Store(&p.process, p)
	dir := filepath.Join(cfg.DataDir, "etcd")
	hasData, _ := etcd.HasData(dir) // the node reports the error
	p.server.newMember.Store(!hasData || p.server.joining() && etcd.Unstarted(dir))
	cfg.Engine, cfg.Etcd.Prefix = node.EngineEtcd, "/coordd/"
	cfg.ElectionTimeout = 10 * e.w.plan.roundTrip // as docs/etcd.md advises
	ports.OpenEtcdLog = func(cfg etcdlog.Config) (*etcdlog.Engine, error) {
		e.configs.Store(p, cfg)
		return e.cluster.openLog(p, cfg)
	}
}

func (e *embeddedEtcd) configurations() [][]raft.Server {
	if !e.w.isFormed() {
		return nil
	}
	return e.cluster.membership.configurations()
}

// quorum does not count a founding member that has missed the cluster's formation, because etcd may not let it join
// until the others have a leader.
func (e *embeddedEtcd) quorum() func([]*server) bool {
	suffices := e.replicated.quorum()
	if !e.w.isFormed() {
		return suffices
	}
	return func(group []*server) bool { return suffices(slices.DeleteFunc(slices.Clone(group), (*server).joining)) }
}

func (e *embeddedEtcd) trusts(cas []byte) bool {
	for p, loaded := range e.cluster.cas.Range {
		if p.(*process).alive() && !bytes.Equal(loaded.([]byte), cas) {
			return false
		}
	}
	return true
}

// removedMemberPanic is how a member responds to a status request just after its removal.
const removedMemberPanic = "failed to find local ID in cluster members"

// An etcdLog adds a member's log to the trace, and derives events from it. To save CPU time, it omits all fields but errors.
type etcdLog struct {
	zapcore.LevelEnabler
	cluster *etcdCluster
	process *process
}

// With implements zapcore.Core.
func (l etcdLog) With([]zapcore.Field) zapcore.Core { return l }

// Sync implements zapcore.Core.
func (etcdLog) Sync() error { return nil }

// Check implements zapcore.Core.
func (l etcdLog) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if l.Enabled(e.Level) && l.process.alive() {
		return checked.AddCore(e, l)
	}
	return checked
}

// Write implements zapcore.Core.
func (l etcdLog) Write(e zapcore.Entry, fields []zapcore.Field) error {
	c, text := l.cluster, "etcd: "+e.Message
	for _, f := range fields {
		if err, ok := f.Interface.(error); ok {
			text += ": " + err.Error()
		}
	}
	c.w.add(line{Line: trial.Line{Who: l.process.host, Text: text, Log: !strings.Contains(text, "became leader")}})
	switch {
	case e.Message == removedMemberPanic && c.w.plan.engine == trial.ExternalEtcd: // the member is about to exit anyway
	case e.Level >= zapcore.PanicLevel:
		c.w.failf("etcd keeps running", "%s: %s", l.process.host, text)
	case strings.Contains(text, "cast MsgVote"), strings.Contains(text, "became candidate"):
		c.announce(eventVote, l.process)
	case e.Message == "applying snapshot":
		c.w.reach(etcdSnapshotInstalled)
		c.announce(eventInstall, l.process)
	case e.Message == "triggering snapshot":
		c.announce(eventSnapshot, l.process)
	case e.Message == "compact tree index":
		c.announce(eventDelete, l.process)
	}
	return nil
}
