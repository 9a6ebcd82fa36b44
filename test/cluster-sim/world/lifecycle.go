package world

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/node/peer"
	"coordd.dev/test/cluster-sim/trial"
)

// strayTime is how long a client keeps trying a node that has returned without being a member.
const strayTime = 12 * time.Second

// awaitFormation starts a new cluster and acquires the first lock. In most runs, a member fails just after formation.
// The others must then offer all features without it.
func (w *world) awaitFormation() {
	if w.choices.IntN(4) != 0 {
		victim := w.awaitFounder()
		w.notef(victim.host, "fails just after formation")
		w.killNode(victim, true, w.choices)
		boot := keepDown(victim)
		if !w.isFormed() || w.workingMajority() != nil {
			w.reach(founderFailed)
			w.checkFeatures()
		}
		boot()
	}
	w.checkFeatures()
	w.acquireLock(w.servers[0])
}

// awaitFounder returns a member at the first moment at which the cluster can do without it. The first node decides the
// configuration, and is needed until the others have received it.
func (w *world) awaitFounder() *server {
	early := w.plan.engine != trial.ExternalEtcd && w.choices.IntN(3) != 0
	for end := time.Now().Add(w.allow(settleLimit)); !w.isFormed() && !w.hasFailed(); w.pass(2*time.Millisecond, 0) {
		if early && readIdentity(w.servers[0].dir).Phase == peer.PhaseDecided {
			return oneOf(w.choices, w.servers[1:]...)
		}
		if time.Now().After(end) {
			w.failf("progress", "The cluster has not formed.")
		}
	}
	return oneOf(w.choices, w.servers...)
}

// checkFeatures checks that a new cluster reaches the state machine version that its members support.
func (w *world) checkFeatures() {
	w.insist("a new cluster has all features", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		return checkVersion(ctx, conn, w.plan.firstVersion())
	})
}

// growFromOneNode starts a node without --join, adds two more, and then replaces the first node, which has lost
// its disk and its settings.
func (w *world) growFromOneNode() {
	first := w.newServer(w.hosts[0], nil, 0)
	w.checkFeatures()
	w.checkpoint("%s is the only node", first.host)
	w.prepareToGrow(first)
	w.addNode(w.hosts[1])
	w.addNode(w.hosts[2])
	first.join = nil
	w.replaceDisk(first)
}

// prepareToGrow restarts the only node with a --join that lists its own address.
func (w *world) prepareToGrow(s *server) {
	if w.plan.engine != trial.ExternalEtcd {
		s.join = []string{s.host + peerPort}
		w.restartNode(s)
		w.checkpoint("%s has restarted with --join", s.host)
	}
}

// addNode follows docs/operations.md. With an external etcd, the node adds itself.
func (w *world) addNode(host string) {
	s := w.newServer(host, w.peerAddresses(), 0)
	if w.plan.engine != trial.ExternalEtcd {
		w.exclude(s)
		w.checkpoint("%s is waiting to be added", host)
		w.include(s)
	}
	w.checkpoint("%s has been added", host)
}

// exclude makes a server an outsider. If it is a member, the next membership change removes it.
func (w *world) exclude(s *server) {
	w.servers = slices.DeleteFunc(w.servers, func(other *server) bool { return other == s })
	w.outsiders = append(w.outsiders, s)
}

// include starts to add an outsider to the cluster.
func (w *world) include(s *server) {
	w.outsiders = slices.DeleteFunc(w.outsiders, func(other *server) bool { return other == s })
	w.servers, w.operator.changing = append(w.servers, s), true
}

// rejoin restarts a node from another cluster with an empty directory and --join.
func (w *world) rejoin(s *server) {
	w.killNode(s, true, w.choices)
	w.moveData(s, false)
	s.join, s.expect, s.ledger, s.secondCluster = w.peerAddresses(), 0, w.ledger, false
}

// replaceDisk lets a member return with an empty disk and its original flags, and then replaces it at its address.
func (w *world) replaceDisk(s *server) {
	w.notef(s.host, "loses its disk")
	oldID := readIdentity(s.dir).ID
	w.killNode(s, w.choices.IntN(2) == 0, w.choices)
	w.moveData(s, false)
	boot := keepDown(s)
	w.pass(logUniform(w.choices, 100*time.Millisecond, time.Minute), 0)
	boot()
	if w.plan.engine != trial.ExternalEtcd {
		if w.exclude(s); len(s.join) == 0 {
			s.ledger, s.secondCluster = newLedger(w.record), true
		}
		w.watchStray(s)
		w.checkpoint("%s has an empty disk and its original flags", s.host)
		if s.secondCluster {
			w.rejoin(s)
		}
		w.replaceInPlace(s, oldID)
	}
	w.checkpoint("%s has been replaced", s.host)
}

