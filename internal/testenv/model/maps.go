package model

import (
	"cmp"
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/table"
)

// This is the model of maps, each a list of entries in the order in which they were stored, and of
// deletions.

// A Map is a map with its entries.
type Map struct {
	name, codec string
	pairs       []pair
	owner       quota.Client
}

type pair struct {
	key, value string
	revision   uint64
	owner      quota.Client
}

// FindMap returns a map, or nil.
func (m *Model) FindMap(on core.Object) *Map {
	for _, h := range m.maps {
		if on.Kind == core.Map && h.name == on.Name {
			return h
		}
	}
	return nil
}

func (h *Map) find(key string) int {
	if h == nil {
		return -1
	}
	return slices.IndexFunc(h.pairs, func(p pair) bool { return p.key == key })
}

// bytes returns the size of all keys and values.
func (h *Map) bytes() (n int64) {
	for _, p := range h.pairs {
		n += int64(len(p.key) + len(p.value))
	}
	return n
}

// Sorted returns all entries, sorted by key.
func (h *Map) Sorted() (pairs []table.Pair) {
	for _, p := range cmp.Or(h, &Map{}).pairs {
		pairs = append(pairs, table.Pair{Key: p.key, Entry: table.Entry{Value: p.value, Revision: p.revision}})
	}
	slices.SortFunc(pairs, func(a, b table.Pair) int { return cmp.Compare(a.Key, b.Key) })
	return pairs
}

// checkMapOp returns why an op on a map is invalid whatever the map contains, or 0.
func (m *Model) checkMapOp(on core.Object, op *table.Op) (core.Code, int64) {
	keyless := op.Verb == table.Clear || op.Verb == table.Range
	switch h := m.FindMap(on); {
	case on.Name == "":
		return core.Invalid, 256
	case on.Kind != core.Map || op.Verb < 1 || op.Verb > 10:
		return core.Invalid, 0
	case len(op.Codec) > 64:
		return core.Invalid, 64
	case !keyless && len(op.Key) > 1024:
		return core.Invalid, 1024
	case len(op.Value) > 65536 || len(op.Old) > 65536:
		return core.Invalid, 65536
	case h != nil && op.Codec != "" && op.Codec != h.codec:
		return core.Mismatch, core.CodecDiffers
	}
	return 0, 0
}

// applyMapOp executes OpMap. The results of ops that can change a map are stored, even if this
// one did not.
func (m *Model) applyMapOp(s *Session, op *machine.Op) {
	t := op.MapOp
	m.use(op.On, "a map op")
	if code, value := m.checkMapOp(op.On, t); code != 0 {
		m.reached["map refused"]++
		m.answer(s, op.Seq, code, value)
		return
	}
	h := m.FindMap(op.On)
	i := h.find(t.Key)
	there, was := i >= 0, ""
	if there {
		was = h.pairs[i].value
	}
	m.reached[fmt.Sprintf("map verb %d, there %v", t.Verb, there)]++
	switch t.Verb {
	case table.Load:
		m.answerRead(s, op, boolValue(there), was, nil)
	case table.Range:
		pairs := h.Sorted()
		m.reachedIf(len(pairs) > 1, "ranged over several")
		m.answerRead(s, op, int64(len(pairs)), "", pairs)
	case table.Clear:
		m.storeData(s, op.Seq, m.clearMap(s, op), "")
	default:
		m.changeEntry(s, op, there, was)
	}
}

// changeEntry executes the ops that can change one entry.
func (m *Model) changeEntry(s *Session, op *machine.Op, there bool, was string) {
	t := op.MapOp
	if t.Verb == table.CompareAndSwap || t.Verb == table.CompareAndDelete {
		m.reachedIf(there && t.Verb == table.CompareAndSwap, fmt.Sprint("swapped ", was == t.Old))
		there = there && was == t.Old
	}
	switch v := t.Verb; {
	case v == table.Store, v == table.Swap, v == table.LoadOrStore && !there, v == table.CompareAndSwap && there:
		if m.rejectedBy(s, op, m.lacksToStore(op.On, t.Key, t.Value)) {
			return
		}
		m.storeEntry(s, op)
	case there && (v == table.LoadAndDelete || v == table.Delete || v == table.CompareAndDelete):
		m.deleteEntry(s, op, t.Key)
	}
	if t.Verb != table.LoadOrStore && t.Verb != table.LoadAndDelete && t.Verb != table.Swap {
		was = ""
	}
	m.storeData(s, op.Seq, boolValue(there), was)
}

func boolValue(is bool) int64 {
	if is {
		return 1
	}
	return 0
}

func (m *Model) storeEntry(s *Session, op *machine.Op) {
	h := m.FindMap(op.On)
	if h == nil {
		h = &Map{name: op.On.Name, codec: op.MapOp.Codec, owner: s.client}
		m.maps = append(m.maps, h)
		m.created(op.On)
	}
	m.entryChange(s, op, op.MapOp.Key, op.MapOp.Value, machine.ChangeStored)
	h.pairs = slices.DeleteFunc(h.pairs, func(p pair) bool { return p.key == op.MapOp.Key })
	h.pairs = append(h.pairs, pair{op.MapOp.Key, op.MapOp.Value, m.Revision, s.client})
}

