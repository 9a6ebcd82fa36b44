package world

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/test/cluster-sim/trial"
)

// faultsPerCheckpoint is the number of steps that a half-finished procedure is exposed to before it is checked.
const faultsPerCheckpoint = 6

// A procedure is a sequence of instructions from the manual that changes a cluster node by node. It creates its own
// cluster, and calls checkpoint after each instruction. The fleet (fleet.go) and the job drills (jobs.go) have their own
// checks instead.
type procedure struct {
	name       string
	conditions []string // the seed chooses one
	run        func(*world)
}

func procedures(e trial.Engine) []procedure {
	either := []string{"none", "none", "secure"}
	all := []procedure{
		{"enable-tls", []string{"none"}, (*world).enableTLS},
		{"enable-rights", []string{"secure"}, (*world).enableRights},
		{"replace-ca", []string{"secure"}, (*world).replaceCA},
		{"replace", either, (*world).replaceNode},
		{"upgrade", []string{"old-version"}, (*world).upgradeNodes},
		{"grow", either, (*world).growFromOneNode},
		{"jobs", []string{"none"}, (*world).serveJobs},
		{fleetName, []string{"secure"}, (*world).serveFleet},
	}
	if e == trial.ExternalEtcd {
		return all // the nodes have no quorum to lose
	}
	return append(all, procedure{"recover", either, (*world).recoverQuorum})
}

// chooseProcedure returns the procedure of a case, or nil.
func chooseProcedure(c trial.Case) *procedure {
	all := procedures(c.Engine)
	if c.Only == trial.AnyProcedure {
		return &all[c.Seed%uint64(len(all))]
	}
	if i := slices.IndexFunc(all, func(p procedure) bool { return p.name == c.Only }); i >= 0 {
		return &all[i]
	}
	return restartsProcedure(c.Only)
}

// prepareProcedure completes the plan. The nodes get the default settings, and the faults leave the membership alone.
func (p *plan) prepareProcedure(c trial.Case, r *rand.Rand) (err error) {
	p.nodes, p.spareHosts, p.delegation, p.keepProbe = 3, 1, nil, false
	p.snapshotEntries, p.trailingEntries, p.snapshotInterval, p.redisQueue = 0, 0, 0, false
	allowed := []string{"isolate", "one way", "random links", "reset", "kill", "power failure", "restart", "pause", "snapshot"}
	m := newMix(r, slices.DeleteFunc(faults(c.Engine), func(f fault) bool { return !slices.Contains(allowed, f.name) }))
	m.long, m.checked = 0, 0
	for _, number := range c.Steps {
		if !p.hasFleet() {
			p.steps = append(p.steps, m.step(c.Seed, number))
		} else if number < fleetSteps {
			p.steps = append(p.steps, fleetStep(c.Seed, number))
		}
	}
	if p.hasFleet() {
		p.spareHosts = 0
	}
	p.conditions, err = newConditions(r, c.Seed, append([]string{oneOf(r, p.procedure.conditions...)}, c.With...), 1, 1)
	return err
}

func (w *world) runProcedure() {
	p := w.plan.procedure
	w.notef("", "procedure: %s", p.name)
	w.reach(situation("procedure: " + p.name))
	w.setCalm(true)
	w.createCallers()
	p.run(w)
}

// checkpoint interrupts a procedure in the state that the text describes. It injects some faults, and then lets each
// node lead in turn while it checks locks and access through every node.
func (w *world) checkpoint(format string, args ...any) {
	w.notef("", "checkpoint: "+format, args...)
	w.awaitMembers()
	w.injectFaults()
	group := w.shuffled(w.workingMajority())
	for _, leader := range group {
		w.makeLeader(leader)
		w.acquireLock(leader)
		for _, s := range w.allServers() {
			if s.process != nil && !w.hasFailed() {
				w.contend(s)
				w.checkAccess(s, slices.Contains(group, s))
			}
		}
	}
}

// injectFaults takes the steps of the next checkpoint, and lets the cluster recover.
func (w *world) injectFaults() {
	w.setCalm(false)
	for i := range w.plan.steps {
		if s := &w.plan.steps[i]; s.number/faultsPerCheckpoint == w.witness.checkpoints {
			w.take(s)
		}
	}
	w.witness.checkpoints++
	w.endFaults(func(*activeFault) bool { return true })
	w.setCalm(true)
	w.awaitMembers()
}

// awaitMembers waits until the servers are the members, and a majority and all nodes that should run have started.
func (w *world) awaitMembers() {
	starting := func(s *server) bool { return s.down == 0 && (!w.canTalk(s, s) || s.joining()) }
	w.eventually("procedures finish", func() error {
		if w.operator.changing { // changeMembers would also wait for a failed etcd member to learn of the change
			add, remove, waits := w.nextChange(w.configurations())
			w.operator.changing = add != nil || remove != nil || waits
		}
		if w.operator.changing || !w.isFormed() || slices.ContainsFunc(w.servers, starting) || w.workingMajority() == nil {
			return fmt.Errorf("the servers are %s, and the members %v", hostsOf(w.servers), w.configurations())
		}
		return nil
	})
}

// retry is like eventually, for an operation that is too expensive to poll.
func (w *world) retry(check string, operation func() error) {
	w.eventually(check, func() error {
		if w.hasFailed() {
			return nil
		}
		err := operation()
		if err != nil {
			w.pass(operatorInterval, 0)
		}
		return err
	})
}

func (w *world) makeLeader(s *server) {
	w.retry("each node can lead", func() error {
		leader := w.leader()
		if leader == nil {
			leader = s
		}
		return w.callAs(w.witness.admin, leader, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := coordv1.NewClusterServiceClient(conn).TransferLeader(ctx, &coordv1.TransferLeaderRequest{NodeId: readIdentity(s.dir).ID})
			if err == nil && !w.await(time.Second, func() bool { return w.leader() == s }) {
				return fmt.Errorf("%s does not lead", s.host)
			}
			return err
		})
	})
}

// shuffled returns servers in the order in which the operator visits them.
func (w *world) shuffled(servers []*server) []*server {
	servers = slices.Clone(servers)
	w.choices.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	return servers
}

// restartNode shuts a node down gracefully, and starts it with the server's current flags.
func (w *world) restartNode(s *server) {
	if e := w.restart(nil, s); e.undo != nil {
		w.eventually("procedures finish", func() error {
			if s.process != nil {
				return fmt.Errorf("%s has not shut down", s.host)
			}
			return nil
		})
		e.undo()
	}
	w.superviseNodes()
}
