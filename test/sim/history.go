package main

import (
	"cmp"
	"math"
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

// A history records what has happened in the log, so that the beliefs of clients can be checked against it. The
// model has only the current state.
type history struct {
	results   map[core.ID]reply // the first answer to each call that was done
	seqs      map[requestName]core.Seq
	revoked   map[core.ID]bool    // the holds that an operator has ended at once; seq 0 stands for a whole session
	endsBy    map[core.ID]int64   // the times that operators were told for the other revoked holds
	protected map[core.Token]bool // the keys that must last as long as their clients rely on them
	lost      []*model.Model      // the last state of each lost cluster
	ledger
}

// A requestName names a call of a session without a stream.
type requestName struct {
	session core.SessionID
	request string
}

func newHistory() history {
	return history{
		results: map[core.ID]reply{}, seqs: map[requestName]core.Seq{}, revoked: map[core.ID]bool{}, endsBy: map[core.ID]int64{},
		protected: map[core.Token]bool{}, ledger: ledger{holds: map[heldObject]machine.Change{}},
	}
}

// checkEntry checks an entry that a node has applied before all others, and records it.
func (w *world) checkEntry(m *machine.Machine, e *model.Entry) {
	w.checkAgainstModel(m, e)
	if w.err != nil {
		return
	}
	w.checkSplit(m, e)
	for i, c := range e.Commands {
		w.recordCommand(c, e.Results[i])
	}
	w.history.recordAnswers(e.Events)
	w.history.recordKeys(e.Commands, m.Changes())
	w.history.ledger.apply(w, m.Changes())
	w.history.ledger.compareHolds(w)
	w.checkRevokedHolds()
	w.checkBelievedHolds()
}

func (w *world) checkAgainstModel(m *machine.Machine, e *model.Entry) {
	err := w.model.Check(m, e)
	for _, o := range w.objects {
		if err == nil && (o.on.Kind == core.Channel || o.on.Kind == core.Limiter) {
			err = w.model.CheckObject(m, o.on)
		}
	}
	if err == nil && w.tracksJobs() {
		err = w.model.CheckJobs(m)
	}
	if err != nil {
		w.failf("%w\nin entry %d", err, e.Index)
	}
}

func (w *world) recordCommand(c machine.Command, result any) {
	h := &w.history
	switch c := c.(type) {
	case *machine.Revoke:
		if c.Now && result == core.Done {
			w.coverage.hit(reachedRevokedNow)
			h.revoked[core.ID{Session: c.Session}] = true
		}
	case *machine.RevokeHold:
		switch r, _ := result.(machine.RevokeHoldResult); {
		case r.Code != core.Done:
		case c.Now:
			w.coverage.hit(reachedHoldTaken)
			h.revoked[c.Hold] = true
		default:
			w.coverage.hit(reachedHoldRecalled)
			h.endsBy[c.Hold] = min(cmp.Or(h.endsBy[c.Hold], math.MaxInt64), w.model.Clock+r.EndsWithin)
		}
	case *machine.RestoreFinish:
		w.checkRestored()
	}
}

func (h *history) recordAnswers(events []machine.Event) {
	for i := range events {
		e := &events[i]
		if e.Request != "" {
			h.seqs[requestName{e.Session, e.Request}] = e.Seq
		}
		id := core.ID{Session: e.Session, Seq: e.Seq}
		if _, known := h.results[id]; e.Code == core.Done && !known {
			h.results[id] = reply{code: e.Code, arm: e.Arm, value: e.Value, data: e.Data}
		}
	}
}

// recordKeys protects each key from its grant until an operator ends it at once. A key with the constant value also
// loses its protection to a Free, because, as in Redis, a late command frees the key of a rival.
func (h *history) recordKeys(commands []machine.Command, changes []machine.Change) {
	for i := range changes {
		switch c := &changes[i]; {
		case c.Type == machine.ChangeGranted:
			h.protected[c.Token] = true
		case c.Type == machine.ChangeEnded && (h.isRevoked(c.ID) || freesConstant(commands, c.On.Name)):
			delete(h.protected, c.Token)
		}
	}
}

// freesConstant reports whether one of the commands frees a lock's key if it has the constant value.
func freesConstant(commands []machine.Command, lock string) bool {
	return slices.ContainsFunc(commands, func(c machine.Command) bool {
		f, ok := c.(*machine.Frame)
		return ok && slices.ContainsFunc(f.Ops, func(op machine.Op) bool {
			k := op.KeyOp
			return k != nil && k.Verb == keyop.Free && k.Compare == constantValue && slices.Contains(k.Names, lock)
		})
	})
}

func (h *history) isRevoked(id core.ID) bool {
	return h.revoked[id] || h.revoked[core.ID{Session: id.Session}]
}

// isTakenAway reports whether an operator has ended a hold at once, so that its client may still use it beside
// the next holder.
func (h *history) isTakenAway(x believedHold) bool {
	return len(h.revoked) > 0 && h.isRevoked(x.logID())
}

// checkRevokedHolds checks that each revoked hold ends within the time that the operator was told. A lock-delay may
// end later, because it begins with the entry that finds the lease over.
func (w *world) checkRevokedHolds() {
	for _, c := range w.model.Calls {
		at, revoked := w.history.endsBy[c.ID()]
		if revoked && c.State == model.Held && w.model.Clock >= at && (c.LockDelay == 0 || c.DelayedUntil == 0) {
			w.failf("revoke: hold %v still exists after %v", c.ID(), time.Duration(at))
		}
	}
}

// holds returns the holds in the log, including those in their lock-delay.
func (w *world) holds() []*model.Call {
	return slices.DeleteFunc(slices.Clone(w.model.Calls), func(c *model.Call) bool { return c.State != model.Held })
}

// activeHold returns the hold of a call, or nil if the log has none that its client may use.
func (w *world) activeHold(id core.ID) *model.Call {
	if c := w.model.Call(w.model.Session(id.Session), id.Seq); c != nil && c.State == model.Held {
		return c
	}
	return nil
}

// checkLeftovers checks what remains after all sessions have ended and the longest delay has passed (rule E9). It
// takes the leader's machine out of step with the log, so the run must be over.
func (w *world) checkLeftovers() {
	m := w.log.leader.machine
	e := &model.Entry{Index: m.Index() + 1, Increment: int64(core.MaxDelay), Commands: []machine.Command{&machine.List{Max: 1000}}}
	e.Results, e.Events = m.Apply(e.Index, e.Increment, e.Commands)
	w.checkAgainstModel(m, e)
}
