package session

import (
	"iter"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
)

// Limits of this version of the machine. They are constants, because all nodes must apply the same
// ones (rule H1).
const (
	// GracePeriod is how long the stored results of an ended session stay, in nanoseconds.
	GracePeriod = int64(time.Minute)

	// MaxOpenCalls limits the calls of a session that wait, hold, or have a stored result.
	MaxOpenCalls = 65_536

	// MaxDataBytes limits the data of a session's stored results and of its holds. A session that
	// has reached the limit gets no more data; the last result may exceed it. The limit exists
	// because all this data is sent again when the session attaches.
	MaxDataBytes = 4 << 20
)

// cacheSize is the number of slots for states, and of those for holds. Together they take 90 KB.
const cacheSize = 512

// A Table has all sessions. Create it with NewTable. Only one goroutine may use it: even methods
// that only read may change the cache. Copies are independent.
type Table struct {
	leases  cow.Table[sessionKey, *Lease]
	states  cow.Table[sessionKey, State]
	holds   holdTable
	results cow.Table[core.ID, StoredResult]
	recalls cow.Table[core.ID, recall]
	lastID  core.SessionID
	cache   []cachedState // a write-back cache of states; see load

	requests requests // of the sessions without a stream

	// These are derived from the records. Snapshots leave them out, and Restore builds them again.
	numLive       int64 // sessions that have not ended, without key sessions
	keys          keyIndex
	ledger        *quota.Ledger
	timers        cow.Index[timer, struct{}]
	recallsByTime cow.Index[recallKey, struct{}]
}

// A cachedState is a slot of a write-back cache. A call changes the state of its session several times, and the
// session often makes the next call soon. With the cache, that costs neither writes to the table nor hashes.
// Each method that reads the states table itself must call flush first.
type cachedState struct {
	session core.SessionID // 0 if the slot is empty
	state   State
	dirty   bool // the table does not have this state yet
}

// NewTable returns a table without sessions.
func NewTable() Table {
	return Table{
		leases:  cow.NewTable[sessionKey, *Lease](),
		states:  cow.NewTable[sessionKey, State](),
		holds:   holdTable{table: cow.NewTable[core.ID, Hold]()},
		results: cow.NewTable[core.ID, StoredResult](),
		recalls: cow.NewTable[core.ID, recall](),
		timers:  cow.NewIndex[timer, struct{}](),
		keys:    newKeyIndex(),
		ledger:  quota.NewLedger(),
		cache:   make([]cachedState, cacheSize),

		requests:      newRequests(),
		recallsByTime: cow.NewIndex[recallKey, struct{}](),
	}
}

// Open starts a session at clock and returns its id. epoch is the epoch of its stream, or 0 for a
// session without a stream.
func (t *Table) Open(l Lease, epoch uint64, clock core.Clock) core.SessionID {
	t.lastID++
	t.leases.Put(sessionKey(t.lastID), &l)
	c := t.slot(t.lastID)
	t.write(c)
	*c = cachedState{session: t.lastID, state: State{Epoch: epoch, RenewedAt: clock, lease: &l}, dirty: true}
	t.count(t.lastID, &l)
	t.setLeaseTimer(t.lastID, t.dueAt(t.lastID))
	return t.lastID
}

// count counts a live session.
func (t *Table) count(s core.SessionID, l *Lease) {
	t.charge(l, 1)
	if l.Key != nil {
		t.keys.add(s, l.Key)
	} else {
		t.numLive++
	}
}

// LastID returns the id of the session that was opened last.
func (t *Table) LastID() core.SessionID { return t.lastID }

// SkipTo makes the next session get an id above last.
func (t *Table) SkipTo(last core.SessionID) { t.lastID = max(t.lastID, last) }

// Lease returns the lease of a session, which may have ended.
func (t *Table) Lease(s core.SessionID) (Lease, bool) {
	l, ok := t.leases.Get(sessionKey(s))
	if !ok {
		return Lease{}, false
	}
	return *l, true
}

// Metadata returns what the client of a session says about itself. The session may have ended.
func (t *Table) Metadata(s core.SessionID) string {
	if c := t.slot(s); c.session == s && s != 0 {
		return c.state.lease.Metadata
	}
	l, _ := t.Lease(s)
	return l.Metadata
}

// State returns the state of a session, which may have ended.
func (t *Table) State(s core.SessionID) (State, bool) {
	c := t.load(s)
	if c == nil {
		return State{}, false
	}
	return c.state, true
}

// Live returns the state of a session. ok is false if the session has ended.
func (t *Table) Live(s core.SessionID) (State, bool) {
	st, ok := t.State(s)
	return st, ok && !st.Ended
}

