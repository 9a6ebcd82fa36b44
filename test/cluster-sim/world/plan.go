package world

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"coordd.dev/test/cluster-sim/contract"
	"coordd.dev/test/cluster-sim/seeded"
	"coordd.dev/test/cluster-sim/trial"
	"coordd.dev/test/jepsen-lite/load"
)

// A plan is what a seed has chosen. Each seed has its own mix of settings and leaves out some kinds of faults
// altogether, so that a path that is rare on average is common in some runs (Groce et al., "Swarm Testing", 2012).
type plan struct {
	conditions
	engine trial.Engine

	nodes      int
	spareHosts int    // for nodes that are added or moved
	delegation []bool // for each client
	workloads  []load.Workload
	pace       time.Duration // see load.Worker
	crowd      bool          // the same

	service    bool // package shop runs, and the operator performs routine operations
	serviceTTL time.Duration
	drills     []drill
	spaceDrill string // trafficDrill, backlogDrill or empty

	capacityShare float64 // of the steps, which use capacityFaults instead

	procedure *procedure // if not nil, it replaces the workloads and takes some of the steps

	network, disk latency
	snapshotTime  latency // to create, close or open a snapshot

	snapshotEntries, trailingEntries uint64
	snapshotInterval                 time.Duration
	logBytes                         int64 // scales the sizes in hraft.Config; 0 for the defaults
	redisQueue                       bool

	stalls    seeded.Stalls
	yields    uint32 // see seeded.Seed
	maxFaults int    // that last at the same time; a further one ends the oldest
	keepProbe bool   // the client that checks progress stays connected between the checks
	unformed  bool   // the steps begin before the cluster has formed

	steps []step
}

// A step causes a fault.
type step struct {
	number     int
	fault      *fault
	ofService  bool          // the fault needs the service
	ofCapacity bool          // the fault is one of capacityFaults
	after      time.Duration // since the last step
	trigger    event         // if it happens earlier, the step is taken then, and at the node of the event
	leader     bool          // the step prefers the leader to other nodes
	lasts      time.Duration
	alone      bool          // the next step waits until the fault has ended
	check      bool          // progress is checked after the step
	checkAfter time.Duration // delays that check
	rand       *rand.Rand    // for all other choices
}

// A latency is a distribution of times with a long tail.
type latency struct {
	usual, longest time.Duration
	oneIn          int // of this many times one is from the tail; 0 for none
}

func (l latency) draw(r *rand.Rand, calm bool) time.Duration {
	if !calm && l.oneIn > 0 && r.IntN(l.oneIn) == 0 {
		return logUniform(r, l.usual, l.longest)
	}
	return l.usual/2 + time.Duration(r.Int64N(int64(l.usual)))
}

func (l latency) String() string {
	if l.oneIn == 0 {
		return short(l.usual)
	}
	return fmt.Sprintf("%s, and 1 in %d up to %s", short(l.usual), l.oneIn, short(l.longest))
}

