package main

import (
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

// scheduleFaults schedules the faults of the case, each kind at its own pace.
func (w *world) scheduleFaults() {
	for _, k := range []struct {
		kind faults
		mean time.Duration
		f    func()
	}{
		{faultCut, 300 * time.Millisecond, w.cutStream},
		{faultLate, 200 * time.Millisecond, w.stallStream},
		{faultHalfOpen, time.Second, w.halfOpenStream},
		{faultElect, time.Second, w.electNode},
		{faultOutage, 2 * time.Second, w.beginOutage},
		{faultSlow, time.Second, w.slowLeader},
		{faultPause, 1500 * time.Millisecond, w.pauseLeader},
		{faultStill, time.Second, w.pauseClient},
		{faultCrash, 2 * time.Second, w.crashProcess},
		{faultJump, 2 * time.Second, w.jumpClock},
		{faultRestart, 1500 * time.Millisecond, w.restartNode},
		{faultRevoke, 1500 * time.Millisecond, w.revokeSession},
		{faultUnlock, 700 * time.Millisecond, w.revokeHold},
		{faultRestore, 4 * time.Second, w.loseCluster},
	} {
		if w.Faults.has(k.kind) {
			w.repeat(k.mean, k.f)
		}
	}
	if w.Failures {
		w.repeat(200*time.Millisecond, w.removeJob)
	}
	if w.Upgrade > 0 {
		w.at(w.Upgrade, w.upgrade)
	}
}

// commonVersion returns the latest version of the machine that all nodes know now.
func (w *world) commonVersion() uint64 {
	if w.now < w.Upgrade || w.Seed%4 == 0 && !w.Scheduling && w.Redis == 0 {
		return core.OldestServed
	}
	return machine.Version
}

// upgrade lets the leader propose the common version. If that fails, the next leader does it.
func (w *world) upgrade() {
	w.tracef("-- all nodes know version %d", w.commonVersion())
	if n := w.log.leader; n != nil {
		n.run(func() {
			n.enqueue(command{data: machine.AppendCommand(nil, &machine.Upgrade{Version: w.commonVersion()})})
		})
	}
}

// repeat calls f once in mean, on average, until all faults end.
func (w *world) repeat(mean time.Duration, f func()) {
	w.after(upTo(w.faultRand, 2*mean), func() {
		if w.healed {
			return
		}
		f()
		w.repeat(mean, f)
	})
}

func (w *world) randomClient() *client { return w.clients[w.faultRand.IntN(len(w.clients))] }

func (w *world) randomNode() *node { return w.nodes[w.faultRand.IntN(len(w.nodes))] }

func (w *world) cutStream() {
	if s := w.randomClient().stream; s != nil {
		w.coverage.hit(reachedCut)
		s.cut()
	}
}

func (w *world) stallStream() {
	if s := w.randomClient().stream; s != nil && s.session != 0 {
		s.stall()
	}
}

func (w *world) halfOpenStream() {
	if s := w.randomClient().stream; s != nil {
		w.coverage.hit(reachedHalfOpen)
		s.halfOpen()
	}
}

// electNode elects a node, maybe the one that leads already.
func (w *world) electNode() {
	if n := w.randomNode(); !n.paused {
		w.coverage.hit(reachedElected)
		w.log.elect(n)
	}
}

func (w *world) beginOutage() {
	w.tracef("the cluster has no leader")
	w.coverage.hit(reachedOutage)
	w.log.endTerm()
	w.after(upTo(w.faultRand, time.Second), w.endOutage)
}

// endOutage ends an outage as soon as a node can lead.
func (w *world) endOutage() {
	if w.log.leader != nil {
		return
	}
	for _, n := range w.nodes {
		if !n.paused {
			w.log.elect(n)
			return
		}
	}
	w.after(100*time.Millisecond, w.endOutage)
}

func (w *world) slowLeader() {
	n := w.log.leader
	if n == nil {
		return
	}
	n.slow = true
	w.after(upTo(w.faultRand, 500*time.Millisecond), func() { n.slow = false })
}

// pauseLeader pauses the leader. The other nodes elect one of them, if there are any.
func (w *world) pauseLeader() {
	n := w.log.leader
	if n == nil || n.paused {
		return
	}
	w.tracef("node %d is paused", n.id)
	n.paused = true
	w.after(upTo(w.faultRand, 2*time.Second), n.resume)
	w.after(150*time.Millisecond+upTo(w.faultRand, 150*time.Millisecond), func() {
		other := w.randomNode()
		if w.log.leader == n && n.paused && other != n && !other.paused {
			w.coverage.hit(reachedPausedOut)
			w.log.elect(other)
		}
	})
}

func (w *world) pauseClient() {
	c := w.randomClient()
	if c.paused {
		return
	}
	w.tracef("client %d is paused", c.id)
	c.paused = true
	w.after(upTo(w.faultRand, c.ttl*3/2), c.resume)
}

func (w *world) crashProcess() {
	if n := w.faultRand.IntN(len(w.clients) + len(w.callers)); n >= len(w.clients) {
		w.callers[n-len(w.clients)].crash()
		return
	}
	w.randomClient().crash()
}

func (w *world) jumpClock() {
	if len(w.callers) > 0 && chance(w.faultRand, 3) {
		c := w.callers[w.faultRand.IntN(len(w.callers))]
		c.clock.offset += upTo(w.faultRand, c.ttl)
		return
	}
	c := w.randomClient()
	d := upTo(w.faultRand, c.ttl)
	w.tracef("the clock of client %d jumps forward by %v", c.id, d)
	w.coverage.hit(reachedJump)
	c.clock.offset += d
}

func (w *world) restartNode() {
	n := w.randomNode()
	if n.paused {
		return
	}
	n.restart()
	if w.log.leader == n {
		w.log.elect(n)
	}
}

func (w *world) revokeSession() {
	n := w.log.leader
	id, _ := w.randomClient().session.Current()
	if len(w.callers) > 0 && chance(w.faultRand, 3) {
		id = uint64(w.callers[w.faultRand.IntN(len(w.callers))].session)
	}
	if keys := w.model.KeySessions(); len(keys) > 0 && chance(w.faultRand, 2) {
		id = uint64(keys[w.faultRand.IntN(len(keys))].ID)
	}
	if n == nil || n.paused || id == 0 {
		return
	}
	c := &machine.Revoke{Session: core.SessionID(id), Now: chance(w.faultRand, 2)}
	w.tracef("an operator revokes session %d, at once: %v", c.Session, c.Now)
	w.coverage.hit(reachedRevoked)
	n.submit(command{data: machine.AppendCommand(nil, c)})
}

// revokeHold revokes a random hold (rule A9). The command might arrive just as the client releases the hold, and
// might be delivered twice.
func (w *world) revokeHold() {
	n, holds := w.log.leader, w.holds()
	if n == nil || n.paused || len(holds) == 0 {
		return
	}
	slices.SortFunc(holds, func(a, b *model.Call) int { return a.ID().Compare(b.ID()) })
	h := holds[w.faultRand.IntN(len(holds))]
	c := &machine.RevokeHold{Hold: h.ID(), On: h.Arms[w.faultRand.IntN(len(h.Arms))].On, Now: chance(w.faultRand, 2)}
	w.tracef("an operator revokes hold %v of %s, at once: %v", c.Hold, c.On.Name, c.Now)
	for range 1 + w.faultRand.IntN(2) {
		n.submit(command{data: machine.AppendCommand(nil, c)})
	}
}

// removeJob removes a random job (rule E15). The command might arrive after the job has moved on, and might be
// delivered twice.
func (w *world) removeJob() {
	n, o := w.log.leader, w.objects[w.faultRand.IntN(len(w.objects))]
	elements := w.channel(o.on).Elements
	if n == nil || n.paused || !w.tracksJobs() || len(elements) == 0 {
		return
	}
	e := elements[w.faultRand.IntN(len(elements))]
	w.tracef("an operator removes %q from %s", e.Value, o.on.Name)
	for range 1 + w.faultRand.IntN(2) {
		n.submit(command{data: machine.AppendCommand(nil, &machine.RemoveJob{Name: o.on.Name, ID: e.ID})})
	}
}
