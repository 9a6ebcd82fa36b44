package world

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/raftstore"
	"coordd.dev/test/cluster-sim/oracle"
	"coordd.dev/test/cluster-sim/trial"
)

// The promises of docs/reliability.md about time.
const (
	// recoveryLimit is how long calls may fail, and a member may lag, while a majority can talk.
	recoveryLimit         = 5 * time.Second
	externalRecoveryLimit = 10 * time.Second // with an external etcd

	// joinLimit is how much longer an embedded etcd member may take at its first start. etcd contacts the other
	// members one after another, and waits for each one that is unreachable.
	joinLimit = 30 * time.Second

	// streamTimeout is how much longer an embedded etcd member may lag if it has missed a change of the leader's address.
	// It cannot answer until the leader replaces its dead streams, which etcd does after this long.
	streamTimeout = 5 * time.Second

	// handshakeLimit is how much longer a client of a large fleet may take if a power loss has interrupted its handshakes
	// with all working nodes. It cannot tell such a node from a busy one.
	handshakeLimit = 20 * time.Second

	// expiryLimit is how long a lock may stay held after its lease.
	expiryLimit = 250 * time.Millisecond
)

// A probe is a Go client whose own host has no faults.
type probe struct {
	client     *client.Client // nil until it has connected
	handshakes handshakes
	locks      int
}

// canTalk reports whether the nodes of two servers run and reach each other.
func (w *world) canTalk(a, b *server) bool {
	runs := func(s *server) bool {
		p := s.process
		return p != nil && p.pauses == 0 && !p.stopping && !p.badData && !s.volume.isFull() && w.broken[link{s.host, w.operator.host}] == 0
	}
	return runs(a) && runs(b) && w.linked(a.host, b.host) && a.security.peerTLS == b.security.peerTLS
}

func (w *world) linked(a, b string) bool {
	return w.broken[link{a, b}] == 0 && w.broken[link{b, a}] == 0
}

// members returns the servers by their node ids, as far as the committed configuration has their addresses.
func (w *world) members(committed []raft.Server) map[raft.ServerID]*server {
	servers := map[raft.ServerID]*server{}
	for _, s := range w.servers {
		id := raft.ServerID(readIdentity(s.dir).ID)
		if slices.ContainsFunc(committed, func(m raft.Server) bool { return m.ID == id && string(m.Address) == s.host+peerPort }) {
			servers[id] = s
		}
	}
	return servers
}

// workingMajority returns the largest group of servers that all reach each other and must make progress, or nil.
func (w *world) workingMajority() []*server {
	return largestClique(w.servers, w.canTalk, w.engine.quorum())
}

// largestClique returns the largest sufficient group whose members all can talk to themselves and each other, or nil.
func largestClique[T any](all []T, canTalk func(a, b T) bool, suffices func([]T) bool) (best []T) {
	for set := 1; set < 1<<len(all); set++ {
		var group []T
		for i, s := range all {
			if set>>i&1 == 1 && canTalk(s, s) && !slices.ContainsFunc(group, func(other T) bool { return !canTalk(s, other) }) {
				group = append(group, s)
			}
		}
		if len(group) > len(best) && suffices(group) {
			best = group
		}
	}
	return best
}

// recoveryTime returns the recovery limit for the engine and conditions of the run.
func (w *world) recoveryTime() time.Duration {
	if w.plan.engine == trial.ExternalEtcd {
		return w.allow(externalRecoveryLimit)
	}
	return w.allow(recoveryLimit)
}

// checkProgress checks that calls succeed if a majority can talk, and that the members that reach the leader
// catch up. The faults last meanwhile, except those that only slow things down. It reports whether there was such
// a majority.
func (w *world) checkProgress() bool {
	group := w.workingMajority()
	if group == nil || w.operator.restore.Load() != nil {
		return false
	}
	w.setCalm(true)
	defer w.setCalm(false)
	w.endFaults(func(f *activeFault) bool { return f.step.fault.slows })
	w.frozen = true
	defer func() { w.frozen = false }()
	w.notef("", "%s can talk, so calls must succeed", hostsOf(group))
	if len(group) < len(w.servers) {
		w.reach(progressOfMajority)
	}

	var succeeded atomic.Bool
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour) // overrides the default timeout of Dial
	ended := make(chan error)
	go func() {
		err := w.lockAndUnlock(ctx)
		succeeded.Store(err == nil)
		ended <- err
	}()
	began := time.Now()
	if w.plan.largeFleet {
		w.await(handshakeLimit, func() bool { return !w.probe.handshakes.areOrphaned(group) })
	}
	ok := w.awaitRecovery(succeeded.Load) || w.probeRejectedSince(began)
	cancel()
	if err := <-ended; !ok {
		w.failf("progress", "%s have been able to talk for %v, but calls fail: %v", hostsOf(group), w.recoveryTime(), err)
	}
	if c := w.probe.client; c != nil && !w.plan.keepProbe {
		w.probe.client = nil
		w.running.Go(func() { _ = c.Close() })
	}
	index := w.appliedByAny()
	w.await(joinLimit, func() bool { return !slices.ContainsFunc(w.lagging(index), (*server).joining) })
	if w.plan.engine == trial.EmbeddedEtcd {
		w.await(streamTimeout, func() bool { return !slices.ContainsFunc(w.lagging(index), w.hasOldLeaderAddress) })
	}
	if !w.awaitRecovery(func() bool { return len(w.lagging(index)) == 0 }) {
		w.failf("catching up", "%s has reached the leader for %v, but has not applied entry %d.", hostsOf(w.lagging(index)), w.recoveryTime(), index)
	}
	return true
}