// newPlan returns the plan of a case. Leaving out a step or a workload changes none of the others.
func newPlan(c trial.Case) (*plan, error) {
	const ms = time.Millisecond
	r := rand.New(rand.NewPCG(c.Seed, 0))
	p := &plan{
		engine: c.Engine,
		nodes:  oneOf(r, 1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5), pace: logUniform(r, 25*ms, 800*ms), keepProbe: r.IntN(4) == 0,
		network:         latency{logUniform(r, ms/20, 3*ms), oneOf(r, 20*ms, 300*ms), oneOf(r, 0, 0, 1000, 100)},
		disk:            latency{logUniform(r, ms/10, 10*ms), oneOf(r, 100*ms, 900*ms), oneOf(r, 0, 100, 20, 5)},
		snapshotTime:    latency{logUniform(r, ms, 200*ms), 1500 * ms, oneOf(r, 0, 10, 3)},
		snapshotEntries: oneOf[uint64](r, 0, 8, 50), trailingEntries: oneOf[uint64](r, 0, 1, 2, 4, 30),
		snapshotInterval: logUniform(r, 200*ms, 10*time.Second), redisQueue: r.IntN(2) == 0,
		yields: oneOf[uint32](r, 0, 0, 200, 20), maxFaults: oneOf(r, 1, 1, 2, 2, 3, 5), unformed: r.IntN(4) == 0,
	}
	if r.IntN(3) != 0 {
		p.stalls = seeded.Stalls{Interval: logUniform(r, 200*ms, 2*time.Second), OneIn: oneOf[uint32](r, 1, 2, 4), Longest: logUniform(r, 10*ms, 100*ms)}
	}
	for range oneOf(r, 1, 2, 2, 2, 3) {
		p.delegation = append(p.delegation, r.IntN(2) == 0)
	}
	if c.Engine == trial.ExternalEtcd && (c.Only == trafficDrill || c.Only == backlogDrill) {
		p.spaceDrill, p.snapshotEntries, p.trailingEntries, p.scale = c.Only, 0, 0, 1
		return p, nil
	}
	if c.Only == fullScaleDrill {
		p.nodes, p.snapshotEntries, p.trailingEntries, p.snapshotInterval, p.unformed = 3, 0, 0, 0, false
		p.crowded, p.scale, p.service, p.serviceTTL, p.drills = true, 1, true, 10*time.Second, capacityDrills(c.Engine)[:1]
		return p, nil
	}
	if p.procedure = chooseProcedure(c); p.procedure != nil {
		return p, p.prepareProcedure(c, r)
	}
	p.crowd = c.Seed%8 == 1
	p.logBytes = [...]int64{0, 0, 0, 0, 0, 2 << 10, 32 << 10}[c.Seed%7]
	if p.workloads = drawWorkloads(r); c.Only != "" {
		p.workloads = slices.DeleteFunc(workloads(), func(l load.Workload) bool { return l.Name != c.Only })
	}
	m := newMix(r, faults(c.Engine))
	if err := p.chooseEnvironment(c, &m); err != nil {
		return nil, err
	}
	p.workloads = slices.DeleteFunc(p.workloads, func(l load.Workload) bool { return slices.Contains(c.Without, l.Name) })
	if slices.ContainsFunc(m.faults, func(f *fault) bool { return f.name == "add member" || f.name == "move member" }) {
		p.spareHosts = oneOf(r, 1, 1, 2)
	}
	if p.crowded {
		p.capacityShare = 0.03
	} else if c.Seed%3 == 2 && p.engine == trial.Raft {
		p.capacityShare = 0.02
	}
	for _, number := range c.Steps {
		if s := p.withCapacityFault(c.Seed, m.step(c.Seed, number)); p.service || !s.ofService {
			p.steps = append(p.steps, s)
		}
	}
	return p, nil
}

// withCapacityFault replaces the fault of some steps. It has its own source of randomness, so the other steps are the same
// with and without the condition "crowded".
func (p *plan) withCapacityFault(seed uint64, s step) step {
	if r := rand.New(rand.NewPCG(^seed, uint64(s.number))); r.Float64() < p.capacityShare {
		s.fault, s.ofCapacity, s.ofService = oneOf(r, someFaults(r, capacityFaults(p.engine, p.crowded), 1)...), true, false
	}
	return s
}

// These workloads of a case stand for the drills in etcdspace.go, which have no steps.
const trafficDrill, backlogDrill = "etcd-traffic", "etcd-backlog"

// fullScaleDrill stands for drillFullCluster with undivided limits. It has no steps either.
const fullScaleDrill = "full-scale"

// serviceName stands for package shop among the workloads of a case.
const serviceName = "shop"

// chooseEnvironment chooses the conditions and whether the service runs. It adds the service's faults to m.
func (p *plan) chooseEnvironment(c trial.Case, m *mix) (err error) {
	r := rand.New(rand.NewPCG(c.Seed, math.MaxUint64))
	chosen := r.IntN(5) == 0 && c.Only == "" || c.Only == serviceName
	if len(p.workloads) == 0 && !chosen {
		return fmt.Errorf("no workload is called %q; use %s, a procedure, or one that go run ./test/jepsen-lite -list names", c.Only, serviceName)
	}
	secureOneIn, crowdedOneIn := 30, 20 // TLS handshakes and crowds are expensive
	if chosen {
		secureOneIn, crowdedOneIn = 2, 6
	} else if slices.ContainsFunc(p.workloads, func(l load.Workload) bool { return l.Name == contract.TenantWorkload }) {
		secureOneIn = 1
	}
	if p.conditions, err = newConditions(r, c.Seed, c.With, secureOneIn, crowdedOneIn); p.engine != trial.Raft {
		p.sync /= 2 // only Raft adapts its timeouts; etcd's are too short for syncs of about 400 ms
	}
	if err != nil || !chosen {
		return err
	}
	p.service, p.serviceTTL = !slices.Contains(c.Without, serviceName), 10*time.Second
	if r.IntN(3) != 0 && p.slowness == (slowness{}) {
		p.serviceTTL = 3 * time.Second
	}
	if p.engine == trial.EmbeddedEtcd {
		p.serviceTTL += 2 * p.connect.Round(time.Second) // a CA rotation changes the leader repeatedly, so clients reconnect
	}
	if p.jwt {
		p.serviceTTL += 2 * p.connect.Round(time.Second) // after a key rotation, renewals fail until the node has reached the issuer
	}
	if r.IntN(3) != 0 {
		p.workloads = nil // see backUpOrRestore
	}
	p.drills = slices.DeleteFunc(drills(), func(d drill) bool { return d.secure && !p.secure || !d.secure && r.IntN(3) != 0 })
	if p.crowded {
		p.drills = append(p.drills, oneOf(r, capacityDrills(p.engine)...))
	}
	r.Shuffle(len(p.drills), func(i, j int) { p.drills[i], p.drills[j] = p.drills[j], p.drills[i] })
	m.serviceFaults, m.serviceShare = someFaults(r, serviceFaults(), 0.5), oneOf(r, 0.3, 0.7, 0.95)
	return nil
}

