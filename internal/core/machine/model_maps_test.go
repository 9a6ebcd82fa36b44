package machine_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/table"
)

// This is the model of maps, each a list of entries in the order in which they were stored, and of
// deletions.

type modelMap struct {
	name, codec string
	pairs       []modelPair
	owner       quota.Client
}

type modelPair struct {
	key, value string
	revision   uint64
	owner      quota.Client
}

// findMap returns a map, or nil.
func (m *model) findMap(on core.Object) *modelMap {
	for _, h := range m.maps {
		if on.Kind == core.Map && h.name == on.Name {
			return h
		}
	}
	return nil
}

func (h *modelMap) find(key string) int {
	if h == nil {
		return -1
	}
	return slices.IndexFunc(h.pairs, func(p modelPair) bool { return p.key == key })
}

// bytes returns the size of all keys and values.
func (h *modelMap) bytes() (n int64) {
	for _, p := range h.pairs {
		n += int64(len(p.key) + len(p.value))
	}
	return n
}

// text formats all entries, sorted by key.
func (h *modelMap) text() string {
	if h == nil {
		return ""
	}
	var b strings.Builder
	for _, p := range slices.SortedFunc(slices.Values(h.pairs), func(a, b modelPair) int { return cmp.Compare(a.key, b.key) }) {
		fmt.Fprintf(&b, " %q=%q@%d", p.key, p.value, p.revision)
	}
	return b.String()
}

// formatEntries formats the entries that a Load or a Range returned.
func formatEntries(e *machine.Entries) string {
	if e == nil {
		return ""
	}
	return fmt.Sprintf(" at %d:%s", e.Revision, formatPairs(e.Pairs))
}

func formatPairs(pairs []table.Pair) string {
	var b strings.Builder
	for _, p := range pairs {
		fmt.Fprintf(&b, " %q=%q@%d", p.Key, p.Value, p.Revision)
	}
	return b.String()
}

func formatRead(r machine.ReadResult) string {
	return fmt.Sprintf("read index %d revision %d code %d value %d%s:%s",
		r.Index, r.Revision, r.Code, r.Value, dataText(r.Data), formatPairs(r.Entries))
}

