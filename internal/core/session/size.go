package session

import (
	"unsafe"

	"coordd.dev/internal/core/cow"
)

// Size returns the space that the sessions occupy. The contents of their stored results, which can be
// channel elements or map values, are reported separately.
func (t *Table) Size() (sessions, results cow.Size) {
	results = cow.Total(t.results.Contents(), t.requests.records.Contents())
	keys, _ := t.NumKeys()
	sessions = cow.Total(
		t.leases.Size(), t.states.Size(), t.holds.table.Size(), t.results.Size(), t.recalls.Size(),
		t.requests.records.Size(), t.requests.ids.Size(), t.requests.byEnd.Size(),
		t.keys.places.Size(), t.timers.Size(), t.recallsByTime.Size(), t.heldBytes.Size(),
	)
	sessions.Memory += int64(t.leases.Len())*int64(unsafe.Sizeof(Lease{})) + keys*int64(unsafe.Sizeof(Key{})) - results.Memory
	sessions.Encoded -= results.Encoded
	return sessions, results
}
