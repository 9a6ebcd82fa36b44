package lock

import "coordd.dev/internal/core/cow"

// Size returns the space that the locks and semaphores occupy.
func (t *Table) Size() cow.Size {
	return cow.Total(t.semaphores.Size(), t.holders.Size(), t.slots.held.Size(), t.slots.taken.Size())
}