// checkMapOp returns why an op on a map is invalid whatever the map contains, or 0.
func (m *model) checkMapOp(on core.Object, op *table.Op) (core.Code, int64) {
	keyless := op.Verb == table.Clear || op.Verb == table.Range
	switch h := m.findMap(on); {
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
func (m *model) applyMapOp(s *modelSession, op *machine.Op) {
	t := op.MapOp
	m.use(op.On, "a map op")
	if code, value := m.checkMapOp(op.On, t); code != 0 {
		m.reached["map refused"]++
		m.answer(s, op.Seq, code, value)
		return
	}
	h := m.findMap(op.On)
	i := h.find(t.Key)
	there, was := i >= 0, ""
	if there {
		was = h.pairs[i].value
	}
	m.reached[fmt.Sprintf("map verb %d, there %v", t.Verb, there)]++
	switch t.Verb {
	case table.Load:
		m.answerRead(s, op, boolValue(there), was, fmt.Sprintf(" at %d:", m.revision))
	case table.Range:
		n := 0
		if h != nil {
			n = len(h.pairs)
		}
		if n > 1 {
			m.reached["ranged over several"]++
		}
		m.answerRead(s, op, int64(n), "", fmt.Sprintf(" at %d:%s", m.revision, h.text()))
	case table.Clear:
		m.storeData(s, op.Seq, m.clearMap(s, op), "")
	default:
		m.changeEntry(s, op, there, was)
	}
}

// changeEntry executes the ops that can change one entry.
func (m *model) changeEntry(s *modelSession, op *machine.Op, there bool, was string) {
	t := op.MapOp
	if t.Verb == table.CompareAndSwap || t.Verb == table.CompareAndDelete {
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

func (m *model) storeEntry(s *modelSession, op *machine.Op) {
	h := m.findMap(op.On)
	if h == nil {
		h = &modelMap{name: op.On.Name, codec: op.MapOp.Codec, owner: s.client}
		m.maps = append(m.maps, h)
		m.created(op.On)
	}
	m.entryChange(s, op, op.MapOp.Key, op.MapOp.Value, machine.ChangeStored)
	h.pairs = slices.DeleteFunc(h.pairs, func(p modelPair) bool { return p.key == op.MapOp.Key })
	h.pairs = append(h.pairs, modelPair{op.MapOp.Key, op.MapOp.Value, m.revision, s.client})
}

func (m *model) deleteEntry(s *modelSession, op *machine.Op, key string) {
	h := m.findMap(op.On)
	i := h.find(key)
	m.entryChange(s, op, key, h.pairs[i].value, machine.ChangeDeleted)
	h.pairs = slices.Delete(h.pairs, i, i+1)
}

func (m *model) entryChange(s *modelSession, op *machine.Op, key, value string, t machine.ChangeType) {
	m.addChange(&modelCall{s: s, seq: op.Seq}, core.Arm{On: op.On, Value: value}, machine.Change{Type: t, N: 1, Key: key})
}

// clearMap deletes all entries in the order of their keys, and returns how many there were.
func (m *model) clearMap(s *modelSession, op *machine.Op) (n int64) {
	h := m.findMap(op.On)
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
func (m *model) answerRead(s *modelSession, op *machine.Op, value int64, data, entries string) {
	r := modelResult{code: core.Done, value: value, data: data}
	m.record("%s%s", r.text(s, op.Seq), entries)
	if op.MapOp.Verb == table.Range {
		m.reachedUnary(s, "unary range")
		r = modelResult{code: core.Over}
	}
	m.endRequestOf(s, op.Seq, r)
}

// storeData answers a call and stores its result.
func (m *model) storeData(s *modelSession, seq core.Seq, value int64, data string) {
	m.storeResult(s, seq, modelResult{code: core.Done, value: value, data: data})
}

// mapObjects returns all maps.
func (m *model) mapObjects() (all []core.Object) {
	for _, h := range m.maps {
		all = append(all, core.Object{Kind: core.Map, Name: h.name})
	}
	return all
}

func (m *model) describeMap(d *machine.Description) {
	if h := m.findMap(d.On); h != nil {
		d.Held, d.Bytes, d.Codec, d.Stored = int64(len(h.pairs)), h.bytes(), h.codec, true
	}
}

func dataText(data string) string {
	if data == "" {
		return ""
	}
	return fmt.Sprintf(", data %q", data)
}

// read executes a Read command.
func (m *model) read(r *machine.Read) {
	m.use(r.On, "a read")
	h := m.findMap(r.On)
	out := func(code core.Code, value int64, data, pairs string) {
		m.record("read index %d revision %d code %d value %d%s:%s", m.index, m.revision, code, value, dataText(data), pairs)
		m.reached[fmt.Sprintf("read code %d", code)]++
	}
	if r.Op.Verb != table.Load && r.Op.Verb != table.Range {
		out(core.Invalid, 0, "", "")
		return
	}
	if code, value := m.checkMapOp(r.On, &r.Op); code != 0 {
		out(code, value, "", "")
		return
	}
	switch i := h.find(r.Op.Key); {
	case r.Op.Verb == table.Range && h != nil:
		out(core.Done, int64(len(h.pairs)), "", h.text())
	case r.Op.Verb == table.Load && i >= 0:
		out(core.Done, 1, h.pairs[i].value, "")
	default:
		out(core.Done, 0, "", "")
	}
}

// deleteObject executes OpDelete.
func (m *model) deleteObject(s *modelSession, op *machine.Op) {
	switch {
	case isLatch(op.On.Kind):
		m.deleteLatch(s, op)
		return
	case isChan(op.On.Kind):
		m.deleteChan(s, op)
		return
	}
	waiting, permits := int64(0), int64(0)
	for _, c := range m.calls {
		for _, a := range c.arms {
			switch {
			case a.On != op.On:
			case c.state == parked:
				waiting++
			case c.state == held:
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
		if m.clearMap(s, op); m.findMap(op.On) == nil {
			code = core.NotFound
		}
		m.maps = slices.DeleteFunc(m.maps, func(h *modelMap) bool { return h.name == op.On.Name })
	case core.Limiter:
		if m.limiters[op.On] == nil {
			code = core.NotFound
		}
		delete(m.limiters, op.On)
	case core.Semaphore:
		switch {
		case m.limits[op.On] == nil:
			code = core.NotFound
		case permits > 0:
			code, value = core.Busy, permits
		default:
			delete(m.limits, op.On)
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
	m.addChange(&modelCall{s: s, seq: op.Seq}, core.Arm{On: op.On}, machine.Change{Type: machine.ChangeRemoved})
	m.answerAndStore(s, op.Seq, core.Done, 0)
}
