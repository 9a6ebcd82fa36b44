package channel

import (
	"errors"
	"math"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/wire"
)

// Sum returns a hash of all channels. Replicas compare hashes to detect divergence.
func (t *Table) Sum() uint64 {
	return t.channels.Sum() + 3*t.buffered.Sum() + 5*t.deliveries.Sum() + 7*t.lastNumber + 11*t.withheld.Sum() +
		13*t.failures.Sum() + 17*uint64(t.clusterLimit)
}

// Copy returns an independent copy in constant time, using copy-on-write.
func (t *Table) Copy() Table {
	c := *t
	c.channels, c.buffered, c.deliveries, c.withheld = t.channels.Copy(), t.buffered.Copy(), t.deliveries.Copy(), t.withheld.Copy()
	c.failures, c.backlogs, c.holders, c.letters = t.failures.Copy(), t.backlogs.Copy(), t.holders.Copy(), nil
	return c
}

// Save calls emit with the snapshot records of all channels. Delayed and set-aside elements are saved
// separately, by SaveWithheld.
func (t *Table) Save(emit func([]byte) error) error {
	if err := emit(wire.AppendUint(nil, t.lastNumber)); err != nil {
		return err
	}
	return errors.Join(t.channels.Save(emit), t.buffered.Save(emit), t.deliveries.Save(emit))
}

// Restore loads the records written by Save into an empty table.
func (t *Table) Restore(take func() (*wire.Decoder, error)) error {
	if err := wire.ReadRecord(take, func(d *wire.Decoder) { t.lastNumber = d.Uint(math.MaxUint64) }); err != nil {
		return err
	}
	err := t.channels.Restore(take, func(d *wire.Decoder) (core.Object, channel) {
		return core.DecodeObject(d), decodeChannel(d)
	})
	if err != nil {
		return err
	}
	err = t.buffered.Restore(take, func(d *wire.Decoder) (position, element) {
		return decodePosition(d), t.decodeElement(d)
	})
	if err != nil {
		return err
	}
	defer t.CountDeliveries()
	return t.deliveries.Restore(take, func(d *wire.Decoder) (deliveryKey, delivery) {
		key := decodeDeliveryKey(d)
		r, flags := decodeRank(d, flagRemoved|flagPrefetched)
		return key, delivery{r, flags&flagRemoved != 0, flags&flagPrefetched != 0, d.Uint(math.MaxUint64), t.decodeElement(d)}
	})
}

// SaveWithheld calls emit with the snapshot records of all delayed and set-aside elements.
func (t *Table) SaveWithheld(emit func([]byte) error) error { return t.withheld.Save(emit) }

// RestoreWithheld loads the records written by SaveWithheld. It must be called after Restore.
func (t *Table) RestoreWithheld(take func() (*wire.Decoder, error)) error {
	for obj, c := range t.channels.All() {
		if c.aside > 0 {
			t.setBacklog(obj, c, true)
		}
	}
	return t.withheld.Restore(take, func(d *wire.Decoder) (withheldKey, withheldElement) {
		key := withheldKey{d.Uint(math.MaxUint64), core.Clock(d.Int()), d.Uint(math.MaxUint64)}
		r, _ := decodeRank(d, 0)
		return key, withheldElement{r, t.decodeElement(d)}
	})
}

// SaveFormat10 calls emit with the snapshot records of the cluster's limit and the latest failures.
func (t *Table) SaveFormat10(emit func([]byte) error) error {
	return errors.Join(emit(wire.AppendInt(nil, t.clusterLimit)), t.failures.Save(emit))
}

// RestoreFormat10 loads the records written by SaveFormat10.
func (t *Table) RestoreFormat10(take func() (*wire.Decoder, error)) error {
	if err := wire.ReadRecord(take, func(d *wire.Decoder) { t.clusterLimit = d.Int() }); err != nil {
		return err
	}
	return t.failures.Restore(take, func(d *wire.Decoder) (core.Object, Failure) {
		return core.DecodeObject(d), Failure{d.String(), core.SessionID(d.Uint(math.MaxUint64)), d.Int()}
	})
}

// Charges calls add to report the quota usage of each channel and each element.
func (t *Table) Charges(add func(quota.Charge)) {
	objects := map[uint64]core.Object{} // keyed by channel number
	for obj, c := range t.channels.All() {
		add(quota.Charge{Client: c.owner, On: obj, Resource: quota.Channels, N: 1})
		if c.numElements() > 0 {
			objects[c.number] = obj
		}
	}
	addElement := func(channel uint64, e element) {
		add(quota.Charge{Client: e.owner, On: objects[channel], Resource: quota.ChannelBytes, N: e.storedSize()})
	}
	for at, e := range t.buffered.All() {
		addElement(at.channel, e)
	}
	for key, d := range t.deliveries.All() {
		addElement(key.channel, d.element)
	}
	for key, w := range t.withheld.All() {
		addElement(key.channel, w.element)
	}
}
