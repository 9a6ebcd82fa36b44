package lock

import (
	"iter"

	"coordd.dev/internal/primitive"
	"coordd.dev/internal/waitqueue"
)

// These functions read many objects with one search of the tree. The Room must not change while they
// yield.

// Objects yields in order the locks that are held, or the semaphores, from the given one on. It
// yields no condition, because a Room keeps no state of those.
func (r *Room) Objects(from waitqueue.Object) iter.Seq[waitqueue.Object] {
	if from.Kind == primitive.Semaphore {
		return r.semaphores.Keys(from)
	}
	return r.LocksOf(0, from)
}

// LocksOf yields in order the locks that a session holds, from the given one on. Session 0 stands for
// all sessions.
func (r *Room) LocksOf(s waitqueue.SessionID, from waitqueue.Object) iter.Seq[waitqueue.Object] {
	return func(yield func(waitqueue.Object) bool) {
		last := ""
		for key, share := range r.holders.Scan(holderKey{object: from}) {
			switch {
			case key.object.Kind != primitive.Lock:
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
func (r *Room) Shares(obj waitqueue.Object) iter.Seq2[waitqueue.ID, Share] {
	return func(yield func(waitqueue.ID, Share) bool) {
		for key, share := range r.holders.Scan(holderKey{object: obj}) {
			if key.object != obj || !yield(key.id, share) {
				return
			}
		}
	}
}
