package limiter

import (
	"errors"
	"fmt"
	"math"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/wire"
)

// Append appends the encoding of the bucket to out.
func (b bucket) Append(out []byte) []byte {
	out = wire.AppendBool(wire.AppendInt(wire.AppendUint(out, b.rate), b.burst), b.changed)
	out = wire.AppendUint(out, math.Float64bits(b.tokens))
	return b.owner.AppendOwner(wire.AppendInt(wire.AppendInt(out, b.at), b.reserved))
}

func decodeBucket(d *wire.Decoder) (core.Object, bucket) {
	obj, b := core.DecodeObject(d), bucket{
		rate: core.Rate(d.Uint(uint64(core.InfiniteRate))), burst: d.Int(), changed: d.Bool(),
		tokens: math.Float64frombits(d.Uint(math.MaxUint64)), at: core.Clock(d.Int()), reserved: d.Int(),
		owner: quota.DecodeOwner(d),
	}
	if math.IsNaN(b.tokens) || math.IsInf(b.tokens, 0) {
		d.Fail("the tokens of a limiter are not a number")
	}
	return obj, b
}

// Append appends the encoding of the key to b.
func (a reservationKey) Append(b []byte) []byte { return wire.AppendUint(a.object.Append(b), a.ticket) }

// Append appends the encoding of the reservation to b.
func (a reservation) Append(b []byte) []byte {
	return a.owner.AppendOwner(wire.AppendInt(wire.AppendInt(b, a.tokens), a.at))
}

// Copy returns an independent copy in constant time, using copy-on-write.
func (t *Table) Copy() Table { return Table{t.buckets.Copy(), t.reservations.Copy(), t.ledger, t.now} }

// Charges calls add to report the quota usage of each limiter and each reservation.
func (t *Table) Charges(add func(quota.Charge)) {
	for obj, b := range t.buckets.All() {
		add(quota.Charge{Client: b.owner, On: obj, Resource: quota.Limiters, N: 1})
	}
	for key, res := range t.reservations.All() {
		add(quota.Charge{Client: res.owner, On: key.object, Resource: quota.Reservations, N: 1})
	}
}

// Sum returns a hash of all limiters. Replicas compare hashes to detect divergence.
func (t *Table) Sum() uint64 { return t.buckets.Sum() + 3*t.reservations.Sum() }

// Save calls emit with the snapshot records of all limiters.
func (t *Table) Save(emit func([]byte) error) error {
	return errors.Join(t.buckets.Save(emit), t.reservations.Save(emit))
}

// Restore loads the records written by Save into an empty table. Call SetClock afterwards.
func (t *Table) Restore(take func() (*wire.Decoder, error)) error {
	if err := t.buckets.Restore(take, decodeBucket); err != nil {
		return err
	}
	return t.reservations.Restore(take, func(d *wire.Decoder) (reservationKey, reservation) {
		return reservationKey{core.DecodeObject(d), d.Uint(math.MaxUint64)}, reservation{d.Int(), core.Clock(d.Int()), quota.DecodeOwner(d)}
	})
}

// Rebase converts the limiters to the new cluster's clock when a backup is restored. Reservations
// consume their tokens immediately, because their queue positions are meaningless in the new cluster.
func (t *Table) Rebase(from, to core.Clock) {
	old := t.buckets.Copy()
	for obj, b := range old.All() {
		b.refill(from)
		t.settleAll(obj, &b)
		b.at = to
		t.buckets.Put(obj, b)
	}
}

// Check returns an error for each violation of rules J10 and J11.
func (t *Table) Check() (faults []error) {
	reserved, last := map[core.Object]int64{}, map[core.Object]core.Clock{}
	for key, res := range t.reservations.All() {
		if _, ok := t.buckets.Get(key.object); !ok || res.tokens < 1 || res.at < last[key.object] {
			faults = append(faults, fmt.Errorf("J11: reservation %v is empty, out of order or without a limiter: %+v", key, res))
		}
		reserved[key.object] += res.tokens
		last[key.object] = res.at
	}
	for obj, b := range t.buckets.All() {
		if !(b.tokens <= float64(b.burst)) || b.at > t.now {
			faults = append(faults, fmt.Errorf("J11: %v with burst %d has %v tokens at %d", obj, b.burst, b.tokens, b.at))
		}
		if b.reserved != reserved[obj] {
			faults = append(faults, fmt.Errorf("J10: %v has %d reserved tokens, counted as %d", obj, reserved[obj], b.reserved))
		}
	}
	return faults
}

// CheckSum rehashes all records and returns an error if the result differs from the incrementally
// maintained hash.
func (t *Table) CheckSum() error { return errors.Join(t.buckets.Check(), t.reservations.Check()) }
