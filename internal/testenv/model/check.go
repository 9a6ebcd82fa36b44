package model

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// ErrUndecided means that the rules allow several results of an entry, so that the model might have taken another
// one than the machine. The model cannot check further entries.
var ErrUndecided = errors.New("the rules allow several results")

// An Entry is a log entry, with the output of Machine.Apply for it.
type Entry struct {
	Index     uint64
	Increment int64
	Commands  []machine.Command
	Results   []any
	Events    []machine.Event
}

// Check applies an entry that the machine has just applied, and returns the first difference between the two.
func (m *Model) Check(got machine.Handle, e *Entry) error {
	m.actual, m.events = e.Events, nil
	m.apply(e.Index, e.Increment, e.Commands)
	if m.undecided {
		return ErrUndecided
	}
	return cmp.Or(m.compareAnswers(e), m.compareChanges(got), m.compareKeys(got), m.compareTimers(got))
}

// answerTo returns the first answer that the machine gave to a call in this entry.
func (m *Model) answerTo(c *Call) *machine.Event {
	for i := range m.actual {
		if e := &m.actual[i]; e.Type == machine.EventOutcome && e.Session == c.Session.ID && e.Seq == c.Seq && e.Code != core.Recalled {
			return e
		}
	}
	return &machine.Event{Arm: -1}
}

func (m *Model) compareAnswers(e *Entry) error {
	var renewals, results, events []string
	for i, c := range e.Commands {
		if _, ok := c.(*machine.Renew); ok {
			renewals = append(renewals, formatResult(c, e.Results[i])...)
		} else {
			results = append(results, formatResult(c, e.Results[i])...)
		}
	}
	for _, event := range e.Events {
		events = append(events, formatEvent(event))
	}
	var wantResults, wantEvents []string
	for _, line := range m.events {
		if isResult(line) {
			wantResults = append(wantResults, line)
		} else {
			wantEvents = append(wantEvents, line)
		}
	}
	results = append(renewals, results...) // renewals are applied first
	return cmp.Or(compareLines("results", results, wantResults, e), compareLines("events", events, wantEvents, e))
}

// compareLines returns an error that begins with the first line that differs.
func compareLines(what string, got, want []string, e *Entry) error {
	if slices.Equal(got, want) {
		return nil
	}
	i := 0
	for i < min(len(got), len(want)) && got[i] == want[i] {
		i++
	}
	first := func(all []string) string { return cmp.Or(strings.Join(all[i:min(i+1, len(all))], ""), "nothing") }
	return fmt.Errorf("%s: got %s, want %s\nin\n%sinstead of\n%safter the commands\n%s",
		what, first(got), first(want), lines(got), lines(want), FormatCommands(e.Commands))
}

func (m *Model) compareChanges(h machine.Handle) error {
	got, want := h.Changes(), m.changes
	for i := range max(len(got), len(want)) {
		switch {
		case i >= len(got):
			return fmt.Errorf("changes: %+v is missing", want[i])
		case i >= len(want):
			return fmt.Errorf("changes: %+v is unexpected", got[i])
		case got[i] != want[i]:
			return fmt.Errorf("changes: got %+v\nwant %+v", got[i], want[i])
		}
	}
	if h.Revision() != m.Revision {
		return fmt.Errorf("changes: the revision is %d, should be %d", h.Revision(), m.Revision)
	}
	return nil
}

// compareKeys compares the key sessions, which may come and go without an event or a change.
func (m *Model) compareKeys(h machine.Handle) error {
	var want []core.SessionID
	keys := m.KeySessions()
	for _, s := range keys {
		if s.Key.Place {
			want = append(want, s.ID)
		}
	}
	got, n := slices.Sorted(slices.Values(h.Places())), h.Counts().Keys
	if !slices.Equal(got, want) || n != int64(len(keys)) {
		return fmt.Errorf("keys: %d key sessions with the places %v, should be %d with %v", n, got, len(keys), want)
	}
	return nil
}

