package waitqueue

import "coordd.dev/internal/core/cow"

// Size returns the space that the queues occupy.
func (q *Queues) Size() cow.Size {
	return cow.Total(q.waiters.Size(), q.served.Size(), q.positions.Size(), q.armsOn.Size(), q.demand.Size(), q.members.Size(), q.named.Size(), q.classes.Size())
}
