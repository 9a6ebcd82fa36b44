package machine_test

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of failing jobs and of what operators see of them (rule E15), and their generator.

func TestJobsAgainstModel(t *testing.T) {
	compareWithModel(t, *seeds/3, []string{
		"refused before version 12", "Fresh on an unsuitable arm", "skipped a failed element", "overtook a receive of fresh elements",
		"nothing fresh, one attempt false", "nothing fresh, one attempt true", "returned behind its priority",
		"fresh after a failure before the upgrade", "a dead letter without its reason", "a shortened reason",
		"postponed, version 11, backoff false", "postponed, version 12, backoff false", "postponed, version 12, backoff true",
		"unresponsive, ending 2", "unresponsive, ending 3", "unresponsive, ending 7",
		"removed in state 0", "removed in state 1", "removed in state 2", "removed in state 3", "removed in state 4",
		"a removed element was dropped", "listed a failed element behind a fresh one",
	}, onJobs)
}

// drawJobOp is like drawRetryOp, but often uses the options of version 12.
func (h *history) drawJobOp(s core.SessionID) machine.Op {
	op := h.drawRetryOp(s)
	switch {
	case op.Type == machine.OpNack:
		op.OverLimit, op.OmitReason = h.intn(6) == 0, h.intn(6) == 0
		op.Value = oneOf(h, op.Value, op.Value, "the cluster is low on memory", strings.Repeat("r", 100+h.intn(100)))
	case op.Type == machine.OpSetPolicy && op.Policy.MaxAttempts > 0:
		op.Policy.MaxAttempts = oneOf[int64](h, 1, 2, 3, 5)
	case op.Type == machine.OpWait:
		a := &op.Wait.Arms[0]
		a.Fresh = a.Ack && len(op.Wait.Arms) == 1 && h.intn(2) == 0 || h.intn(60) == 0
		op.Wait.Priority = mostly(h, op.Wait.Priority, math.MinInt32)
	}
	return op
}

// drawJobCommand mostly removes an element that has been listed.
func (h *history) drawJobCommand() machine.Command {
	if len(h.model.allChannels) == 0 || h.intn(4) == 0 {
		return &machine.WallTime{Now: restoreTime + int64(h.intn(1000))}
	}
	ch := oneOf(h, h.model.allChannels...)
	if len(ch.elements) == 0 {
		return &machine.RemoveJob{Name: ch.on.Name}
	}
	return &machine.RemoveJob{Name: mostly(h, ch.on.Name, "a"), ID: oneOf(h, ch.elements...).id}
}

func isFresh(a core.Arm) bool { return a.Fresh }

func (c *modelCall) wantsFresh() bool { return slices.ContainsFunc(c.arms, isFresh) }

func (m *model) reachedIf(is bool, state string) {
	if is {
		m.reached[state]++
	}
}

func (m *model) maxCapacity() int64 {
	if m.version < 12 {
		return 65_536
	}
	return 1_048_576
}

func (m *model) wallTime() int64 {
	if m.epoch == 0 {
		return 0
	}
	return m.epoch + m.clock/ms
}

func (m *model) recordProgress(ch *modelChan) {
	if m.version >= 12 {
		ch.finished = m.wallTime()
	}
}

func (m *model) recordFailure(ch *modelChan, c *modelCall, reason string) {
	if room := max(128, len(ch.failure.Reason)); c.omitReason && len(reason) > room {
		m.reached["a shortened reason"]++
		reason = reason[:room]
	}
	ch.failure = channel.Failure{Reason: reason, Session: c.s.id, Time: m.wallTime()}
}

// wasUnresponsive reports whether a hold ends with a lost session that got it in the second half of its lease.
func (m *model) wasUnresponsive(c *modelCall, why machine.Ending) bool {
	lost := why == machine.EndExpired || why == machine.EndReplaced || why == machine.EndDelayOver && c.s.hasEnded
	return m.version >= 12 && lost && 2*(c.since-c.s.renewedAt) > c.s.ttl
}

