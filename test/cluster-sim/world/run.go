package world

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"coordd.dev/raftstore/hraft/hrafttest"
	"coordd.dev/test/cluster-sim/oracle"
	"coordd.dev/test/cluster-sim/seeded"
	"coordd.dev/test/cluster-sim/trial"
	"coordd.dev/test/jepsen-lite/history"
)

// changeLimit is how long changes of members may take once all faults have ended.
const changeLimit = time.Minute

// Run runs a case, with its files in dir, and calls report with the result. After a violation it calls report at
// once, and then tries to stop the processes. If report does not end the program, Run may hang or panic then.
//
// Run changes the randomness of the whole program, so t must not be parallel. With the overlay of package seeded,
// a program can call it only once.
func Run(t *testing.T, c trial.Case, dir string, report func(trial.Result)) {
	t.Helper()
	logging.Disable() // go-redis would print each failed connection
	p, err := newPlan(c)
	if err != nil {
		t.Fatal(err)
	}
	if c.Only == fullScaleDrill {
		defer debug.SetGCPercent(debug.SetGCPercent(50)) // the search's setting would take 9 GB
	}
	schedule := rand.New(rand.NewPCG(c.Seed, ^c.Schedule))
	cryptotest.SetGlobalRandom(t, schedule.Uint64())
	seeded.Seed(schedule.Uint64(), p.yields)
	var w *world
	var result trial.Result
	synctest.Test(t, func(*testing.T) {
		w = newWorld(p, c.Seed, schedule, dir)
		wrapServices(t, w.oracle.Wrap)
		stopRegister, stopIssuer := w.serveRegister(), w.serveIssuer()
		if p.hasFleet() {
			w.chargeForWork(t)
		} else if p.largeFleet {
			seeded.ScalePace(1, 1000)
		}
		if p.procedure != nil {
			w.runProcedure()
		} else {
			w.run()
		}
		if result = w.result(); result.Violation != nil {
			report(result)
		}
		stopRegister()
		stopIssuer()
		w.checkDebug()
		w.stop()
		if result.Violation == nil && w.hasFailed() {
			result = w.result()
			report(result)
		}
	})
	if result.Violation == nil {
		w.failed = make(chan struct{}) // a channel of the bubble cannot be closed outside
		result.Operations = w.checkHistories()
		result.Violation, result.Reached, result.Trace = w.violation, w.reached, w.trace()
		report(result)
	}
}

func newWorld(p *plan, seed uint64, schedule *rand.Rand, dir string) *world {
	w := &world{
		ledger: newLedger(newRecord(p.engine)),
		plan:   p, seed: seed, dir: dir, network: hrafttest.NewNetwork(),
		exits: make(chan *nodeProcess, 100), events: make(chan announcement),
		timeRand: rand.New(rand.NewPCG(schedule.Uint64(), 0)), choices: rand.New(rand.NewPCG(schedule.Uint64(), 0)),
		delays: map[string]time.Duration{}, broken: map[link]int{},
	}
	w.oracle = oracle.New(w.allow(oracle.ReportTime), w.failf)
	w.operator.host, w.network.Latency = "operator", w.latency
	for i := range p.nodes + p.spareHosts {
		w.hosts = append(w.hosts, fmt.Sprint("n", i+1))
	}
	if p.secure || p.procedure != nil {
		w.createCredentials()
	}
	w.engine = raftEngine{replicated{w}}
	if p.engine != trial.Raft {
		var err error
		w.engine, err = w.newEtcdEngine()
		w.must(err)
	}
	// Many events have the same virtual time. The checkers need their order.
	var last atomic.Int64
	history.Now = func() int64 {
		for {
			before := last.Load()
			if now := max(before+1, int64(time.Since(w.began))); last.CompareAndSwap(before, now) {
				return now
			}
		}
	}
	return w
}