// A mix is the distribution of the steps of a seed.
type mix struct {
	faults   []*fault // each as often as its weight says
	triggers []event  // each as often as its weight says; most are 0
	gap      time.Duration
	long     float64 // share of faults that last from seconds to minutes
	checked  float64 // share of steps after which progress is checked

	serviceFaults []*fault
	serviceShare  float64 // share of steps that use them
}

func newMix(r *rand.Rand, faults []fault) mix {
	m := mix{
		gap:      logUniform(r, 20*time.Millisecond, 300*time.Millisecond),
		long:     oneOf(r, 0, 0, 0, 0.01),
		checked:  oneOf(r, 0.02, 0.05, 0.05, 0.2),
		triggers: make([]event, 4),
	}
	m.faults = someFaults(r, faults, oneOf(r, 0.1, 0.25, 0.5))
	for e := eventWrite; e <= eventLast; e++ {
		m.triggers = append(m.triggers, slices.Repeat([]event{e}, oneOf(r, 0, 0, 1, 3))...)
	}
	return m
}

// someFaults chooses a share of the faults, and repeats each according to its weight.
func someFaults(r *rand.Rand, all []fault, share float64) (chosen []*fault) {
	for len(chosen) == 0 {
		for _, f := range all {
			if r.Float64() < share {
				chosen = append(chosen, slices.Repeat([]*fault{&f}, f.weight*oneOf(r, 1, 1, 4))...)
			}
		}
	}
	return chosen
}

func (m *mix) step(seed uint64, number int) step {
	r := rand.New(rand.NewPCG(seed, 1+uint64(number)))
	s := step{
		number: number, fault: oneOf(r, m.faults...), trigger: oneOf(r, m.triggers...), leader: r.IntN(2) == 0,
		after: time.Duration(r.ExpFloat64() * float64(m.gap)), lasts: logUniform(r, time.Millisecond, 2*time.Second),
		check: r.Float64() < m.checked, rand: r,
	}
	if r.IntN(2) == 0 {
		s.lasts = logUniform(r, 200*time.Millisecond, 4*time.Second) // long enough for an election
	}
	if r.Float64() < m.long {
		s.lasts = logUniform(r, 4*time.Second, 30*time.Second)
		if r.IntN(20) == 0 {
			s.lasts = logUniform(r, time.Minute, 4*time.Minute)
		}
		s.alone, s.check = true, true
	}
	if s.ofService = r.Float64() < m.serviceShare; s.ofService {
		s.fault = oneOf(r, m.serviceFaults...)
	}
	return s
}

func (p *plan) String() string {
	return fmt.Sprintf("%d nodes; %d clients, delegation %v; pace %s; network %v; disk %v; snapshots take %v, "+
		"and come after %d entries and %s, with %d trailing; log bytes %d; at most %d faults; yields %d; stalls %+v; conditions %v; added to syncs %s, connects %s, round trips %s",
		p.nodes, len(p.delegation), p.delegation,
		short(p.pace), p.network, p.disk, p.snapshotTime, p.snapshotEntries, short(p.snapshotInterval), p.trailingEntries, p.logBytes, p.maxFaults, p.yields, p.stalls,
		p.names, short(p.sync), short(p.connect), short(p.roundTrip))
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// logUniform returns a time between two limits, so that each order of magnitude is equally likely.
func logUniform(r *rand.Rand, least, most time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), r.Float64()))
}

// short returns a time with three digits.
func short(d time.Duration) string {
	unit := time.Duration(1)
	for d/unit >= 1000 {
		unit *= 10
	}
	return d.Round(unit).String()
}
