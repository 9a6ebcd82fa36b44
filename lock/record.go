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

// Copy returns an independent copy in O(1): the tables are copied on write.
func (r *Room) Copy() Room {
	return Room{r.semaphores.Copy(), r.slots.copy(), r.ledger, r.holders.Copy(), r.numLocks}
}

// Sum returns a hash of the semaphores, by which replicas notice that they differ. Package session
// hashes the holds.
func (r *Room) Sum() uint64 { return r.semaphores.Sum() + 3*r.slots.held.Sum() }

// Append appends the encoding of the semaphore to b.
func (s Semaphore) Append(b []byte) []byte {
	return wire.AppendInt(wire.AppendInt(wire.AppendInt(b, s.Stored), s.Limit), s.Held)
}

func (s ownedSemaphore) Append(b []byte) []byte { return s.owner.AppendOwner(s.Semaphore.Append(b)) }

// Charges passes to add what each semaphore and each hold counts to its client.
func (r *Room) Charges(add func(quota.Charge)) {
	for obj, s := range r.semaphores.All() {
		add(quota.Charge{Client: s.owner, On: obj, Resource: quota.Semaphores, N: 1})
	}
	for key := range r.holders.All() {
		add(quota.Charge{Client: r.ledger.ClientOf(key.id.Session), On: key.object, Resource: quota.Holds, N: 1})
	}
	for key, set := range r.slots.held.All() {
		add(quota.Charge{Client: r.ledger.ClientOf(key.id.Session), On: key.object, Resource: quota.SlotRanges, N: int64(len(set))})
	}
}

// Save passes the records of the semaphores to emit. The holds are in the snapshot of package
// session.
func (r *Room) Save(emit func([]byte) error) error { return r.semaphores.Save(emit) }

// Restore reads what Save wrote into a new Room. The caller then calls Rehold with the holds.
func (r *Room) Restore(take func() (*wire.Decoder, error)) error {
	return r.semaphores.Restore(take, func(d *wire.Decoder) (core.Object, ownedSemaphore) {
		return core.DecodeObject(d), ownedSemaphore{Semaphore{Stored: d.Int(), Limit: d.Int(), Held: d.Int()}, quota.DecodeOwner(d)}
	})
}

// Rehold enters the n holds of a snapshot. Restore has counted their permits already. It returns
// false if a call holds an object twice.
func (r *Room) Rehold(n int, holds iter.Seq2[core.ID, core.Arm]) bool {
	ok := cow.Fill(&r.holders, n, func(yield func(holderKey, Share) bool) {
		for id, a := range holds {
			if !yield(holderKey{a.On, id}, Share{a.Shared, a.N}) {
				return
			}
		}
	})
	r.numLocks = r.recountLocks()
	return ok
}

// Check compares the holders with the holds in package session (invariant J1). holds reports
// whether a call has a hold of n of an object; arms is the number of arms of all holds.
func (r *Room) Check(holds func(id core.ID, on core.Object, n int64) bool, arms int) (faults []error) {
	for key, share := range r.holders.All() {
		if !holds(key.id, key.object, share.N) {
			faults = append(faults, fmt.Errorf("J1: %v is a holder of %d of %v, but has no such hold", key.id, share.N, key.object))
		}
	}
	if r.holders.Len() != arms {
		faults = append(faults, fmt.Errorf("J1: there are %d holders, but %d arms are held", r.holders.Len(), arms))
	}
	if n := r.recountLocks(); n != r.numLocks {
		faults = append(faults, fmt.Errorf("J1: %d locks are held, but the count is %d", n, r.numLocks))
	}
	return append(faults, r.checkSlots()...)
}

// CheckSum returns an error if the running hash differs from the hash of all records.
func (r *Room) CheckSum() error { return errors.Join(r.semaphores.Check(), r.slots.held.Check()) }
