package main

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// The events of an entry do not name the op that caused them. So the model has a replica of its own, which
// applies each entry in steps and thereby tells how many events and changes belong to each.

// A step is a part of an entry: first the passing of time with the renewals, and then each other command.
// Each op of a frame is a step of its own.
type step struct {
	command machine.Command // nil for the passing of time
	result  any
	events  []machine.Event
	changes []machine.Change
}

// An appliedEntry is an entry with what a node got from it.
type appliedEntry struct {
	index     uint64
	increment int64
	commands  []machine.Command
	results   []any
	events    []machine.Event
	changes   []machine.Change
	hash      uint64
}

// checkEntry checks an entry step by step.
func (m *logModel) checkEntry(w *world, e *appliedEntry) {
	var renewals []machine.Command
	for i, c := range e.commands {
		if r, ok := c.(*machine.Renew); ok {
			renewals = append(renewals, c)
			m.readRenewals(r, e.results[i], m.replica.Clock()+core.Clock(e.increment))
		}
	}
	m.applyStep(w, e, step{}, e.increment, renewals...)
	for i, c := range e.commands {
		for _, part := range splitCommand(c) {
			if cut := m.applyStep(w, e, step{command: part, result: e.results[i]}, 0, part); cut {
				break
			}
		}
	}
	if len(e.events) > 0 || len(e.changes) > 0 || m.replica.Hash() != e.hash {
		w.failf("steps: entry %d has another effect than its steps one after another", e.index)
	}
	m.checkTimedObjects(w)
	m.checkJobs(w)
}

// splitCommand returns the steps of a command.
func splitCommand(c machine.Command) (parts []machine.Command) {
	if _, ok := c.(*machine.Renew); ok {
		return nil
	}
	f, ok := c.(*machine.Frame)
	if !ok || len(f.Ops) < 2 {
		return []machine.Command{c}
	}
	acked := f.Acked
	for i := range f.Ops {
		parts = append(parts, &machine.Frame{Session: f.Session, Epoch: f.Epoch, Acked: acked, Ops: f.Ops[i : i+1]})
		acked = nil
	}
	return parts
}

// applyStep applies a step, takes its events and changes from the entry, and checks them. It reports whether the
// step has cut its stream, so that the rest of its frame does not count.
func (m *logModel) applyStep(w *world, e *appliedEntry, s step, increment int64, commands ...machine.Command) (cut bool) {
	_, events := m.replica.Apply(e.index, increment, commands)
	numEvents, numChanges := len(events), len(m.replica.Changes())
	if numEvents > len(e.events) || numChanges > len(e.changes) {
		w.failf("steps: entry %d has fewer events or changes than its steps one after another", e.index)
	}
	if w.err != nil {
		return true
	}
	s.events, e.events = e.events[:numEvents], e.events[numEvents:]
	s.changes, e.changes = e.changes[:numChanges], e.changes[numChanges:]
	m.checkStep(w, s)
	return numEvents > 0 && events[numEvents-1].Type == machine.EventCut
}
