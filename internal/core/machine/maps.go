package machine

import (
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/table"
)

// Entries holds a map's entries as of a cluster-wide revision.
type Entries struct {
	Revision uint64
	Pairs    []table.Pair
}

// ReadResult is the result of a Read.
type ReadResult struct {
	table.Result
	Index    uint64 // index of the last log entry
	Revision uint64 // latest revision in the whole cluster
}

// applyMapOp executes an op on a map. It stores the result of every op that can modify the map, even
// if this execution changed nothing, because a retry might find the map in a different state.
func (m *Machine) applyMapOp(id core.ID, on core.Object, op *table.Op) {
	reads := op.Verb == table.Load || op.Verb == table.Range
	limit := m.maxCallsForResult()
	if op.Verb.Deletes() {
		limit = m.maxCallsForDelete()
	}
	if !reads && m.tooManyCalls(id, limit) {
		return
	}
	if m.needsResultSpace(op.Verb) && m.resultsFull(id.Session) {
		m.answer(id, core.Full, session.MaxDataBytes)
		return
	}
	m.markUsed(on)
	r := m.doMapOp(on, *op)
	m.addEntryChanges(id, on, r.Changes)
	k := session.StoredResult{Code: r.Code, Value: r.Value, Data: r.Data}
	switch {
	case r.Code != core.Done:
		m.answer(id, r.Code, r.Value)
	case reads:
		m.answerRead(id, op.Verb, k, &Entries{Revision: m.revision, Pairs: r.Entries})
	default:
		m.answerAndStore(id, k)
	}
}

// answerRead responds to a Load or a Range. The result is normally not stored, because the client can retry the read.
// A session without a stream is the exception: the result of a Load is stored, and Over is stored for a Range. A
// retried Range thus returns Over, rather than a result without entries that would look like an empty map.
func (m *Machine) answerRead(id core.ID, verb table.Verb, k session.StoredResult, entries *Entries) {
	m.emit(Event{
		Type: EventOutcome, Session: id.Session, Seq: id.Seq, Request: m.sessions.RequestID(id),
		Code: k.Code, Value: k.Value, Data: k.Data, Entries: entries,
	})
	if verb == table.Range {
		k = session.StoredResult{Code: core.Over}
	}
	m.recordEnd(id, k)
}

// Read reads a map without a session.
func (m *Machine) Read(r *Read) ReadResult {
	out := ReadResult{Index: m.index, Revision: m.revision}
	if r.Op.Verb != table.Load && r.Op.Verb != table.Range {
		out.Code = core.Invalid
		return out
	}
	out.Result = m.doMapOp(r.On, r.Op)
	return out
}

// doMapOp executes an op on a map according to the current state machine version.
func (m *Machine) doMapOp(on core.Object, op table.Op) table.Result {
	op.EmptyKey = m.version >= core.VersionOfEmptyKeys
	return m.maps.Do(on, op, m.nextRevision)
}

// nextRevision allocates a revision. The caller must record the corresponding change immediately.
func (m *Machine) nextRevision() uint64 {
	m.revision++
	return m.revision
}

// addEntryChanges records changes to a map's entries. The changes already have their revisions.
func (m *Machine) addEntryChanges(id core.ID, on core.Object, changes []table.Change) {
	metadata := m.sessions.Metadata(id.Session)
	for i := range changes {
		c := Change{
			Revision: changes[i].Revision, Type: ChangeStored, On: on, ID: id, Metadata: metadata, N: 1,
			Key: changes[i].Key, Value: changes[i].Value, Clock: m.clock,
		}
		if changes[i].Deleted {
			c.Type = ChangeDeleted
		}
		m.changes = append(m.changes, c)
	}
}

// deleteObject executes an OpDelete.
func (m *Machine) deleteObject(id core.ID, on core.Object) {
	if m.tooManyCalls(id, m.maxCallsForDelete()) {
		return
	}
	if code, value := m.remove(id, on); code != core.Done {
		m.answer(id, code, value)
		return
	}
	m.answerAndStore(id, session.StoredResult{Code: core.Done})
}

// remove deletes an object unless it is in use (rule E9). id is the deleting call, or zero if there is
// none. A map's entries are first deleted one by one, so that watches see each deletion.
func (m *Machine) remove(id core.ID, on core.Object) (core.Code, int64) {
	if n := m.queues.NumArmsOn(on); n > 0 {
		return core.Busy, n
	}
	if n := m.heldShards(on); n > 0 {
		return core.Busy, n
	}
	if on.Kind == core.Map {
		m.addEntryChanges(id, on, m.maps.Do(on, table.Op{Verb: table.Clear}, m.nextRevision).Changes)
	}
	if code, value := m.objects(on.Kind).Delete(on); code != core.Done {
		return code, value
	}
	m.idle.Delete(on)
	m.updateTimer(on)
	m.updateTimer(channel.Trash())
	m.markChanged(on)
	m.addChange(ChangeRemoved, id, core.Arm{On: on})
	return core.Done, 0
}
