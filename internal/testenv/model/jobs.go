package model

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of failing jobs and of what operators see of them (rule E15).

func isFresh(a core.Arm) bool { return a.Fresh }

func (c *Call) wantsFresh() bool { return slices.ContainsFunc(c.Arms, isFresh) }

func (m *Model) reachedIf(is bool, state string) {
	if is {
		m.reached[state]++
	}
}

func (m *Model) maxCapacity() int64 {
	if m.Version < 12 {
		return 65_536
	}
	return 1_048_576
}

func (m *Model) wallTime() int64 {
	if m.epoch == 0 {
		return 0
	}
	return m.epoch + m.Clock/ms
}

func (m *Model) recordProgress(ch *Channel) {
	if m.Version >= 12 {
		ch.finished = m.wallTime()
	}
}

func (m *Model) recordFailure(ch *Channel, c *Call, reason string) {
	if room := max(128, len(ch.failure.Reason)); c.omitReason && len(reason) > room {
		m.reached["a shortened reason"]++
		reason = reason[:room]
	}
	ch.failure = channel.Failure{Reason: reason, Session: c.Session.ID, Time: m.wallTime()}
}

// isLost reports whether a hold ends because its session was lost.
func isLost(c *Call, why machine.Ending) bool {
	return why == machine.EndExpired || why == machine.EndReplaced || why == machine.EndDelayOver && c.Session.HasEnded
}

// withholds reports whether an element is a suspect that has to wait for another one (rule E17).
func (ch *Channel) withholds(e *Element) bool { return e.buffered() && e.suspect && ch.isolated != nil }

// wasUnresponsive reports whether a hold ends with a lost session that got it in the second half of its lease.
func (m *Model) wasUnresponsive(c *Call, why machine.Ending) bool {
	return m.Version >= 12 && isLost(c, why) && 2*(c.since-c.Session.RenewedAt) > c.Session.TTL
}

func (e *Element) state() channel.JobState {
	switch {
	case e.holder != nil:
		return channel.Running
	case e.due != 0:
		return channel.Delayed
	case e.aside:
		return channel.SetAside
	}
	return channel.Ready
}

func (m *Model) removeJob(c *machine.RemoveJob) (state channel.JobState) {
	ch := cmp.Or(m.FindChannel(channel.Named(c.Name)), &Channel{})
	if i := slices.IndexFunc(ch.Elements, func(e *Element) bool { return e.ID == c.ID }); i >= 0 && c.ID.Send != 0 {
		e := ch.Elements[i]
		if e.removed, state = true, e.state(); state != channel.Running {
			ch.Elements = slices.Delete(ch.Elements, i, i+1)
		}
	}
	m.reached[fmt.Sprint("removed in state ", state)]++
	return state
}

// jobs returns the elements in the order in which they are listed.
func (ch *Channel) jobs() []*Element {
	running := ch.where(func(e *Element) bool { return e.holder != nil })
	slices.SortFunc(running, func(a, b *Element) int {
		return cmp.Or(a.holder.ID().Compare(b.holder.ID()), cmp.Compare(a.index, b.index))
	})
	return slices.Concat(running, ch.Buffer(), ch.delayed(), ch.aside())
}

func (m *Model) summarize(ch *Channel) machine.Queue {
	q := machine.Queue{Now: m.wallTime(), Queue: channel.Queue{
		Name: ch.On.Name, Capacity: ch.Capacity, Size: ch.bytes(), SizeLimit: 64 << 20, Finished: ch.finished, LastFailure: ch.failure,
		Ready: int64(len(ch.Buffer())), Running: ch.unacked(), Delayed: int64(len(ch.delayed())), SetAside: int64(len(ch.aside())),
	}}
	for _, e := range ch.Elements {
		q.Failed += boolValue(e.failed || e.attempts > boolValue(e.holder != nil))
		q.DeadLetters += boolValue(e.buffered() && e.Dead != nil)
		if e.holder != nil {
			q.LongestRunning = max(q.LongestRunning, m.Clock-e.holder.since)
		}
		if e.Dead == nil && e.since != 0 {
			if q.Oldest = min(cmp.Or(q.Oldest, e.since), e.since); e.buffered() {
				q.OldestReady = min(cmp.Or(q.OldestReady, e.since), e.since)
			}
		}
	}
	if q.OldestReady != 0 && m.Version >= core.VersionOfJobs {
		q.Stalled = max(q.OldestReady, q.Finished)
	}
	q.Senders = int64(len(m.queueOfSide(ch.On, core.SideSend)))
	for _, c := range m.queueOfSide(ch.On, core.SideRecv) {
		q.Receivers++
		q.BackingOff += boolValue(c.wantsFresh() || c.prio == math.MinInt32)
	}
	return q
}
