package session

import (
	"unsafe"

	"coordd.dev/internal/core/cow"
)

// dataUseBytes is the typical size of a record that SaveData emits, without its data.
const dataUseBytes = 12

// Size returns the space that the sessions occupy. The data in their stored results, which can be
// channel elements, map values or the results of onces, is reported separately.
func (t *Table) Size() (sessions, results cow.Size) {
	r := &t.requests
	keys, _ := t.NumKeys()
	sessions = cow.Total(
		t.leases.Size(), t.states.Size(), t.holds.table.Size(), t.results.Size(), t.recalls.Size(),
		r.records.Size(), r.ids.Size(), r.byEnd.Size(), r.withData.Size(), r.byOldData.Size(), t.data.uses.Size(),
		t.keys.places.Size(), t.timers.Size(), t.recallsByTime.Size(), t.heldBytes.Size(), t.used.ranges.Size(), t.used.byExpiry.Size(),
	)
	sessions.Memory += int64(t.leases.Len())*int64(unsafe.Sizeof(Lease{})) + keys*int64(unsafe.Sizeof(Key{}))

	// The tables' sizes include a copy of the data for each result. Subtract those copies, because the
	// data is reported separately.
	records := cow.Total(t.results.Contents(), r.records.Contents())
	sessions.Memory -= records.Memory - (records.Encoded - t.data.bytes)
	sessions.Encoded -= t.data.bytes
	if !t.limitsData {
		return sessions, cow.Size{Memory: t.data.distinct.Memory, Encoded: t.data.bytes}
	}
	sessions.Encoded += dataUseBytes * int64(t.data.uses.Len())
	return sessions, t.data.distinct
}
