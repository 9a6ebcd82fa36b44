package session

import (
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
)

// A holdTable stores the holds of all sessions.
//
// A session usually releases one hold before it acquires the next. Each new hold therefore starts out
// in a small cache, which avoids tree lookups and hashing. The hold moves to the main table only when
// it is evicted or when all holds are scanned. A hold is never in both places, and its location never
// affects results.
type holdTable struct {
	table     cow.Table[core.ID, Hold]
	recent    []recentHold // the cache: cacheSize slots, indexed by session; nil until a hold is added
	numRecent int
}

type recentHold struct {
	id   core.ID // id.Session is 0 if the slot is empty
	hold Hold
}

// recentOf returns the cache slot that contains one of the session's holds, or nil if there is none.
func (t *holdTable) recentOf(s core.SessionID) *recentHold {
	if t.numRecent == 0 || s == 0 || t.recent[s%cacheSize].id.Session != s {
		return nil
	}
	return &t.recent[s%cacheSize]
}

func (t *holdTable) add(id core.ID, h Hold) {
	if t.recent == nil {
		t.recent = make([]recentHold, cacheSize)
	}
	r := &t.recent[id.Session%cacheSize]
	t.write(r)
	*r = recentHold{id, h}
	t.numRecent++
}

func (t *holdTable) get(id core.ID) (Hold, bool) {
	if r := t.recentOf(id.Session); r != nil && r.id == id {
		return r.hold, true
	}
	return t.table.Get(id)
}

func (t *holdTable) replace(id core.ID, h Hold) {
	if r := t.recentOf(id.Session); r != nil && r.id == id {
		r.hold = h
	} else if _, had := t.table.Put(id, h); !had {
		panic("session: the call has no hold")
	}
}

func (t *holdTable) remove(id core.ID) (Hold, bool) {
	if r := t.recentOf(id.Session); r != nil && r.id == id {
		return t.take(r).hold, true
	}
	return t.table.Delete(id)
}

func (t *holdTable) len() int { return t.table.Len() + t.numRecent }

// The of method yields a session's holds, ordered by sequence number. It does not flush the cache, so it
// is safe to call during another iteration.
func (t *holdTable) of(s core.SessionID) iter.Seq2[core.ID, Hold] {
	return func(yield func(core.ID, Hold) bool) {
		r := t.recentOf(s)
		for id, h := range ofSession(&t.table, s) {
			if r != nil && r.id.Seq < id.Seq {
				if !yield(r.id, r.hold) {
					return
				}
				r = nil
			}
			if !yield(id, h) {
				return
			}
		}
		if r != nil {
			yield(r.id, r.hold)
		}
	}
}

// flushed flushes the cache and returns the table. It must not be called while iterating over
// [holdTable.of].
func (t *holdTable) flushed() *cow.Table[core.ID, Hold] {
	for i := 0; t.numRecent > 0; i++ {
		t.write(&t.recent[i])
	}
	return &t.table
}

// write moves the hold in a cache slot to the main table. It does nothing if the slot is empty.
func (t *holdTable) write(r *recentHold) {
	if r.id.Session == 0 {
		return
	}
	taken := t.take(r)
	if _, had := t.table.Put(taken.id, taken.hold); had {
		panic("session: the call has two holds")
	}
}

// take empties a cache slot and returns its previous contents.
func (t *holdTable) take(r *recentHold) (taken recentHold) {
	taken, *r = *r, recentHold{}
	t.numRecent--
	return taken
}