// compareTimers checks that a leader would propose an entry in time, so that no call depends on other traffic (rule A8).
func (m *Model) compareTimers(h machine.Handle) error {
	got, ok := h.NextDue()
	if want := m.nextDue(); want != never && (!ok || int64(got) > want) {
		return fmt.Errorf("timers: something is due at %v, but the next timer is at %v", time.Duration(want), time.Duration(got))
	}
	return nil
}

// CheckObject compares an object's elements or tokens, which change without an event.
func (m *Model) CheckObject(h machine.Handle, on core.Object) error {
	want := machine.Description{On: on}
	m.describeChan(&want)
	m.describeLimiter(&want, 0)
	got := h.Traits(on)
	if got.Tokens = roundTokens(got.Tokens); got != want.Properties {
		return fmt.Errorf("object: %v has %+v\nwant %+v", on, got, want.Properties)
	}
	return nil
}

// CheckUsage compares the usage of all clients and the idle timers, which no event reveals.
func (m *Model) CheckUsage(h machine.Handle) error {
	ledger, want := h.Ledger(), m.Usage()
	for _, c := range append(ledger.Clients(), quota.Cluster) {
		for r := range quota.Resources() {
			if got := ledger.Usage(c, r).Used; got != want[c][r] {
				return fmt.Errorf("usage: %q uses %d %s, should be %d", c, got, r, want[c][r])
			}
		}
	}
	for on, at := range m.expiries() {
		if got, want := h.Describe(on).DueIn, m.until(at); got != want {
			return fmt.Errorf("timers: %v expires in %d ns, should be %d", on, got, want)
		}
	}
	return nil
}

// CheckJobs compares the summary and the jobs of each channel, which no event reveals. It learns the IDs of new jobs,
// so it must follow each entry if a later one might remove a job.
func (m *Model) CheckJobs(h machine.Handle) error {
	if len(m.Channels) == 0 {
		return nil // a view is expensive
	}
	view := h.View(0)
	for _, ch := range m.Channels {
		if got, want := view.Queue(ch.On), m.summarize(ch); got != want {
			return fmt.Errorf("jobs: the summary is %+v\nwant %+v", got, want)
		}
		got, want := listInPages(view, ch.On, 1+int(m.index%4)), ch.jobs()
		if len(got) != len(want) {
			return fmt.Errorf("jobs: %v has %d, should have %d", ch.On, len(got), len(want))
		}
		for i, e := range want {
			if err := m.compareJob(&got[i], ch, e); err != nil {
				return err
			}
			m.reachedIf(i > 0 && e.buffered() && e.failed && want[i-1].buffered() && !want[i-1].failed, "listed a failed element behind a fresh one")
		}
	}
	return nil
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

func (m *Model) compareJob(got *machine.Job, ch *Channel, e *Element) error {
	if m.Version >= 12 {
		e.ID = cmp.Or(e.ID, got.ID)
	}
	want := channel.Job{
		Cursor: got.Cursor, ID: cmp.Or(e.ID, got.ID), Value: e.Value, Priority: e.prio, Attempts: e.attempts,
		Failed: e.failed, Removed: e.removed, Withheld: ch.withholds(e), Since: e.since, Dead: e.Dead,
	}
	want.State = e.state()
	switch c, w := e.holder, got.Worker; {
	case !reflect.DeepEqual(got.Job, want):
		return fmt.Errorf("jobs: got %+v, dead %+v\nwant %+v, dead %+v", got.Job, got.Dead, want, want.Dead)
	case e.due != 0 && int64(got.DueIn) != e.due-m.Clock, e.since != 0 && got.Age.Milliseconds() != max(m.wallTime()-e.since, 0):
		return fmt.Errorf("jobs: %+v has the wrong times for %+v", got, e)
	case c != nil && (w.Session != c.Session.ID || w.Seq != c.Seq || w.Token != c.Token+core.Token(e.index) || w.Age != m.Clock-c.since):
		return fmt.Errorf("jobs: the worker is %+v, should be %+v", w, c)
	}
	return nil
}
