package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/node"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/test/cluster-sim/oracle"
	"coordd.dev/test/cluster-sim/trial"
)

// The nodes compute their limits from these budgets with the production formulas.
const (
	shippedMemory = 460 << 20 // as in deploy/kubernetes
	largerMemory  = 640 << 20
	largestLimit  = 160 << 20 // that of largerMemory
	usualDisk     = 10 << 30
	smallDisk     = 200 << 20 // holds 12 MiB of state
	tinyDisk      = 100 << 20 // holds none
)

// crowdedScale divides the limits and their reserves under the condition "crowded", so that they take little time to fill.
const crowdedScale = 32

// measureTime is how long a node takes to notice that its disk has shrunk.
const measureTime = 3 * time.Second

// A volume is the file system of a server's data directory. Any goroutine may use it.
type volume struct {
	shrunk atomic.Pointer[shrinkage] // the latest one, or nil
	full   atomic.Pointer[fullDisk]  // nil unless the disk is full
}

// A fullDisk has no free space.
type fullDisk struct {
	room     atomic.Int64 // bytes that can still be written
	exited   atomic.Bool
	foreseen bool // the stores report the lack of space before a write fails
}

// A shrinkage is a period in which other files take most of a disk.
type shrinkage struct {
	budget int64
	until  time.Time
}

func (v *volume) budget() int64 {
	if v.isFull() {
		return 0
	}
	if s := v.shrunk.Load(); s != nil && time.Now().Before(s.until) {
		return s.budget
	}
	return usualDisk
}

func (v *volume) isFull() bool { return v.full.Load() != nil }

// isCrashLoop records the exit of a node, and reports whether it has exited before since its disk became full. Only
// the first exit gives the other nodes more time to recover.
func (v *volume) isCrashLoop() bool {
	d := v.full.Load()
	return d != nil && d.exited.Swap(true)
}

// allocate returns ENOSPC unless the disk has room for n more bytes.
func (v *volume) allocate(n int) error {
	if d := v.full.Load(); d != nil && n > 0 && d.room.Add(-int64(n)) < 0 {
		return syscall.ENOSPC
	}
	return nil
}

// limitCapacity gives a node its budgets, and lets the oracle observe it. One host in four has more memory.
func (w *world) limitCapacity(s *server, cfg *node.Config, ports *node.Ports) {
	host := s.host
	r := rand.New(rand.NewPCG(w.seed, uint64(slices.Index(w.hosts, host))))
	cfg.Memory = node.MemoryBudget{Bytes: oneOf[int64](r, shippedMemory, shippedMemory, shippedMemory, largerMemory), Source: "the simulation"}
	ports.DiskBudget = func() int64 {
		budget := s.volume.budget()
		if budget < usualDisk {
			w.sawSmallDisk.Store(true)
		}
		return budget
	}
	ports.ScaleLimit = func(l capacity.Limit) capacity.Limit {
		l.Bytes, l.Reserve = l.Bytes/w.plan.scale, l.Reserve/w.plan.scale
		w.oracle.Measured(host, l)
		return l
	}
	ports.Client, ports.Redis = w.oracle.Listener(host, ports.Client), w.oracle.Listener(host, ports.Redis)
}

// observeVoters tells the oracle which voters can report their limits. Any fault other than one of capacity may keep
// any of them from doing so.
func (w *world) observeVoters(disturbed bool) {
	disturbed = disturbed || !w.isSettled() || w.operator.restore.Load() != nil ||
		slices.ContainsFunc(w.active, func(f *activeFault) bool { return !f.step.ofCapacity })
	var voters, reachable []string
	for _, s := range w.servers {
		if voters = append(voters, s.host); !disturbed && w.canTalk(s, s) {
			reachable = append(reachable, s.host)
		}
	}
	w.oracle.Observe(voters, reachable)
	if len(voters) > 0 {
		w.crowd.hosts.Store(&voters)
	}
}