// Unary reports whether the client of a session makes calls without a stream, so that they have
// request ids. The session may have ended.
func (t *Table) Unary(s core.SessionID) bool {
	c := t.load(s)
	return c != nil && c.state.Epoch == 0 && c.state.lease.Key == nil
}

// RequestID returns the request id of a call, or "" if the session has a stream.
func (t *Table) RequestID(id core.ID) string {
	if !t.Unary(id.Session) {
		return ""
	}
	name, _ := t.requests.ids.Get(id)
	return name
}

// Attach moves a session to the stream with the given epoch.
func (t *Table) Attach(s core.SessionID, epoch uint64) { t.modify(s).Epoch = epoch }

// UseSeq records that id.Seq is the last seq that the session has used.
func (t *Table) UseSeq(id core.ID) { t.modify(id.Session).LastSeq = id.Seq }

// Renew renews a lease at clock. It moves the session's timer only if the timer would fire in the first
// half of the new lease. So most renewals leave the timer alone, and yet the timer of a session that
// keeps renewing never fires, which would cost an entry of the log.
func (t *Table) Renew(s core.SessionID, clock core.Clock) {
	st := t.modify(s)
	st.RenewedAt = clock
	stands := st.timerAt
	if ends := t.dueAt(s); stands-clock < (ends-clock)/2 {
		t.setLeaseTimer(s, ends)
	}
}

// Expired reports whether a live session's lease had run out by clock.
func (t *Table) Expired(s core.SessionID, clock core.Clock) bool {
	_, live := t.Live(s)
	return live && t.dueAt(s) <= clock
}

// Revoke marks a session as revoked: its renewals are refused from now on.
func (t *Table) Revoke(s core.SessionID) { t.modify(s).Revoked = true }

// End ends a session at clock. The caller has removed its waits and released its holds; the
// remaining holds are in their lock-delay. The session is forgotten after GracePeriod and after its
// last lock-delay, so that a description of an object can say whose hold delays it. The time is
// stored and not derived from the remaining holds, because a node that restores a snapshot in
// between must come to the same time. A key session is forgotten at once.
func (t *Table) End(s core.SessionID, clock core.Clock) {
	t.charge(t.load(s).state.lease, -1)
	if k := t.Key(s); k != nil {
		t.keys.remove(k)
		t.remove(s) // it has no stored results
		return
	}
	forget := clock + core.Clock(GracePeriod)
	for _, h := range t.HoldsOf(s) {
		forget = max(forget, h.DelayedUntil+1) // the timer of the hold fires first
	}
	t.forgetRequests(s)
	st := t.modify(s)
	st.Ended, st.ForgetAt = true, forget
	t.numLive--
	t.setLeaseTimer(s, forget)
}

// Forget removes an ended session and its stored results.
func (t *Table) Forget(s core.SessionID) {
	for _, id := range collectKeys(t.ResultsOf(s)) {
		t.results.Delete(id)
	}
	t.remove(s)
}

// remove removes the lease, the state and the timer of a session.
func (t *Table) remove(s core.SessionID) {
	t.stopLeaseTimer(s)
	*t.slot(s) = cachedState{}
	t.leases.Delete(sessionKey(s))
	t.states.Delete(sessionKey(s))
}

// AddWait counts a call that begins to wait.
func (t *Table) AddWait(id core.ID) { t.addOpenCalls(id, 1) }

// RemoveWait counts a call that no longer waits.
func (t *Table) RemoveWait(id core.ID) { t.addOpenCalls(id, -1) }

// AddHold stores the hold of a call.
func (t *Table) AddHold(id core.ID, h Hold) {
	t.holds.add(id, h)
	t.addOpenCalls(id, 1)
}

// UpdateHold replaces the hold of a call.
func (t *Table) UpdateHold(id core.ID, h Hold) {
	t.holds.replace(id, h)
	if h.DelayedUntil != 0 {
		t.endRecall(id)
	}
}

// RemoveHold removes the hold of a call. ok is false if the call holds nothing.
func (t *Table) RemoveHold(id core.ID) (Hold, bool) {
	h, ok := t.holds.remove(id)
	if ok {
		t.addOpenCalls(id, -1)
		t.endRecall(id)
	}
	return h, ok
}

// StoreResult stores the result of a call until the client acknowledges it.
func (t *Table) StoreResult(id core.ID, k StoredResult) {
	if _, had := t.results.Put(id, k); had {
		panic("session: the call has a result already")
	}
	t.addOpenCalls(id, 1)
	t.modify(id.Session).resultBytes += int64(len(k.Data))
}

