package query

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This file finds the queues that need attention. Such a queue often has no waiters, so a search would otherwise
// list it among the idle objects.

const (
	// maxLeadingQueues limits the queues that come first in a list of all kinds, so that abandoned channels cannot
	// push the contended locks off the first page.
	maxLeadingQueues = 10

	// sampledJobs limits the jobs in each state that a search reads from a channel. It makes the cost
	// independent of the channel's length. The search overlooks a retry if this many other jobs are due before it.
	sampledJobs = 16
)

// A trouble is the reason why a queue needs attention. Higher values are more urgent.
type trouble int

const (
	hasDeadLetters trouble = iota + 1
	hasBacklog             // jobs are waiting while others run
	hasFailures
	hasStopped // jobs are waiting, and none is running
)

type troubledQueue struct {
	on      core.Object
	trouble trouble
	length  int64
}

// troubledQueues returns the matching channels that need attention, most urgent first, and then longest first.
func (v view) troubledQueues(s *ObjectSearch, matches func(core.Object) bool) (queues []core.Object) {
	if s.MinBacklogAge == 0 || !s.hasKind(core.Channel) {
		return nil
	}
	var found []troubledQueue
	indexes := map[string]int{} // into found, by name
	raise := func(on core.Object, t trouble) {
		if i, ok := indexes[on.Name]; ok {
			found[i].trouble = max(found[i].trouble, t)
		} else if t != 0 && matches(on) {
			indexes[on.Name], found = len(found), append(found, troubledQueue{on, t, v.Traits(on).Held})
		}
	}
	for on := range v.Objects(core.Object{Kind: core.Channel, Name: s.Prefix}) {
		if !s.Has(on) {
			break
		}
		traits, worst := v.Traits(on), trouble(0)
		for j := range v.sampleJobs(on, traits) {
			worst = max(worst, troubleOf(&j, traits.Unacked, s.MinBacklogAge))
			if j.Dead != nil && v.Traits(channel.Named(j.Dead.Channel)).Policy.DeadLetter == on.Name {
				raise(channel.Named(j.Dead.Channel), hasDeadLetters)
			}
		}
		raise(on, worst)
	}
	slices.SortFunc(found, func(a, b troubledQueue) int {
		return cmp.Or(cmp.Compare(b.trouble, a.trouble), cmp.Compare(b.length, a.length), a.on.Compare(b.on))
	})
	if s.Kind != core.Channel {
		found = found[:min(len(found), maxLeadingQueues)]
	}
	for _, q := range found {
		queues = append(queues, q.on)
	}
	return queues
}

// sampleJobs yields up to sampledJobs jobs of a channel in each state. Except for dead letters, which can have
// different sources, one ready job is enough, because the others are waiting behind it.
func (v view) sampleJobs(on core.Object, p core.Properties) iter.Seq[machine.Job] {
	return func(yield func(machine.Job) bool) {
		counts := [...]int64{
			channel.Running: p.Unacked, channel.Ready: p.Held - p.Unacked - p.Delayed - p.Aside, channel.Delayed: p.Delayed, channel.SetAside: p.Aside,
		}
		for state, count := range counts {
			left := min(count, sampledJobs)
			if left == 0 {
				continue
			}
			for j := range v.Jobs(on, channel.Cursor{State: channel.JobState(state)}) {
				if !yield(j) {
					return
				}
				if left--; left == 0 || j.State == channel.Ready && j.Dead == nil {
					break
				}
			}
		}
	}
}

// troubleOf returns what a job says about its queue, or 0 if the job is no cause for concern.
func troubleOf(j *machine.Job, running int64, minAge time.Duration) trouble {
	overdue := j.State == channel.Ready && (j.Since == 0 || j.Age >= minAge) // a job of unknown age is probably from an earlier version
	switch {
	case j.Dead != nil && j.State != channel.Running:
		return hasDeadLetters
	case overdue && running == 0:
		return hasStopped
	case j.Failed, j.Attempts > 1, j.Attempts == 1 && j.State != channel.Running: // Failed is only set from version 12
		return hasFailures
	case overdue:
		return hasBacklog
	}
	return 0
}
