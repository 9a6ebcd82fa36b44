package world

import (
	"fmt"
	"time"

	"coordd.dev/test/cluster-sim/shop"
)

// share is the number of shards per replica.
const share = shop.Shards / replicaCount

// A drill disturbs a healthy service in a single way. Without other faults, it can check how much damage that does.
type drill struct {
	name   string
	secure bool // it needs a credentials file
	run    func(*world)
}

func drills() []drill {
	return []drill{
		{"rotation", true, (*world).drillRotation},
		{"waits quota", true, (*world).drillWaitsQuota},
		{"certificate expiry", true, (*world).drillCertificateExpiry},
		{"deployment", false, (*world).drillDeployment},
		{"large jobs", false, (*world).drillLargeJobs},
		{"crash loop", false, (*world).drillCrashLoop},
		{"outage", false, (*world).drillOutage},
		{"hung shard", false, (*world).drillHungShard},
	}
}

// runDrills checks that the service recovers from the faults, and then from each of the plan's drills.
func (w *world) runDrills() {
	w.insist("operations finish", w.finishUpgrade)
	for _, d := range w.plan.drills {
		if w.checkService(w.plan.serviceTTL); w.hasFailed() {
			return
		}
		w.notef("", "drill: %s", d.name)
		w.reach(situation("drill: " + d.name))
		d.run(w)
	}
	w.checkService(0)
}

// expectNoFailures checks that no job or task fails during a disturbance or the recovery from it.
func (w *world) expectNoFailures(check string, disturb func()) {
	before := w.service.Counts().Failures
	disturb()
	w.checkService(0)
	if n := w.service.Counts().Failures - before; n > 0 {
		w.failf(check, "%d jobs or tasks have failed.", n)
	}
}

func (w *world) drillRotation() {
	const check = "rotation goes unnoticed"
	before := w.service.Counts().Starts
	w.expectNoFailures(check, func() {
		w.rotateToken(nil, nil)
		w.rotateCA(nil, nil)
		w.pass(3*reloadTime+w.plan.serviceTTL, 0)
	})
	if n := w.service.Counts().Starts - before; n > 0 {
		w.failf(check, "%d roles have changed hands.", n)
	}
}

// drillWaitsQuota checks that jobs finish while the standby candidates use up the whole quota.
func (w *world) drillWaitsQuota() {
	defer w.pass(reloadTime, 0)
	defer w.setQuota("waits", 1).undo()
	w.pass(reloadTime, 0)
	for range 3 * replicaCount { // more than the workers are already waiting for
		w.insistWithClient("jobs finish", w.service.SendOrder)
	}
	w.checkJobs()
}

func (w *world) drillDeployment() {
	w.expectNoFailures("graceful shutdown", func() {
		for i := range replicaCount {
			w.replaceReplica(i, false)
			w.awaitOperator()
		}
	})
}

func (w *world) drillLargeJobs() {
	if w.plan.scale > 1 {
		return // they would not fit
	}
	w.expectNoFailures("large jobs succeed", func() {
		w.insistWithClient("progress", w.service.SendUploads)
		w.replaceReplica(0, true)
	})
}

// during checks a condition continuously for the given time.
func (w *world) during(d time.Duration, check string, holds func(shards int) bool, replicas []*replicaProcess) {
	w.await(d, func() bool {
		for _, p := range replicas {
			if n := p.Shards(); !holds(n) {
				w.failf(check, "%s owns %d shards, but its share is %d.", p.host, n, share)
			}
		}
		return false
	})
}

func (w *world) drillCrashLoop() {
	lifetime := logUniform(w.choices, w.plan.serviceTTL/10, w.plan.serviceTTL/2)
	for range 6 {
		w.notef("", "%s", w.crashReplica(0))
		w.during(lifetime, "a crash loop costs one share", func(n int) bool { return n >= share }, w.service.replicas[1:])
	}
}

// expireSessions partitions replicas until their sessions have expired.
func (w *world) expireSessions(replicas ...*replicaProcess) {
	for _, p := range replicas {
		defer w.cut(between(p.host, w.hosts))()
	}
	w.pass(w.plan.serviceTTL+2*time.Second, 0)
}

func (w *world) drillOutage() {
	w.expireSessions(w.service.replicas...)
	w.during(4*time.Second, "churn is bounded", func(n int) bool { return n <= share }, w.service.replicas)
}

func (w *world) drillHungShard() {
	p := w.service.replicas[0]
	defer p.Hang(shop.ShardFunction)()
	w.expireSessions(p)
	w.eventually("a hung function costs one shard", func() error {
		if n := p.Shards(); n < share {
			return fmt.Errorf("%s is running %d shard functions, including the hung one", p.host, n)
		}
		return nil
	})
}