// capacityFaults returns the faults that use up space. The crowds need limits that they can fill quickly.
func capacityFaults(e trial.Engine, crowded bool) (all []fault) {
	if e == trial.Raft { // etcd uses real files, and is limited by its quota instead
		all = append(all, fault{"full disk", 1, false, (*world).fillDisk}, fault{"small disks", 1, false, (*world).shrinkDisks})
	}
	for _, c := range crowds() {
		if crowded {
			all = append(all, fault{c.name, c.weight, false, func(w *world, _ *step, _ *server) effect { return w.startCrowd(c) }})
		}
	}
	return all
}

// fillDisk lets other files take the free space of a disk. A node that foresees it has the rest of its log segment left.
func (w *world) fillDisk(s *step, at *server) effect {
	if at.volume.isFull() {
		return effect{}
	}
	d, text := &fullDisk{foreseen: s.rand.IntN(2) == 0}, " fills up suddenly"
	if d.room.Store(oneOf[int64](s.rand, 0, 100, 10<<10)); d.foreseen {
		text = " fills up"
		d.room.Store(oneOf[int64](s.rand, 10<<10, 4<<20))
	}
	at.volume.full.Store(d)
	s.check = s.check || s.rand.IntN(2) == 0
	return effect{"the disk of " + at.host + text, func() { at.volume.full.Store(nil) }}
}

// shrinkDisks leaves any number of nodes little disk space. It lasts long enough for the leader to learn of it, so it
// does not count against the plan's number of simultaneous faults.
func (w *world) shrinkDisks(s *step, _ *server) effect {
	servers := slices.Clone(w.servers)
	s.rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	servers = servers[:1+s.rand.IntN(len(servers))]
	budget, d := oneOf[int64](s.rand, smallDisk, smallDisk, tinyDisk), logUniform(s.rand, 3*time.Second, 2*oracle.ReportTime)
	shrink(servers, budget, d)
	return effect{text: fmt.Sprintf("the disks of %s shrink to %d MiB for %s", hostsOf(servers), budget>>20, short(d))}
}

func shrink(servers []*server, budget int64, d time.Duration) {
	for _, s := range servers {
		s.volume.shrunk.Store(&shrinkage{budget, time.Now().Add(d)})
	}
}

// awaitSpace waits for the crowds to leave and for the leader to learn that a majority's disks are large again. A
// minority's may stay small, and one of those nodes may stop. That must not keep a large value from being stored.
func (w *world) awaitSpace() {
	defer shrink(w.servers, usualDisk, 0)
	if !w.plan.crowded {
		return
	}
	if w.plan.engine == trial.Raft {
		minority := w.shuffled(w.servers)[:(len(w.servers)-1)/2]
		shrink(w.servers, usualDisk, 0)
		shrink(minority, tinyDisk, time.Hour)
		w.pass(w.allow(oracle.ReportTime)+measureTime, 0)
		if len(minority) > 0 && minority[0] != w.leader() && w.choices.IntN(2) == 0 {
			w.notef(minority[0].host, "is killed while its disk is small")
			w.killNode(minority[0], true, w.choices)
			defer w.superviseNodes()
			defer keepDown(minority[0])()
			w.pass(measureTime, 0)
		}
	}
	w.awaitOperator()
	w.removeLeftovers()
	w.insistWithClient("progress", func(ctx context.Context, c *client.Client) error {
		large := client.NewMap[string, []byte](c, crowdPrefix+"large", client.WithCodec(client.Raw()))
		return cmp.Or(large.StoreContext(ctx, "key", make([]byte, busyBytes)), large.DeleteContext(ctx, "key"))
	})
}

// capacityDrills returns the drills for the condition "crowded".
func capacityDrills(e trial.Engine) []drill {
	all := []drill{{"full cluster", false, (*world).drillFullCluster}, {"no memory", false, (*world).drillNoMemory}}
	if e == trial.Raft {
		all = append(all, drill{"small disks", false, (*world).drillSmallDisks})
	}
	return all
}

