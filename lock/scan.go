package lock

import (
	"iter"

	"coordd.dev/internal/core"
)

// These functions are for queries about many objects. Those that yield search the tree only once, so the
// Table must not change meanwhile.

// Objects yields in order the locks that are held, or the semaphores, from the given one on. It
// yields no condition, because a Table keeps no state of those.
func (t *Table) Objects(from core.Object) iter.Seq[core.Object] {
	if from.Kind == core.Semaphore {
		return t.semaphores.Keys(from)
	}
	return t.LocksOf(0, from)
}

// LocksOf yields in order the locks that a session holds, from the given one on. Session 0 stands for
// all sessions.
func (t *Table) LocksOf(s core.SessionID, from core.Object) iter.Seq[core.Object] {
	return func(yield func(core.Object) bool) {
		last := ""
		for key, share := range t.holders.Scan(holderKey{object: from}) {
			switch {
			case key.object.Kind != core.Lock:
				return
			case s != 0 && key.id.Session != s, share.Shared && key.object.Name == last:
				continue
			case !yield(key.object):
				return
			}
			last = key.object.Name
		}
	}
}

// Shares yields the calls that hold a lock or a semaphore, in the order of their ids, and what each
// of them holds.
func (t *Table) Shares(obj core.Object) iter.Seq2[core.ID, Share] {
	return func(yield func(core.ID, Share) bool) {
		for key, share := range t.holders.Scan(holderKey{object: obj}) {
			if key.object != obj || !yield(key.id, share) {
				return
			}
		}
	}
}

// A Holder is a call with its share of an object.
type Holder struct {
	On core.Object
	ID core.ID
	Share
}

// AllHolders yields the holders of all locks and semaphores, ordered by object and id.
func (t *Table) AllHolders() iter.Seq[Holder] {
	return func(yield func(Holder) bool) {
		for key, share := range t.holders.All() {
			if !yield(Holder{key.object, key.id, share}) {
				return
			}
		}
	}
}

// NumHolders returns how many holders AllHolders yields.
func (t *Table) NumHolders() int { return t.holders.Len() }

// NumLocks returns how many locks are held, without reading them.
func (t *Table) NumLocks() int64 { return t.numLocks }

// countLock counts a lock that gets its first holder (n is 1) or has lost its last one (n is -1). The
// holder of the arm is not among the holders.
func (t *Table) countLock(a core.Arm, n int64) {
	if a.On.Kind != core.Lock {
		return
	}
	if a.Shared {
		if key, _, ok := t.holders.First(holderKey{object: a.On}); ok && key.object == a.On {
			return
		}
	}
	t.numLocks += n
}

func (t *Table) recountLocks() (n int64) {
	for range t.LocksOf(0, core.Object{}) {
		n++
	}
	return n
}