func (e *modelElement) state() channel.JobState {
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

func (m *model) removeJob(c *machine.RemoveJob) (state channel.JobState) {
	ch := cmp.Or(m.findChannel(chanOf(c.Name)), &modelChan{})
	if i := slices.IndexFunc(ch.elements, func(e *modelElement) bool { return e.id == c.ID }); i >= 0 && c.ID.Send != 0 {
		e := ch.elements[i]
		if e.removed, state = true, e.state(); state != channel.Running {
			ch.elements = slices.Delete(ch.elements, i, i+1)
		}
	}
	m.reached[fmt.Sprint("removed in state ", state)]++
	return state
}

// jobs returns the elements in the order in which they are listed.
func (ch *modelChan) jobs() []*modelElement {
	running := ch.where(func(e *modelElement) bool { return e.holder != nil })
	slices.SortFunc(running, func(a, b *modelElement) int { return a.holder.id().Compare(b.holder.id()) })
	return slices.Concat(running, ch.buffer(), ch.delayed(), ch.aside())
}

func (m *model) summarize(ch *modelChan) machine.Queue {
	q := machine.Queue{Now: m.wallTime(), Queue: channel.Queue{
		Name: ch.on.Name, Capacity: ch.capacity, Size: ch.bytes(), SizeLimit: 64 << 20, Finished: ch.finished, LastFailure: ch.failure,
		Ready: int64(len(ch.buffer())), Running: ch.unacked(), Delayed: int64(len(ch.delayed())), SetAside: int64(len(ch.aside())),
	}}
	for _, e := range ch.elements {
		q.Failed += boolValue(e.failed || e.attempts > boolValue(e.holder != nil))
		q.DeadLetters += boolValue(e.buffered() && e.dead != nil)
		if e.holder != nil {
			q.LongestRunning = max(q.LongestRunning, m.clock-e.holder.since)
		}
		if e.dead == nil && e.since != 0 {
			if q.Oldest = min(cmp.Or(q.Oldest, e.since), e.since); e.buffered() {
				q.OldestReady = min(cmp.Or(q.OldestReady, e.since), e.since)
			}
		}
	}
	if q.OldestReady != 0 && m.version >= core.VersionOfJobs {
		q.Stalled = max(q.OldestReady, q.Finished)
	}
	q.Senders = int64(len(m.queueOfSide(ch.on, core.SideSend)))
	for _, c := range m.queueOfSide(ch.on, core.SideRecv) {
		q.Receivers++
		q.BackingOff += boolValue(c.wantsFresh() || c.prio == math.MinInt32)
	}
	return q
}

// compareQueues compares the summary and the jobs of each channel, which no event reveals.
func (h *history) compareQueues() {
	h.tb.Helper()
	if h.focus != onJobs {
		return
	}
	view := h.machine.View(0)
	for _, ch := range h.model.allChannels {
		if got, want := view.Queue(ch.on), h.model.summarize(ch); got != want {
			h.tb.Fatalf("entry %d: the summary is\n%+v\nshould be\n%+v", h.index, got, want)
		}
		got, want := listInPages(view, ch.on, 1+int(h.index%4)), ch.jobs()
		if len(got) != len(want) {
			h.tb.Fatalf("entry %d: %v has %d jobs, should have %d", h.index, ch.on, len(got), len(want))
		}
		for i, e := range want {
			h.compareJob(&got[i], e)
			h.model.reachedIf(i > 0 && e.buffered() && e.failed && want[i-1].buffered() && !want[i-1].failed, "listed a failed element behind a fresh one")
		}
	}
}

// listInPages lists a channel's jobs, and starts over at the next job's cursor after each page.
func listInPages(view machine.View, on core.Object, size int) (all []machine.Job) {
	for from, more := (channel.Cursor{}), true; more && len(all) < 10_000; {
		start := len(all)
		more = false
		for j := range view.Jobs(on, from) {
			if from, more = j.Cursor, len(all) == start+size; more {
				break
			}
			all = append(all, j)
		}
	}
	return all
}

func (h *history) compareJob(got *machine.Job, e *modelElement) {
	h.tb.Helper()
	if h.model.version >= 12 {
		e.id = cmp.Or(e.id, got.ID)
	}
	want := channel.Job{
		Cursor: got.Cursor, ID: cmp.Or(e.id, got.ID), Value: e.value, Priority: e.prio, Attempts: e.attempts,
		Failed: e.failed, Removed: e.removed, Since: e.since, Dead: e.dead,
	}
	want.State = e.state()
	if diff := difference(got.Job, want); diff != "" {
		h.tb.Fatalf("entry %d: a job differs from the model's:\n%s", h.index, diff)
	}
	if e.due != 0 && int64(got.DueIn) != e.due-h.model.clock || e.since != 0 && got.Age.Milliseconds() != max(h.model.wallTime()-e.since, 0) {
		h.tb.Fatalf("entry %d: job %+v has the wrong times for %+v", h.index, got, e)
	}
	if c, w := e.holder, got.Worker; c != nil && (w.Session != c.s.id || w.Seq != c.seq || w.Token != c.token || w.Age != h.model.clock-c.since) {
		h.tb.Fatalf("entry %d: the worker is %+v, should be %+v", h.index, w, c)
	}
}
