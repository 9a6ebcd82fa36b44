package waitqueue

import (
	"slices"
	"unsafe"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
)

// Size returns the space that the queues occupy. Waiting senders and calls that are waiting for a
// once count as backlog, so they are reported separately.
func (q *Queues) Size() (others, backlog cow.Size) {
	all := cow.Total(q.waiters.Size(), q.served.Size(), q.positions.Size(), q.armsOn.Size(), q.demand.Size(), q.members.Size(), q.named.Size(), q.classes.Size())
	arms := int64(q.positions.Len())
	all.Memory += arms * int64(unsafe.Sizeof(core.Arm{}))
	if q.backlog.arms > 0 {
		backlog = q.backlog.contents
		backlog.Memory += (all.Memory - q.waiters.Contents().Memory) / arms * q.backlog.arms
	}
	return cow.Size{Memory: all.Memory - backlog.Memory, Encoded: all.Encoded - backlog.Encoded}, backlog
}

// A backlogSize is the total size of the waiters that count as backlog: waiting senders, and calls that
// are waiting for a Once.
type backlogSize struct {
	arms     int64
	contents cow.Size
}

// The add method updates the size when a waiter is added (n is 1) or removed (n is -1). It ignores waiters
// that do not count as backlog.
func (s *backlogSize) add(w *Waiter, n int64) {
	if !slices.ContainsFunc(w.Arms, core.Arm.AddsPayload) {
		return
	}
	o := w.Options.Get()
	bytes := len(o.Note) + len(o.Trace)
	for i := range w.Arms {
		bytes += len(w.Arms[i].On.Name) + len(w.Arms[i].Value)
	}
	s.arms += n * int64(len(w.Arms))
	s.contents.Memory += n * cow.Allocated(int64(bytes))
	s.contents.Encoded += n * int64(bytes)
}
