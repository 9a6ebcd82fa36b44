package lock

import (
	"iter"

	"coordd.dev/internal/core"
)

// These functions are for queries about many objects. Those that yield search the tree only once, so the
// Room must not change meanwhile.

// Objects yields in order the locks that are held, or the semaphores, from the given one on. It
// yields no condition, because a Room keeps no state of those.
func (r *Room) Objects(from core.Object) iter.Seq[core.Object] {
	if from.Kind == core.Semaphore {
		return r.semaphores.Keys(from)
	}
	return r.LocksOf(0, from)
}

// LocksOf yields in order the locks that a session holds, from the given one on. Session 0 stands for
// all sessions.
func (r *Room) LocksOf(s core.SessionID, from core.Object) iter.Seq[core.Object] {
	return func(yield func(core.Object) bool) {
		last := ""
		for key, share := range r.holders.Scan(holderKey{object: from}) {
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
func (r *Room) Shares(obj core.Object) iter.Seq2[core.ID, Share] {
	return func(yield func(core.ID, Share) bool) {
		for key, share := range r.holders.Scan(holderKey{object: obj}) {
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
func (r *Room) AllHolders() iter.Seq[Holder] {
	return func(yield func(Holder) bool) {
		for key, share := range r.holders.All() {
			if !yield(Holder{key.object, key.id, share}) {
				return
			}
		}
	}
}

// NumHolders returns how many holders AllHolders yields.
func (r *Room) NumHolders() int { return r.holders.Len() }

// NumLocks returns how many locks are held, without reading them.
func (r *Room) NumLocks() int64 { return r.numLocks }

// countLock counts a lock that gets its first holder (n is 1) or has lost its last one (n is -1). The
// holder of the arm is not among the holders.
func (r *Room) countLock(a core.Arm, n int64) {
	if a.On.Kind != core.Lock {
		return
	}
	if a.Shared {
		if key, _, ok := r.holders.First(holderKey{object: a.On}); ok && key.object == a.On {
			return
		}
	}
	r.numLocks += n
}

func (r *Room) recountLocks() (n int64) {
	for range r.LocksOf(0, core.Object{}) {
		n++
	}
	return n
}
