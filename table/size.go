package table

import "coordd.dev/internal/core/cow"

// Size returns the space that the maps occupy.
func (t *Table) Size() cow.Size { return cow.Total(t.maps.Size(), t.entries.Size()) }
