package main

import (
	"cmp"
	"slices"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// The functions in this file are about failing jobs, and about operators who list and remove jobs (rule E15).

// tracksJobs reports whether programs and operators currently use the features of that rule.
func (w *world) tracksJobs() bool { return w.Failures && w.model.version >= core.VersionOfJobs }

// offersTo returns a function that reports whether an arm may receive an element.
func (p *channelState) offersTo(a core.Arm) func(*element) bool {
	return func(el *element) bool {
		return el.isBuffered() && (!a.Fresh || !el.failed && p.policy.MaxAttempts != 1)
	}
}

// offered returns the elements that an arm may receive, in their order.
func (p *channelState) offered(a core.Arm) []*element {
	offers := p.offersTo(a)
	return slices.DeleteFunc(p.buffer(), func(el *element) bool { return !offers(el) })
}

// wasUnresponsive reports whether a hold ends with a lost session that got it in the second half of its lease.
func (m *logModel) wasUnresponsive(on *objectState, id core.ID, why machine.Ending, deliveredAt core.Clock) bool {
	s := m.sessions[id.Session]
	outlastedLease := func(h *holdState) bool { return h.id == id && h.delayedUntil >= s.renewedAt+s.ttl }
	lost := why == machine.EndExpired || why == machine.EndReplaced ||
		why == machine.EndDelayOver && (s.over || slices.ContainsFunc(on.holds, outlastedLease))
	return m.version >= core.VersionOfJobs && lost && 2*(deliveredAt-s.renewedAt) > s.ttl
}

func (el *element) state() channel.JobState {
	switch {
	case el.heldBy != core.ID{}:
		return channel.Running
	case el.delayedUntil != 0:
		return channel.Delayed
	case el.aside:
		return channel.SetAside
	}
	return channel.Ready
}

// checkJobs compares the list of each channel's jobs with its elements, and learns the IDs of new ones.
func (m *logModel) checkJobs(w *world) {
	if !w.tracksJobs() || w.err != nil {
		return
	}
	view := m.replica.View(0)
	for _, o := range w.objects {
		if o.on.Kind != core.Channel {
			continue
		}
		on := m.state(o.on)
		for j := range view.Jobs(o.on, channel.Cursor{}) {
			i := slices.IndexFunc(on.elements, func(el *element) bool { return el.value == j.Value })
			if i < 0 {
				w.failf("jobs: %s lists %q, which it does not have", o.on.Name, j.Value)
				return
			}
			el := on.elements[i]
			if el.id = cmp.Or(el.id, j.ID); el.id != j.ID || el.state() != j.State || el.attempts != j.Attempts || el.removed != j.Removed {
				w.failf("jobs: %s lists %+v, want %+v", o.on.Name, j.Job, *el)
			}
		}
	}
}

// removeJob removes a random job. The command might arrive after the job has moved on, and might be delivered twice.
func (w *world) removeJob() {
	n, o := w.log.leader, w.objects[w.faultRand.IntN(len(w.objects))]
	elements := w.model.state(o.on).elements
	if n == nil || n.paused || !w.tracksJobs() || len(elements) == 0 {
		return
	}
	el := elements[w.faultRand.IntN(len(elements))]
	if el.id == (channel.ElementID{}) { // it has not been listed since a restore
		return
	}
	w.tracef("an operator removes %q from %s", el.value, o.on.Name)
	for range 1 + w.faultRand.IntN(2) {
		n.submit(command{data: machine.AppendCommand(nil, &machine.RemoveJob{Name: o.on.Name, ID: el.id})})
	}
}

// checkRemoved handles the result of a RemoveJob.
func (o *objectState) checkRemoved(w *world, id channel.ElementID, got channel.JobState) {
	var want channel.JobState
	for _, el := range o.filter(func(el *element) bool { return el.id == id }) {
		if el.removed, want = true, el.state(); want != channel.Running {
			o.remove(el)
		}
		w.coverage.hit(reachedJobRemoved)
	}
	if got != want {
		w.failf("jobs: job %v is removed from %s in state %d, want %d", id, o.on.Name, got, want)
	}
}
