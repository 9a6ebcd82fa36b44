package channel

import "coordd.dev/internal/core/cow"

// Size returns the space that the channels occupy.
func (t *Table) Size() cow.Size {
	return cow.Total(t.channels.Size(), t.buffered.Size(), t.deliveries.Size(), t.withheld.Size(), t.failures.Size(), t.backlogs.Size())
}
