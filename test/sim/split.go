package main

import (
	"slices"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

// checkSplit checks that an entry has the same effect as its parts, applied one after another: first the passing of
// time with the renewals, then each other command, and each op of a frame by itself. The server may therefore batch
// and split commands as it likes.
func (w *world) checkSplit(m *machine.Machine, e *model.Entry) {
	var numEvents, numChanges int
	apply := func(increment int64, commands ...machine.Command) (cut bool) {
		_, events := w.stepwise.Apply(e.Index, increment, commands)
		numEvents, numChanges = numEvents+len(events), numChanges+len(w.stepwise.Changes())
		return len(events) > 0 && events[len(events)-1].Type == machine.EventCut
	}
	apply(e.Increment, slices.DeleteFunc(slices.Clone(e.Commands), func(c machine.Command) bool { return len(splitCommand(c)) > 0 })...)
	for i, c := range e.Commands {
		if r, _ := e.Results[i].(machine.CallResult); r.Refusal == machine.RefusedForgottenID {
			continue // used IDs expire at the end of an entry, so an earlier part might have made this one usable
		}
		for _, part := range splitCommand(c) {
			if cut := apply(0, part); cut {
				break // the rest of the frame does not count
			}
		}
	}
	if numEvents != len(e.Events) || numChanges != len(m.Changes()) || w.stepwise.Hash() != m.Hash() {
		w.failf("split: entry %d has another effect than its parts one after another", e.Index)
	}
}

// splitCommand returns the parts of a command. A renewal has none, because it belongs to the passing of time.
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
