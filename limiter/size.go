package limiter

import "coordd.dev/internal/core/cow"

// Size returns the space that the limiters occupy.
func (t *Table) Size() cow.Size { return cow.Total(t.buckets.Size(), t.reservations.Size()) }