func (m *Model) deleteEntry(s *Session, op *machine.Op, key string) {
	h := m.FindMap(op.On)
	i := h.find(key)
	m.entryChange(s, op, key, h.pairs[i].value, machine.ChangeDeleted)
	h.pairs = slices.Delete(h.pairs, i, i+1)
}

func (m *Model) entryChange(s *Session, op *machine.Op, key, value string, t machine.ChangeType) {
	m.addChange(&Call{Session: s, Seq: op.Seq}, core.Arm{On: op.On, Value: value}, machine.Change{Type: t, N: 1, Key: key})
}

// clearMap deletes all entries in the order of their keys, and returns how many there were.
func (m *Model) clearMap(s *Session, op *machine.Op) (n int64) {
	h := m.FindMap(op.On)
	for ; h != nil && len(h.pairs) > 0; n++ {
		least := h.pairs[0].key
		for _, p := range h.pairs {
			least = min(least, p.key)
		}
		m.deleteEntry(s, op, least)
	}
	if n > 1 {
		m.reached["cleared several"]++
	}
	return n
}

// answerRead answers a read, whose result is not stored. A session without a stream remembers a
// single value.
func (m *Model) answerRead(s *Session, op *machine.Op, value int64, data string, pairs []table.Pair) {
	r := result{code: core.Done, value: value, data: data}
	m.record("%s%s", r.text(s, op.Seq), entriesText(&machine.Entries{Revision: m.Revision, Pairs: pairs}))
	if op.MapOp.Verb == table.Range {
		m.reachedUnary(s, "unary range")
		r = result{code: core.Over}
	}
	m.endRequestOf(s, op.Seq, r)
}

// storeData answers a call and stores its result.
func (m *Model) storeData(s *Session, seq core.Seq, value int64, data string) {
	m.storeResult(s, seq, result{code: core.Done, value: value, data: data})
}

// mapObjects returns all maps.
func (m *Model) mapObjects() (all []core.Object) {
	for _, h := range m.maps {
		all = append(all, core.Object{Kind: core.Map, Name: h.name})
	}
	return all
}

func (m *Model) describeMap(d *machine.Description) {
	if h := m.FindMap(d.On); h != nil {
		d.Held, d.Bytes, d.Codec, d.Stored = int64(len(h.pairs)), h.bytes(), h.codec, true
	}
}

// read executes a Read command.
func (m *Model) read(r *machine.Read) {
	m.use(r.On, "a read")
	out, h := machine.ReadResult{Index: m.index, Revision: m.Revision}, m.FindMap(r.On)
	code, value := m.checkMapOp(r.On, &r.Op)
	switch i := h.find(r.Op.Key); {
	case r.Op.Verb != table.Load && r.Op.Verb != table.Range:
		out.Code = core.Invalid
	case code != 0:
		out.Code, out.Value = code, value
	case r.Op.Verb == table.Range:
		out.Entries = h.Sorted()
		out.Code, out.Value = core.Done, int64(len(out.Entries))
	case i >= 0:
		out.Code, out.Value, out.Data = core.Done, 1, h.pairs[i].value
	default:
		out.Code = core.Done
	}
	m.reached[fmt.Sprintf("read code %d", out.Code)]++
	m.record("read %+v", out)
}

// deleteObject executes OpDelete.
func (m *Model) deleteObject(s *Session, op *machine.Op) {
	switch {
	case isLatch(op.On.Kind):
		m.deleteLatch(s, op)
		return
	case isChan(op.On.Kind):
		m.deleteChan(s, op)
		return
	}
	waiting, permits := int64(0), int64(0)
	for _, c := range m.Calls {
		for _, a := range c.Arms {
			switch {
			case a.On != op.On:
			case c.State == Parked:
				waiting++
			case c.State == Held:
				permits += a.N
			}
		}
	}
	if waiting > 0 {
		m.reached[fmt.Sprintf("delete of kind %d waited for", op.On.Kind)]++
		m.answer(s, op.Seq, core.Busy, waiting)
		return
	}
	code, value := core.Done, int64(0)
	switch op.On.Kind {
	case core.Map:
		if m.clearMap(s, op); m.FindMap(op.On) == nil {
			code = core.NotFound
		}
		m.maps = slices.DeleteFunc(m.maps, func(h *Map) bool { return h.name == op.On.Name })
	case core.Limiter:
		if m.Limiters[op.On] == nil {
			code = core.NotFound
		}
		delete(m.Limiters, op.On)
	case core.Semaphore:
		switch {
		case m.Semaphores[op.On] == nil:
			code = core.NotFound
		case permits > 0:
			code, value = core.Busy, permits
		default:
			delete(m.Semaphores, op.On)
		}
	default:
		code = core.Invalid
	}
	m.reached[fmt.Sprintf("delete of kind %d code %d", op.On.Kind, code)]++
	if code != core.Done {
		m.answer(s, op.Seq, code, value)
		return
	}
	m.dropIdleTimeout(op.On, "a delete")
	m.addChange(&Call{Session: s, Seq: op.Seq}, core.Arm{On: op.On}, machine.Change{Type: machine.ChangeRemoved})
	m.answerAndStore(s, op.Seq, core.Done, 0)
}
