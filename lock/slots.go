package lock

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/wire"
)

// MaxSlotRanges is the default limit on the number of slot ranges per client. Once a client reaches
// the limit, Admit rejects its requests for more permits.
//
// The limit also applies to DropSlots, because freeing slots in the middle of a range splits the range
// in two. DropSlots always enforces this default limit, even if a different quota is configured for
// the client.
const MaxSlotRanges = quota.SlotRangeShare

// A SlotRange is a run of N consecutive slots, starting at First. A slot is the number assigned to a
// semaphore permit.
type SlotRange struct{ First, N int64 }

func (s SlotRange) end() int64 { return s.First + s.N }

// A slotSet is a sorted list of ranges that neither overlap nor touch. It is never modified in place.
type slotSet []SlotRange

// newSlotSet returns the set that contains numbers, which must be in ascending order.
func newSlotSet(numbers []int64) (set slotSet) {
	for _, n := range numbers {
		if last := len(set) - 1; last >= 0 && set[last].end() == n {
			set[last].N++
		} else {
			set = append(set, SlotRange{n, 1})
		}
	}
	return set
}

func (set slotSet) numbers() (numbers []int64) {
	for _, s := range set {
		for n := s.First; n < s.end(); n++ {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// without yields each range in set, unless the other set contains an identical range.
func (set slotSet) without(other slotSet) iter.Seq[SlotRange] {
	return func(yield func(SlotRange) bool) {
		for _, s := range set {
			for len(other) > 0 && other[0].First < s.First {
				other = other[1:]
			}
			if (len(other) == 0 || other[0] != s) && !yield(s) {
				return
			}
		}
	}
}

// A slotTable records which slots belong to each hold.
type slotTable struct {
	held cow.Table[holderKey, slotSet]

	// The taken index is derived from the held table. It merges the adjacent ranges of all holds, so that
	// finding the lowest free slot takes O(log n). The key is the first slot of a merged range, and the
	// value is its last slot plus 1.
	taken cow.Index[slotKey, int64]
}

type slotKey struct {
	object core.Object
	slot   int64
}

func (a slotKey) Compare(b slotKey) int {
	return cmp.Or(a.object.Compare(b.object), cmp.Compare(a.slot, b.slot))
}

func newSlotTable() slotTable {
	return slotTable{held: cow.NewTable[holderKey, slotSet](), taken: cow.NewIndex[slotKey, int64]()}
}

func (t *slotTable) copy() slotTable { return slotTable{t.held.Copy(), t.taken.Copy()} }

// AssignSlots assigns the lowest free slots to a hold that has none yet. The slot numbers are below
// the semaphore's limit, provided that the total number of held permits is within that limit.
func (t *Table) AssignSlots(id core.ID, a core.Arm) {
	var set slotSet
	next, missing := int64(0), a.N
	for run, end := range t.slots.taken.From(slotKey{object: a.On}) {
		if run.object != a.On || run.slot-next >= missing {
			break
		}
		if gap := run.slot - next; gap > 0 {
			set = append(set, SlotRange{next, gap})
			missing -= gap
		}
		next = end
	}
	t.replaceSlots(holderKey{a.On, id}, append(set, SlotRange{next, missing}))
}

// Slots returns the semaphore slots that a call holds, in ascending order. The caller must not modify
// the result.
func (t *Table) Slots(id core.ID, obj core.Object) []SlotRange {
	set, _ := t.slots.held.Get(holderKey{obj, id})
	return set
}

// DropSlots frees specific slots of a hold and returns code 0. The caller must then call Release for
// the same number of permits.
//
// DropSlots returns Invalid if a slot is listed twice or does not belong to the hold. Freeing slots
// can split a range in two. If the client already has MaxSlotRanges ranges, the number of ranges is
// not allowed to grow. DropSlots reports this error by returning Limit and MaxSlotRanges.
func (t *Table) DropSlots(id core.ID, obj core.Object, slots []int64) (core.Code, int64) {
	set := slotSet(t.Slots(id, obj))
	held, named := set.numbers(), slices.Sorted(slices.Values(slots))
	kept := slices.DeleteFunc(held, func(n int64) bool {
		_, found := slices.BinarySearch(named, n)
		return found
	})
	if len(kept) != len(held)-len(named) {
		return core.Invalid, 0
	}
	rest := newSlotSet(kept)
	if len(rest) > len(set) && t.ledger.Usage(t.ledger.Caller(), quota.SlotRanges).Used >= MaxSlotRanges {
		return core.Limit, MaxSlotRanges
	}
	t.replaceSlots(holderKey{obj, id}, rest)
	return 0, 0
}

// trimSlots frees all slots of a hold except its n lowest.
func (t *Table) trimSlots(key holderKey, n int64) {
	set, _ := t.slots.held.Get(key)
	var kept slotSet
	for i := 0; i < len(set) && n > 0; i++ {
		kept = append(kept, SlotRange{set[i].First, min(set[i].N, n)})
		n -= set[i].N
	}
	t.replaceSlots(key, kept)
}

// replaceSlots replaces the slots of a hold.
func (t *Table) replaceSlots(key holderKey, set slotSet) {
	old, _ := t.slots.held.Delete(key)
	t.ledger.AddFor(key.id.Session, quota.SlotRanges, int64(len(set)-len(old)))
	for s := range old.without(set) {
		t.slots.markFree(key.object, s)
	}
	for s := range set.without(old) {
		if !t.slots.markTaken(key.object, s) {
			panic("lock: a slot is held already")
		}
	}
	if len(set) > 0 {
		t.slots.held.Put(key, set)
	}
}

// markTaken adds a range to t.taken. It returns false if any slot in the range is already taken.
func (t *slotTable) markTaken(obj core.Object, s SlotRange) bool {
	first, end := s.First, s.end()
	if run, runEnd, ok := t.taken.Last(slotKey{obj, end - 1}); ok && run.object == obj && runEnd >= first {
		if runEnd > first {
			return false
		}
		first = run.slot
	}
	if runEnd, ok := t.taken.Delete(slotKey{obj, end}); ok {
		end = runEnd
	}
	t.taken.Put(slotKey{obj, first}, end)
	return true
}

// markFree removes a range from t.taken.
func (t *slotTable) markFree(obj core.Object, s SlotRange) {
	run, runEnd, _ := t.taken.Last(slotKey{obj, s.First})
	if run.slot < s.First {
		t.taken.Put(run, s.First)
	} else {
		t.taken.Delete(run)
	}
	if s.end() < runEnd {
		t.taken.Put(slotKey{obj, s.end()}, runEnd)
	}
}

// derive rebuilds t.taken from t.held.
func (t *slotTable) derive() error {
	t.taken = cow.NewIndex[slotKey, int64]()
	for key, set := range t.held.All() {
		for _, s := range set {
			if !t.markTaken(key.object, s) {
				return fmt.Errorf("a slot from %d to %d of %v is held twice", s.First, s.end()-1, key.object)
			}
		}
	}
	return nil
}

// Append appends the encoding of the key to b.
func (a holderKey) Append(b []byte) []byte { return a.id.Append(a.object.Append(b)) }

// Append appends the encoding of the set to b. It must be the last field of its record.
func (set slotSet) Append(b []byte) []byte {
	for _, s := range set {
		b = wire.AppendInt(wire.AppendInt(b, s.First), s.N)
	}
	return b
}

// SaveSlots calls emit with the snapshot records of all slot assignments.
func (t *Table) SaveSlots(emit func([]byte) error) error { return t.slots.held.Save(emit) }

// RestoreSlots loads the records written by SaveSlots.
func (t *Table) RestoreSlots(take func() (*wire.Decoder, error)) error {
	err := t.slots.held.Restore(take, func(d *wire.Decoder) (key holderKey, set slotSet) {
		key = holderKey{core.DecodeObject(d), core.DecodeID(d)}
		for end, left := int64(-1), int64(core.MaxSlots); d.More(); {
			s := SlotRange{d.Int(), d.Int()}
			if s.First <= end || s.N < 1 || s.N > left || s.First > math.MaxInt64-s.N {
				d.Fail("invalid slots")
			}
			set, end, left = append(set, s), s.end(), left-s.N
		}
		return key, set
	})
	if err != nil {
		return err
	}
	return t.slots.derive()
}

// checkSlots verifies that no slot is held twice, and that a hold with slots has one for each permit.
func (t *Table) checkSlots() (faults []error) {
	for key, set := range t.slots.held.All() {
		if share, _ := t.holders.Get(key); share.N != int64(len(set.numbers())) {
			faults = append(faults, fmt.Errorf("J2: %v holds %d permits of %v, but the slots %v", key.id, share.N, key.object, set))
		}
	}
	want := slotTable{held: t.slots.held}
	if err := want.derive(); err != nil {
		return append(faults, fmt.Errorf("J2: %w", err))
	}
	same := want.taken.Len() == t.slots.taken.Len()
	for run, end := range want.taken.All() {
		got, _ := t.slots.taken.Get(run)
		same = same && got == end
	}
	if !same {
		faults = append(faults, errors.New("J10: the index of the slots differs from the holds"))
	}
	return faults
}