// run forms the cluster, takes the steps, and lets the cluster recover.
func (w *world) run() {
	w.setCalm(false)
	w.engine.supervise()
	w.formCluster()
	if len(w.plan.workloads) > 0 {
		for _, delegation := range w.plan.delegation {
			w.clients = append(w.clients, w.startClient(delegation, false))
		}
	}
	if w.plan.service {
		w.startService()
	}
	if !w.plan.unformed && w.checkProgress() && w.plan.service {
		w.setCalm(true)
		w.checkService(0)
		w.setCalm(false)
	}
	if w.plan.spaceDrill != "" {
		w.drillEtcdSpace()
	}
	for i := 0; i < len(w.plan.steps) && !w.hasFailed(); i++ {
		w.take(&w.plan.steps[i])
	}

	w.pass(time.Second, 0)
	w.endFaults(func(*activeFault) bool { return true })
	w.setCalm(true)
	if !w.await(w.allow(changeLimit), func() bool {
		return len(w.workingMajority()) == len(w.servers) && !w.operator.changing && w.engine.supervise()
	}) {
		w.failf("changes of members end", "%v after the last fault, the servers are %s, and the members %v.", w.allow(changeLimit), hostsOf(w.servers), w.configurations())
	}
	w.awaitSpace()
	if w.plan.service {
		w.awaitOperator()
	}
	w.plan.keepProbe = true
	w.checkProgress()
	w.setCalm(true)
	if w.plan.service {
		for _, p := range w.clients {
			p.terminate() // to save CPU time
		}
		w.runDrills()
		w.stopService()
		w.drillJWTs()
	}
	w.spedUp.Store(true)
	if !w.hasFailed() {
		w.stopClients()
		w.checkExpiry()
	}
}

// stop ends all processes. None of their goroutines may remain.
func (w *world) stop() {
	for _, p := range w.allClients {
		p.finish()
	}
	for _, p := range w.service.all {
		p.finish()
	}
	for _, p := range w.workers {
		p.finish()
	}
	w.service.replicas = nil
	for _, stop := range w.crowd.stop {
		stop()
	}
	w.endFaults(func(*activeFault) bool { return true })
	w.await(finalLimit, func() bool { return !slices.ContainsFunc(w.allClients, (*clientProcess).runs) })
	if w.probe.client != nil {
		_ = w.probe.client.Close()
	}
	for _, s := range w.allServers() {
		w.killNode(s, true, w.choices)
	}
	w.engine.stop()
	time.Sleep(5 * time.Minute)
	stacks := make([]byte, 1<<20)
	goroutines := strings.Split(string(stacks[:runtime.Stack(stacks, true)]), "\n\n")[1:] // without this one
	for _, g := range goroutines {
		if header, _, _ := strings.Cut(g, "\n"); strings.Contains(header, "synctest bubble") && !strings.Contains(g, "testing/synctest.") {
			w.failf("goroutines end", "A goroutine is left after all processes have ended: %s", g)
			return
		}
	}
	w.running.Wait()
}

func (w *world) result() trial.Result {
	r := trial.Result{Settings: w.plan.String(), Taken: w.taken, Virtual: time.Since(w.began)}
	for _, l := range w.plan.workloads {
		r.Workloads = append(r.Workloads, l.Name)
	}
	if w.plan.service {
		r.Workloads = append(r.Workloads, serviceName)
	}
	w.ledger.mu.Lock()
	r.Entries, r.Digest = len(w.committed), w.digest
	w.ledger.mu.Unlock()
	w.record.mu.Lock()
	r.Violation, r.Reached = w.violation, maps.Clone(w.reached)
	w.record.mu.Unlock()
	if r.Violation != nil {
		r.Trace = w.trace()
	}
	return r
}

var operationID = regexp.MustCompile(`c\d+\.\d+`)

// noteOperations cuts the trace after the last operation that a violation names, and adds the operations on the
// same objects.
func (w *world) noteOperations(violation string, ops []*history.Op) {
	named, objects, end := operationID.FindAllString(violation, -1), map[string]bool{}, int64(0)
	for _, o := range ops {
		if slices.Contains(named, string(o.ID)) {
			objects[o.Object], end = true, max(end, o.Call+int64(o.Took()))
		}
	}
	for _, o := range ops {
		if len(named) == 0 || objects[o.Object] {
			who, _, _ := strings.Cut(string(o.ID), ".")
			w.lines = append(w.lines, line{Line: trial.Line{
				At: time.Duration(o.Call), Who: who, Log: !slices.Contains(named, string(o.ID)),
				Text: fmt.Sprintf("%s of %s takes %s: %+v", o, o.Object, short(o.Took()), *o),
			}})
		}
	}
	slices.SortStableFunc(w.lines, func(a, b line) int { return cmp.Compare(a.At, b.At) })
	w.lines = slices.DeleteFunc(w.lines, func(l line) bool { return end > 0 && int64(l.At) > end })
}
