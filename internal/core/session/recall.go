package session

import (
	"cmp"
	"fmt"
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
)

// This file tracks individual holds that an operator has recalled. Recalls are rare, so they are
// stored in a separate table instead of a field in every Hold.

// A recall records the deadline by which the client must release the hold.
type recall struct{ deadline core.Clock }

func (r recall) Append(b []byte) []byte { return wire.AppendInt(b, r.deadline) }

// A recallKey sorts the recalls of each session by their deadlines.
type recallKey timer

func (a recallKey) Compare(b recallKey) int {
	return cmp.Or(cmp.Compare(a.id.Session, b.id.Session), timer(a).Compare(timer(b)))
}

// Recall records that the client must release a hold by the given deadline. The record is deleted when
// RemoveHold removes the hold or UpdateHold starts a lock-delay.
func (t *Table) Recall(id core.ID, deadline core.Clock) {
	t.endRecall(id)
	t.recalls.Put(id, recall{deadline})
	t.recallsByTime.Put(recallKey{deadline, id}, struct{}{})
}

// Recalled returns a hold's recall deadline, and reports whether the hold has been recalled.
func (t *Table) Recalled(id core.ID) (deadline core.Clock, ok bool) {
	r, ok := t.recalls.Get(id)
	return r.deadline, ok
}

// RecallsOf yields the recalled holds of a session with their deadlines, ordered by seq.
func (t *Table) RecallsOf(s core.SessionID) iter.Seq2[core.ID, core.Clock] {
	return func(yield func(core.ID, core.Clock) bool) {
		for id, r := range ofSession(&t.recalls, s) {
			if !yield(id, r.deadline) {
				return
			}
		}
	}
}

// RecallOverdue reports whether any of a session's recalled holds has reached its deadline as of the
// given time.
func (t *Table) RecallOverdue(s core.SessionID, clock core.Clock) bool {
	if t.recalls.Len() == 0 {
		return false
	}
	first, _, ok := t.recallsByTime.First(recallKey{id: core.ID{Session: s}})
	return ok && first.id.Session == s && first.at <= clock
}

func (t *Table) endRecall(id core.ID) {
	if t.recalls.Len() == 0 {
		return
	}
	if r, ok := t.recalls.Delete(id); ok {
		t.recallsByTime.Delete(recallKey{r.deadline, id})
	}
}

// SaveRecalls emits the recalls.
func (t *Table) SaveRecalls(emit func([]byte) error) error { return t.recalls.Save(emit) }

// RestoreRecalls loads the records written by SaveRecalls. It must be called after Restore.
func (t *Table) RestoreRecalls(take func() (*wire.Decoder, error)) error {
	err := t.recalls.Restore(take, func(d *wire.Decoder) (core.ID, recall) {
		return core.DecodeID(d), recall{core.Clock(d.Int())}
	})
	if err != nil {
		return err
	}
	for id, r := range t.recalls.All() {
		t.recallsByTime.Put(recallKey{r.deadline, id}, struct{}{})
	}
	return t.checkRecalls()
}

// checkRecalls verifies that every recall refers to a hold that its client can still release, in a
// live session with a stream.
func (t *Table) checkRecalls() error {
	if t.recallsByTime.Len() != t.recalls.Len() {
		return fmt.Errorf("%d of %d recalls are indexed", t.recallsByTime.Len(), t.recalls.Len())
	}
	for id := range t.recalls.All() {
		h, holds := t.Hold(id)
		if st, live := t.Live(id.Session); !holds || h.DelayedUntil != 0 || !live || st.Epoch == 0 {
			return fmt.Errorf("call %v is recalled, but is not a hold of a live session with a stream", id)
		}
	}
	return nil
}
