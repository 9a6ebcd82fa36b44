package session

import (
	"cmp"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/wire"
)

// This file deduplicates the data in stored results (rule B10).

// sharedData indexes the results that have data. It is derived from the results.
type sharedData struct {
	uses     cow.Index[dataUse, struct{}]
	distinct cow.Size // total size of the data, counting duplicates once
	bytes    int64    // total size of the data, counting it again for every result that contains it
}

// A dataUse records that a call's result contains the given data. Uses of the same data are adjacent in
// the index, and the session of the first use is charged for the data.
type dataUse struct {
	data string
	id   core.ID
}

func (a dataUse) Compare(b dataUse) int {
	return cmp.Or(strings.Compare(a.data, b.data), a.id.Compare(b.id))
}

// firstUse returns the use that is charged for the data, and reports whether there is one.
func (s *sharedData) firstUse(data string) (dataUse, bool) {
	first, _, ok := s.uses.First(dataUse{data: data})
	return first, ok && first.data == data
}

// EnableDataLimits enables the parts of rule B10 that change results and snapshots. The state machine
// calls it at version 11.
func (t *Table) EnableDataLimits() { t.limitsData = true }

// addData records that a call's result contains data. It returns the deduplicated string, which the result
// must store in place of the argument.
func (t *Table) addData(id core.ID, data string) string {
	if data == "" {
		return ""
	}
	first, shared := t.data.firstUse(data)
	if shared {
		data = first.data
	}
	t.data.uses.Put(dataUse{data, id}, struct{}{})
	t.countUse(dataUse{data, id}, first.id, shared, 1)
	return data
}

// removeData undoes addData.
func (t *Table) removeData(id core.ID, data string) {
	if data == "" {
		return
	}
	t.data.uses.Delete(dataUse{data, id})
	first, shared := t.data.firstUse(data)
	t.countUse(dataUse{data, id}, first.id, shared, -1)
}

// countUse updates the sizes and the ledger when use u is added (sign is 1) or removed (sign is -1). If the same
// data has any uses besides u, then shared is true and the argument other identifies the first of those uses.
func (t *Table) countUse(u dataUse, other core.ID, shared bool, sign int64) {
	n := int64(len(u.data))
	t.data.bytes += sign * n
	switch {
	case !shared:
		t.data.distinct.Memory += sign * cow.Allocated(n)
		t.data.distinct.Encoded += sign * n
		t.ledger.AddFor(u.id.Session, quota.ResultBytes, sign*n)
	case u.id.Session < other.Session:
		t.ledger.AddFor(u.id.Session, quota.ResultBytes, sign*n)
		t.ledger.AddFor(other.Session, quota.ResultBytes, -sign*n)
	}
}

// dataCharges calls add to report the quota usage of the results' data. Duplicate data is reported once.
func (t *Table) dataCharges(add func(quota.Charge)) {
	previous := ""
	for u := range t.data.uses.All() {
		if u.data != previous {
			add(quota.Charge{Client: t.Client(u.id.Session), Resource: quota.ResultBytes, N: int64(len(u.data))})
		}
		previous = u.data
	}
}

// The saved method returns a result in the form that Save and SaveRequests write. If data limits are
// enabled, it omits the data, which SaveData writes instead.
func (t *Table) saved(k StoredResult) StoredResult {
	if t.limitsData {
		k.Data = ""
	}
	return k
}

// SaveData emits the data of all results. Call it only after EnableDataLimits. Each record is a call,
// followed by its data unless that equals the data of the previous call.
func (t *Table) SaveData(emit func([]byte) error) error {
	b, previous := wire.AppendUint(nil, uint64(t.data.uses.Len())), ""
	if err := emit(b); err != nil {
		return err
	}
	for u := range t.data.uses.All() {
		if b = u.id.Append(b[:0]); u.data != previous {
			b, previous = wire.AppendString(b, u.data), u.data
		}
		if err := emit(b); err != nil {
			return err
		}
	}
	return nil
}

// RestoreData reads what SaveData emitted, and adds the data to the results.
func (t *Table) RestoreData(take func() (*wire.Decoder, error)) error {
	d, err := take()
	if err != nil {
		return err
	}
	n := d.Uint(maxUint)
	if t.data.uses.Len() > 0 {
		d.Fail("a result contains its own data")
	}
	if err := d.Close(); err != nil {
		return err
	}
	var previous dataUse
	for range n {
		if d, err = take(); err != nil {
			return err
		}
		u := dataUse{previous.data, core.DecodeID(d)}
		if d.More() {
			if u.data = d.Text(); u.data == previous.data {
				d.Fail("repeated data")
			}
		}
		if u.data == "" || u.Compare(previous) <= 0 || !t.restoreUse(u) {
			d.Fail("data that is out of order or belongs to no result")
		}
		if err := d.Close(); err != nil {
			return err
		}
		previous = u
	}
	return nil
}

// restoreUse adds data to a call's result. It returns false if there is no such result, or if the
// result already has data.
func (t *Table) restoreUse(u dataUse) bool {
	if k, ok := t.results.Get(u.id); ok && k.Data == "" {
		k.Data = t.addData(u.id, u.data)
		t.results.Put(u.id, k)
		t.modify(u.id.Session).resultBytes += int32(len(u.data))
		return true
	}
	at, a := t.requests.ofCall(u.id)
	if a.EndNumber == 0 || a.Data != "" {
		return false
	}
	a.Data = t.addData(u.id, u.data)
	t.requests.records.Put(at, a)
	t.countRequestData(at.session, a, 1)
	return true
}
