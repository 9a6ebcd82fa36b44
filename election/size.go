package election

import "coordd.dev/internal/core/cow"

// Size returns the space that the elections occupy.
func (t *Table) Size() cow.Size { return t.leaders.Size() }