// AddHeldBytes counts n bytes of data that a call got with its hold. n is negative when the hold
// ends. The data itself is stored with the object.
func (t *Table) AddHeldBytes(id core.ID, n int) { t.modify(id.Session).heldBytes += int64(n) }

// AtByteLimit reports whether a session has reached MaxDataBytes. A session without a stream never
// does, because it is sent only what it asks for.
func (t *Table) AtByteLimit(s core.SessionID) bool {
	c := t.load(s)
	return c != nil && c.state.Epoch != 0 && c.state.resultBytes+c.state.heldBytes >= MaxDataBytes
}

// Ack removes the stored results of a session's seqs from first to last.
func (t *Table) Ack(s core.SessionID, first, last core.Seq) {
	for {
		id, ok := t.results.First(core.ID{Session: s, Seq: first})
		if !ok || id.Session != s || id.Seq > last {
			return
		}
		k, _ := t.results.Delete(id)
		t.addOpenCalls(id, -1)
		t.modify(s).resultBytes -= int64(len(k.Data))
	}
}

// Hold returns the hold of a call.
func (t *Table) Hold(id core.ID) (Hold, bool) { return t.holds.get(id) }

// Result returns the stored result of a call.
func (t *Table) Result(id core.ID) (StoredResult, bool) { return t.results.Get(id) }

// HoldsOf yields the holds of a session, ordered by seq. They must not change meanwhile.
func (t *Table) HoldsOf(s core.SessionID) iter.Seq2[core.ID, Hold] {
	return t.holds.of(s)
}

// ResultsOf yields the stored results of a session, ordered by seq. They must not change meanwhile.
func (t *Table) ResultsOf(s core.SessionID) iter.Seq2[core.ID, StoredResult] {
	return ofSession(&t.results, s)
}

// Holds yields all holds, ordered by session and seq.
func (t *Table) Holds() iter.Seq2[core.ID, Hold] { return t.holds.flushed().All() }

// ScanHolds yields the holds from the given session on. The table must not change meanwhile.
func (t *Table) ScanHolds(from core.SessionID) iter.Seq2[core.ID, Hold] {
	return t.holds.flushed().Scan(core.ID{Session: from})
}

// Sessions yields all sessions, including those that have ended.
func (t *Table) Sessions() iter.Seq2[core.SessionID, State] {
	t.flush()
	return func(yield func(core.SessionID, State) bool) {
		for n, st := range t.states.All() {
			if !yield(core.SessionID(n), st) {
				return
			}
		}
	}
}

// Len returns the number of live sessions, without key sessions, and the number of holds.
func (t *Table) Len() (sessions, holds int64) { return t.numLive, int64(t.holds.len()) }

// slot returns the only slot in which the state of a session can be.
func (t *Table) slot(s core.SessionID) *cachedState { return &t.cache[s%cacheSize] }

// load puts the state of a session into its slot. It returns nil if there is no such session.
func (t *Table) load(s core.SessionID) *cachedState {
	c := t.slot(s)
	if c.session == s && s != 0 {
		return c
	}
	st, ok := t.states.Get(sessionKey(s))
	if !ok {
		return nil
	}
	t.write(c)
	*c = cachedState{session: s, state: st}
	return c
}

// modify returns the state of a session for a change. The pointer is valid until the next call of
// any method.
func (t *Table) modify(s core.SessionID) *State {
	c := t.load(s)
	if c == nil {
		panic("session: unknown session")
	}
	c.dirty = true
	return &c.state
}

// flush writes all cached states to the table.
func (t *Table) flush() {
	for i := range t.cache {
		t.write(&t.cache[i])
	}
}

// write writes a cached state to the table, unless the table has it.
func (t *Table) write(c *cachedState) {
	if c.dirty {
		t.states.Put(sessionKey(c.session), c.state)
		c.dirty = false
	}
}

func (t *Table) addOpenCalls(id core.ID, n int32) { t.modify(id.Session).OpenCalls += n }

func ofSession[V cow.Record](t *cow.Table[core.ID, V], s core.SessionID) iter.Seq2[core.ID, V] {
	return func(yield func(core.ID, V) bool) {
		for id, v := range t.Scan(core.ID{Session: s}) {
			if id.Session != s || !yield(id, v) {
				return
			}
		}
	}
}

// collectKeys returns the keys of a sequence, for loops that change the table: it must not change
// during an iteration.
func collectKeys[K, V any](seq iter.Seq2[K, V]) (keys []K) {
	for k := range seq {
		keys = append(keys, k)
	}
	return keys
}