// probeRejectedSince reports whether a session or a lock of the probe may have been rejected for capacity. That is a
// response too, and the oracle has checked it.
func (w *world) probeRejectedSince(t time.Time) bool {
	return slices.ContainsFunc(w.oracle.Rejections(), func(r oracle.Rejection) bool {
		return r.At.After(t) && (r.Call == "Attach" || strings.HasPrefix(r.Object, "probe/"))
	})
}

// awaitRecovery waits for at most recoveryLimit until done returns true. The time begins again when a node ends
// for an earlier fault, and the wait is over if a change of members has taken the majority away.
func (w *world) awaitRecovery(done func() bool) bool {
	for {
		ends, configs := w.nodeEnds, w.configurations()
		if w.await(w.remainingStall()+w.recoveryTime(), done) || w.workingMajority() == nil {
			return true
		}
		// With an external etcd, the members change whenever a lease expires, which is no excuse.
		if w.nodeEnds == ends && (len(configs) == 0 || w.plan.engine == trial.ExternalEtcd || slices.Equal(configs[0], w.configurations()[0])) {
			return false
		}
	}
}

// lockAndUnlock tries until it has taken and released a lock, or ctx ends.
func (w *world) lockAndUnlock(ctx context.Context) (err error) {
	p := &w.probe
	if p.client == nil {
		from := &w.operator.process
		if p.client, err = w.dialCluster(ctx, from, w.loggerOf(from), client.WithDialer(p.handshakes.track(w.clientDialer(from)))); err != nil {
			return err
		}
	}
	for ; ; time.Sleep(10 * time.Millisecond) {
		p.locks++
		h, err := p.client.Mutex(fmt.Sprint("probe/", p.locks)).LockContext(ctx)
		if err == nil {
			err = h.Unlock(ctx)
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
}

func (w *world) appliedByAny() (index uint64) {
	for _, s := range w.servers {
		index = max(index, s.applied())
	}
	return index
}

// joining reports whether the server's embedded etcd member has yet to complete its first start.
func (s *server) joining() bool { return s.newMember.Load() }

// hasOldLeaderAddress reports whether a running server knows the leader by a previous address.
func (w *world) hasOldLeaderAddress(s *server) bool {
	leader, engine := w.leader(), s.process.engine.Load()
	if leader == nil || engine == nil {
		return false
	}
	id := readIdentity(leader.dir).ID
	return slices.ContainsFunc(engine.Members(), func(m raftstore.Member) bool { return m.ID == id && hostOf(m.Address) != leader.host })
}

func (s *server) applied() uint64 {
	if s.process == nil || s.process.replica.Load() == nil {
		return 0
	}
	return s.process.replica.Load().Index()
}

// lagging returns the members that reach the leader and have not applied an entry.
func (w *world) lagging(index uint64) (servers []*server) {
	if !w.isFormed() || !slices.ContainsFunc(w.servers, func(s *server) bool { return w.canTalk(s, s) && s.applied() < index }) {
		return nil
	}
	_, id, _ := w.state()
	members := w.members(w.configurations()[0])
	leader := members[raft.ServerID(id)]
	for _, s := range w.servers {
		// With an external etcd, a node that fails to reconnect drops out of the members.
		isMember := members[raft.ServerID(readIdentity(s.dir).ID)] == s || w.plan.engine == trial.ExternalEtcd
		if isMember && leader != nil && w.canTalk(s, leader) && w.engine.reachesLog(s) && s.applied() < index {
			servers = append(servers, s)
		}
	}
	return servers
}

// checkExpiry lets a lease run out in a cluster without faults. Its lock must be free neither early nor late.
func (w *world) checkExpiry() {
	const ttl, name = 500 * time.Millisecond, "probe/expiry"
	var done atomic.Bool
	_, _, terms := w.state()
	w.checkProgress() // the probe might still be reconnecting after a late leadership transfer
	w.setCalm(true)
	w.call(func(ctx context.Context, conn grpc.ClientConnInterface) {
		defer done.Store(true)
		asked := time.Now()
		session, err := coordv1.NewSessionServiceClient(conn).OpenSession(ctx, &coordv1.OpenSessionRequest{Ttl: durationpb.New(ttl)})
		opened := time.Now()
		if err == nil {
			_, err = coordv1.NewLockServiceClient(conn).Lock(ctx, &coordv1.LockRequest{Lease: session.GetLease(), RequestId: "1", Names: []string{name}})
		}
		if err != nil {
			return // a single call can still fail for an earlier fault, such as on a dead connection to the leader
		}
		w.reach(expiryTimed)
		_, err = w.probe.client.Mutex(name).LockContext(ctx)
		_, _, termsNow := w.state()
		switch {
		case err == nil && time.Since(asked) < ttl:
			w.failf("leases end on time", "A lease of %v has ended after %v.", ttl, time.Since(asked))
		case termsNow == terms && (err != nil || time.Since(opened) > ttl+expiryLimit):
			w.failf("leases end on time", "A lease of %v has kept its lock for %v: %v", ttl, time.Since(opened), err)
		}
	})
	w.await(w.allow(2*callTimeout), done.Load)
}

func hostsOf(servers []*server) string {
	var hosts []string
	for _, s := range servers {
		hosts = append(hosts, s.host)
	}
	return strings.Join(hosts, ", ")
}
