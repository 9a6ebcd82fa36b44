package lock

import (
	"errors"
	"fmt"
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/wire"
)

// Copy returns an independent copy in constant time, using copy-on-write.
func (t *Table) Copy() Table {
	return Table{t.semaphores.Copy(), t.slots.copy(), t.ledger, t.holders.Copy(), t.numLocks}
}

// Sum returns a hash of the semaphores. Replicas compare hashes to detect divergence. Package session
// hashes the holds.
func (t *Table) Sum() uint64 { return t.semaphores.Sum() + 3*t.slots.held.Sum() }

// Append appends the encoding of the semaphore to b.
func (s Semaphore) Append(b []byte) []byte {
	return wire.AppendInt(wire.AppendInt(wire.AppendInt(b, s.Stored), s.Limit), s.Held)
}

func (s ownedSemaphore) Append(b []byte) []byte { return s.owner.AppendOwner(s.Semaphore.Append(b)) }

// Charges calls add to report the quota usage of each semaphore and each hold.
func (t *Table) Charges(add func(quota.Charge)) {
	for obj, s := range t.semaphores.All() {
		add(quota.Charge{Client: s.owner, On: obj, Resource: quota.Semaphores, N: 1})
	}
	for key := range t.holders.All() {
		add(quota.Charge{Client: t.ledger.ClientOf(key.id.Session), On: key.object, Resource: quota.Holds, N: 1})
	}
	for key, set := range t.slots.held.All() {
		add(quota.Charge{Client: t.ledger.ClientOf(key.id.Session), On: key.object, Resource: quota.SlotRanges, N: int64(len(set))})
	}
}

// Save calls emit with the snapshot records of all semaphores. Package session saves the holds.
func (t *Table) Save(emit func([]byte) error) error { return t.semaphores.Save(emit) }

// Restore loads the records written by Save into an empty table. Call Rehold afterwards to restore the
// holds.
func (t *Table) Restore(take func() (*wire.Decoder, error)) error {
	return t.semaphores.Restore(take, func(d *wire.Decoder) (core.Object, ownedSemaphore) {
		return core.DecodeObject(d), ownedSemaphore{Semaphore{Stored: d.Int(), Limit: d.Int(), Held: d.Int()}, quota.DecodeOwner(d)}
	})
}

// Rehold restores the n holds in a snapshot, and returns false if a call holds the same object twice.
// It does not update permit counts, which Restore has already loaded.
func (t *Table) Rehold(n int, holds iter.Seq2[core.ID, core.Arm]) bool {
	ok := cow.Fill(&t.holders, n, func(yield func(holderKey, Share) bool) {
		for id, a := range holds {
			if !yield(holderKey{a.On, id}, Share{a.Shared, a.N}) {
				return
			}
		}
	})
	t.numLocks = t.recountLocks()
	return ok
}

// Check verifies that the table agrees with package session about who holds each object (rule J1). The
// holds callback reports whether a given call has n permits of a given object. The arms argument is
// the expected number of (holder, object) pairs.
func (t *Table) Check(holds func(id core.ID, on core.Object, n int64) bool, arms int) (faults []error) {
	for key, share := range t.holders.All() {
		if !holds(key.id, key.object, share.N) {
			faults = append(faults, fmt.Errorf("J1: %v is a holder of %d of %v, but has no such hold", key.id, share.N, key.object))
		}
	}
	if t.holders.Len() != arms {
		faults = append(faults, fmt.Errorf("J1: there are %d holders, but %d arms are held", t.holders.Len(), arms))
	}
	if n := t.recountLocks(); n != t.numLocks {
		faults = append(faults, fmt.Errorf("J1: %d locks are held, but the count is %d", n, t.numLocks))
	}
	return append(faults, t.checkSlots()...)
}

// CheckSum rehashes all records and returns an error if the result differs from the incrementally
// maintained hash.
func (t *Table) CheckSum() error { return errors.Join(t.semaphores.Check(), t.slots.held.Check()) }
