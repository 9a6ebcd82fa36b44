package lock

import (
	"iter"

	"coordd.dev/internal/core"
)

// This file supports queries over many objects. Its iterators seek into the tree only once, so the
// table must not be modified during iteration.

// Objects yields either the held locks or the semaphores, depending on from.Kind. It yields them in
// name order, starting at from. Condition variables never appear, because the table does not store
// them.
func (t *Table) Objects(from core.Object) iter.Seq[core.Object] {
	if from.Kind == core.Semaphore {
		return t.semaphores.Keys(from)
	}
	return t.LocksOf(0, from)
}

// LocksOf yields the locks that session s holds, in name order, starting at from. If s is 0, it yields
// all held locks.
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

// Shares yields each call that holds a lock or semaphore, along with its share, in ID order.
func (t *Table) Shares(obj core.Object) iter.Seq2[core.ID, Share] {
	return func(yield func(core.ID, Share) bool) {
		for key, share := range t.holders.Scan(holderKey{object: obj}) {
			if key.object != obj || !yield(key.id, share) {
				return
			}
		}
	}
}

// A Holder identifies a call, the object that it holds, and its share of that object.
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

// NumLocks returns the number of held locks, in constant time.
func (t *Table) NumLocks() int64 { return t.numLocks }

// countLock updates numLocks when a lock gains its first holder (n is 1) or loses its last (n is -1).
// Call it before adding a holder or after removing one. The order matters because countLock looks in
// t.holders for other readers.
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