// undisturbed runs crowds while no faults occur. They must finish, and the service must keep its roles.
func (w *world) undisturbed(check string, run func(context.Context)) {
	before := w.service.Counts().Starts
	w.crowd.strict.Store(true)
	defer w.crowd.strict.Store(false)
	w.runCrowd(run)
	if !w.await(w.allow(5*settleLimit), func() bool { return w.operator.pending.Load() == 0 }) {
		w.failf(check, "The crowd has not finished within %s.", short(w.allow(5*settleLimit)))
	}
	if n := w.service.Counts().Starts - before; n > 0 {
		w.failf("holds survive a full cluster", "%d roles have changed hands.", n)
	}
}

// drillFullCluster lets each of the other crowds arrive, either during a backlog or before it.
func (w *world) drillFullCluster() {
	others := func(ctx context.Context) {
		w.readCached(ctx, nil)
		w.openWatches(ctx, func(ctx context.Context) { w.openSessions(ctx, nil) })
	}
	during := w.choices.IntN(2) == 0
	w.undisturbed(drains, func(ctx context.Context) {
		if during {
			w.runPipeline(ctx, others)
		} else {
			others(ctx)
			w.runPipeline(ctx, nil)
		}
	})
}

// drillSmallDisks checks that small disks on a minority only cause a warning, and that those on a majority limit the state.
func (w *world) drillSmallDisks() {
	servers := w.shuffled(w.servers)
	defer w.pass(w.allow(oracle.ReportTime), 0)
	defer shrink(servers, usualDisk, 0)
	if minority := servers[:(len(servers)-1)/2]; len(minority) > 0 && w.choices.IntN(3) != 0 {
		shrink(minority, oneOf[int64](w.choices, smallDisk, tinyDisk), time.Hour)
		w.pass(w.allow(oracle.ReportTime)+measureTime, 0)
		w.undisturbed(drains, func(ctx context.Context) {
			w.runPipeline(ctx, func(ctx context.Context) { w.expectWarning(ctx, minority) })
		})
		return
	}
	shrink(servers[:len(servers)/2+1], smallDisk, time.Hour)
	w.pass(w.allow(oracle.ReportTime)+measureTime, 0)
	w.undisturbed(drains, func(ctx context.Context) { w.runPipeline(ctx, nil) })
}

// expectWarning checks that the usage report names one of the servers.
func (w *world) expectWarning(ctx context.Context, servers []*server) {
	conn := w.connectCrowd(crowdHost, servers[0].host)
	defer conn.Close()
	usage, err := coordv1.NewUsageServiceClient(conn).GetUsage(ctx, &coordv1.GetUsageRequest{Stale: true})
	warnings := strings.Join(usage.GetWarnings(), "\n")
	if !slices.ContainsFunc(servers, func(s *server) bool { return strings.Contains(warnings, "node "+s.host) }) {
		w.failf("a small disk causes a warning", "The warnings do not name %s: %q, %v", hostsOf(servers), warnings, err)
	}
}

// drillNoMemory restarts a replica while the cluster rejects sessions and locks.
func (w *world) drillNoMemory() {
	full, done := make(chan struct{}), make(chan struct{})
	defer w.awaitOperator()
	defer close(done)
	w.runCrowd(func(ctx context.Context) {
		w.openSessions(ctx, func(context.Context) {
			close(full)
			<-done
		})
	})
	w.eventually(oracle.LimitExceeded, func() error {
		select {
		case <-full:
			return nil
		default:
			return errors.New("sessions are still being opened")
		}
	})
	w.notef("", "%s", w.crashReplica(0))
	w.pass(w.plan.serviceTTL, 0)
}

// removeLeftovers deletes the backlog that a restore has brought back.
func (w *world) removeLeftovers() {
	w.insist("a cleanup frees the space", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		return cmp.Or(
			deleteObjects(ctx, conn, coordv1.Kind_KIND_CHAN, crowdPrefix, func() {}),
			deleteObjects(ctx, conn, coordv1.Kind_KIND_CHAN, "backlog/", func() {})) // see deleteBacklog
	})
}