// replaceInPlace makes the calls of coordctl member replace, or of member rm and member add.
func (w *world) replaceInPlace(s *server, oldID string) {
	add := func(id, address string) {
		w.insist("procedures finish", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := coordv1.NewClusterServiceClient(conn).AddMember(ctx, &coordv1.AddMemberRequest{NodeId: id, PeerAddress: address})
			return err
		})
	}
	if w.choices.IntN(3) == 0 {
		w.operator.changing = true
		w.checkpoint("the old member at %s has been removed", s.host)
	} else {
		add(oldID, s.host+peerPort+"#replaced")
		w.checkpoint("the old member at %s has given up its address", s.host)
		add("", s.host+peerPort)
	}
	w.include(s)
}

// watchStray checks that a client that knows only a stray node never gets a held lock, even if that node restarts, and
// that a client that knows all addresses still finds the cluster.
func (w *world) watchStray(s *server) {
	watch := func(d time.Duration) {
		for began := time.Now(); time.Since(began) < d && !w.hasFailed(); {
			w.pass(pollInterval+time.Since(began)/8, 0)
			w.contend(s)
		}
	}
	watch(strayTime)
	w.restartNode(s)
	watch(strayTime / 2)
	w.checkProgress()
	w.setCalm(true)
}

// replaceNode replaces a failed node at another address and lets its machine boot again. It then replaces a disk.
func (w *world) replaceNode() {
	w.newCluster()
	w.awaitFormation()
	w.awaitMembers()
	old := oneOf(w.choices, w.servers...)
	w.notef(old.host, "fails")
	w.killNode(old, true, w.choices)
	boot := keepDown(old)
	w.addNode(w.hosts[w.plan.nodes])
	if w.plan.engine == trial.ExternalEtcd {
		boot() // its registration has expired, and it registers again
	} else {
		w.exclude(old)
		w.operator.changing = true
		w.checkpoint("%s has been removed", old.host)
		boot()
		w.watchStray(old)
		w.checkKnowsRemoval(old)
	}
	w.checkpoint("%s has booted again", old.host)
	for _, s := range w.outsiders {
		w.killNode(s, true, w.choices)
	}
	w.outsiders = nil
	w.replaceDisk(oneOf(w.choices, w.servers...))
}

func (w *world) checkKnowsRemoval(s *server) {
	w.retry("a removed node says so", func() error {
		return w.callAs(w.witness.admin, s, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			status, err := coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
			if status.GetReady() || len(status.GetMembers()) > 0 {
				return fmt.Errorf("%s still reports the members %v", s.host, status.GetMembers())
			}
			return err
		})
	})
}

// recoverQuorum follows docs/recovery.md at the old addresses. One of the lost nodes comes back at a random step.
// The backup is taken from the survivor's memory, because Raft's simulated disks have no files.
func (w *world) recoverQuorum() {
	w.newCluster()
	w.awaitFormation()
	w.checkpoint("the old cluster is healthy")
	if w.hasFailed() {
		return
	}
	old := w.shuffled(w.servers)
	survivor, lost, returning := old[0], old[1], old[2]
	var file bytes.Buffer
	state, _ := survivor.process.engine.Load().State()
	_, err := survivor.process.replica.Load().WriteBackup(&file, "simulated", state.Term)
	w.must(err)
	w.abandonCluster(w.choices)
	w.witness.held = nil // the operator stops the clients

	var first *server
	steps := []func(){
		func() {
			first = w.newServer(survivor.host, nil, 0)
			w.operator.restore.Store(&restore{file: file.Bytes()})
			w.awaitOperator()
			w.checkpoint("%s has restored the backup", first.host)
		},
		func() { w.prepareToGrow(first) },
		func() { w.addNode(lost.host) },
	}
	for _, step := range slices.Insert(steps, w.choices.IntN(len(steps)+1), func() { w.exclude(returning) }) {
		step()
	}
	w.watchStray(returning)
	w.checkpoint("%s is running with the old cluster's data", returning.host)
	w.rejoin(returning)
	w.include(returning)
	w.checkpoint("%s has been added", returning.host)
	first.awaitRestore = w.choices.IntN(2) == 0           // the operator may have dropped the flag
	first.join = oneOf(w.choices, nil, w.peerAddresses()) // the host may lose its settings too
	w.replaceDisk(first)
}
