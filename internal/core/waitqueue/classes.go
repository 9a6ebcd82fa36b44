package waitqueue

import (
	"cmp"
	"errors"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"

	"coordd.dev/internal/core"
)

// Some ops affect only a few of a queue's waiters. To find those waiters without scanning the others,
// Queues indexes them by class. Most waiters are not in any class.

type class uint8

const (
	classLarge     class = iota + 1 // requests more than one permit or token; classKey.value is the amount
	classCandidate                  // can receive a leadership transfer; classKey.value is the waiter's session
	classJoint                      // has several arms, so that a deadlock can pass through it to another queue
	classDemanding                  // accepts any capacity, but specifies a codec or needs a buffer
)

// A classKey sorts an object's waiters within a class by codec and value, and then by priority and ticket. In
// classDemanding, the value is 1 if the waiter needs a buffer, and 0 otherwise.
type classKey struct {
	class    class
	object   core.Object
	codec    string // only in classDemanding
	value    uint64
	priority int32
	ticket   uint64
}

func (a classKey) Compare(b classKey) int {
	if c := cmp.Or(cmp.Compare(a.class, b.class), a.object.Compare(b.object), strings.Compare(a.codec, b.codec)); c != 0 {
		return c
	}
	return cmp.Or(cmp.Compare(a.value, b.value), cmp.Compare(b.priority, a.priority), cmp.Compare(a.ticket, b.ticket))
}

// classKeys yields a waiter's keys in the class index. Arms in the same queue may yield the same key.
func (w *Waiter) classKeys(id core.ID) iter.Seq[classKey] {
	return func(yield func(classKey) bool) {
		several := len(w.Arms) > 1
		for i := range w.Arms {
			a := &w.Arms[i]
			key := func(c class, value uint64) classKey { return classKey{c, a.On, "", value, w.Priority, w.Ticket} }
			if a.N > 1 && !yield(key(classLarge, uint64(a.N))) {
				return
			}
			if a.On.Kind.HasLeader() && (!several || w.Commit != core.CommitAll) && !yield(key(classCandidate, uint64(id.Session))) {
				return
			}
			if several && a.On.Kind.CanDeadlock() && !yield(key(classJoint, 0)) {
				return
			}
			demand := key(classDemanding, 0)
			if demand.codec = a.Codec; a.Ack || a.After > 0 {
				demand.value = 1
			}
			if a.Limit == core.AnyCapacity && (demand.codec != "" || demand.value != 0) && !yield(demand) {
				return
			}
		}
	}
}

// inClass yields an object's waiters in the given class. It skips those with classKey.value < from.
func (q *Queues) inClass(c class, obj core.Object, from uint64) iter.Seq[core.ID] {
	return func(yield func(core.ID) bool) {
		for key, id := range q.classes.Scan(classKey{c, obj, "", from, math.MaxInt32, 0}) {
			if key.class != c || key.object != obj || !yield(id) {
				return
			}
		}
	}
}

// Larger returns the waiters that request more than n from a semaphore or limiter, in service order.
func (q *Queues) Larger(obj core.Object, n int64) (ids []core.ID) {
	if n < 1 {
		for id := range q.OfObject(obj) {
			ids = append(ids, id)
		}
		return ids
	}
	return q.inOrder(obj, slices.Collect(q.inClass(classLarge, obj, uint64(n)+1)))
}

// Unfit returns the waiters that accept any channel capacity but are incompatible with the channel, in the
// same order as OfObject. To test compatibility, it calls fits with an arm that has only a codec, plus Ack
// if the waiter needs a buffer.
func (q *Queues) Unfit(obj core.Object, fits func(core.Arm) bool) (ids []core.ID) {
	key, id, ok := q.classes.First(classKey{class: classDemanding, object: obj, priority: math.MaxInt32})
	for ; ok && key.class == classDemanding && key.object == obj; key, id, ok = q.classes.First(key) {
		if fits(core.Arm{On: obj, Limit: core.AnyCapacity, Codec: key.codec, Ack: key.value != 0}) {
			key.value, key.priority, key.ticket = key.value+1, math.MaxInt32, 0 // skip all waiters with the same requirements
		} else {
			ids = append(ids, id)
			key.ticket++
		}
	}
	return q.inOrder(obj, ids)
}

// inOrder sorts waiters by their position in an object's queues, and removes duplicates. If a waiter has
// several positions there, the first one counts.
func (q *Queues) inOrder(obj core.Object, ids []core.ID) []core.ID {
	slices.SortFunc(ids, core.ID.Compare)
	ids = slices.Compact(ids)
	first := make(map[core.ID]position, len(ids)) // never iterated over
	for _, id := range ids {
		w, _ := q.waiters.Get(id)
		at := position{side: math.MaxUint8}
		for i := range w.Arms {
			if w.Arms[i].On == obj && w.Arms[i].Side < at.side {
				at = w.position(i)
			}
		}
		first[id] = at
	}
	slices.SortFunc(ids, func(a, b core.ID) int { return first[a].Compare(first[b]) })
	return ids
}

// FirstCandidate returns a session's first waiter in an election. It skips a LockAll that also needs other
// objects.
func (q *Queues) FirstCandidate(obj core.Object, of core.SessionID) (core.ID, bool) {
	for id := range q.inClass(classCandidate, obj, uint64(of)) {
		return id, id.Session == of
	}
	return core.ID{}, false
}

// Joint yields the multi-arm calls (such as a select or LockAll) that are waiting for an object.
// Because Joint is used for deadlock detection, it yields nothing if the object's kind cannot cause a
// deadlock. The queues must not be modified during iteration.
func (q *Queues) Joint(obj core.Object) iter.Seq[core.ID] { return q.inClass(classJoint, obj, 0) }

func (q *Queues) checkClasses() error {
	want := map[classKey]core.ID{}
	for id, w := range q.waiters.All() {
		for key := range w.classKeys(id) {
			want[key] = id
		}
	}
	if !maps.Equal(maps.Collect(q.classes.All()), want) {
		return errors.New("the index of the classes differs from the waiters")
	}
	return nil
}
