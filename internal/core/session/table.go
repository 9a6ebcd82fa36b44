package session

import (
	"iter"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
)

// These limits are constants, because every node must enforce the same values (rule H1).
const (
	// GracePeriod is how long stored results are kept after their session ends, in nanoseconds.
	GracePeriod = int64(time.Minute)

	// A call is open if it is waiting, has a hold, or has a stored result. A new call is rejected if
	// the session's open calls have reached the limit for what the call would do (rule B3).
	MaxOpenCalls      = 65_536 // for a call that waits; a release has twice this limit
	MaxCallsForHold   = 81_920 // for a call that acquires a hold without waiting
	MaxCallsForResult = 98_304 // for any other call that stores a result

	// MaxHeldBytes limits the channel elements that a session holds, and MaxDataBytes limits the data
	// in its stored results. Each limit is checked before data is added, so the total can exceed it by
	// one value.
	MaxHeldBytes = 8 << 20
	MaxDataBytes = 4 << 20
)

// cacheSize is the number of slots in the state cache and in the hold cache. Together, the caches use
// 90 KB.
const cacheSize = 512

// A Table stores all sessions. Use NewTable to create one. It is not safe for concurrent use, even for
// reads, because reads may update the cache. Copies are independent.
type Table struct {
	leases  cow.Table[sessionKey, *Lease]
	states  cow.Table[sessionKey, State]
	holds   holdTable
	results cow.Table[core.ID, StoredResult]
	recalls cow.Table[core.ID, recall]
	lastID  core.SessionID
	cache   []cachedState // a write-back cache of states; see load

	requests requests // for sessions without a stream
	used     usedIDs  // likewise

	limitsData bool // see EnableDataLimits

	// These fields are derived from the records. Snapshots omit them, and Restore rebuilds them.
	data          sharedData
	numLive       int64 // live sessions, excluding key sessions
	keys          keyIndex
	ledger        *quota.Ledger
	timers        cow.Index[timer, struct{}]
	recallsByTime cow.Index[recallKey, struct{}]
	heldBytes     cow.Index[Source, int64]
}

// A cachedState is one slot in a write-back cache of session states. A single call updates its
// session's state several times, and another call often follows soon after. Without the cache, each
// update would write to the table and recompute a hash. Methods that read the states table directly
// must call flush first.
type cachedState struct {
	session core.SessionID // 0 if the slot is empty
	state   State
	dirty   bool // not yet written to the table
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
		used:          newUsedIDs(),
		data:          sharedData{uses: cow.NewIndex[dataUse, struct{}]()},
		recallsByTime: cow.NewIndex[recallKey, struct{}](),
		heldBytes:     cow.NewIndex[Source, int64](),
	}
}

// Open starts a session at the given time and returns its ID. The epoch is 0 for a session without a
// stream.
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

// count adds a live session to the counters and to its client's quota usage.
func (t *Table) count(s core.SessionID, l *Lease) {
	t.charge(l, 1)
	if l.Key != nil {
		t.keys.add(s, l.Key)
	} else {
		t.numLive++
	}
}

// LastID returns the ID of the most recently opened session.
func (t *Table) LastID() core.SessionID { return t.lastID }

// SkipTo ensures that future session IDs are greater than last.
func (t *Table) SkipTo(last core.SessionID) { t.lastID = max(t.lastID, last) }

// Lease returns a session's lease, even if the session has ended.
func (t *Table) Lease(s core.SessionID) (Lease, bool) {
	l, ok := t.leases.Get(sessionKey(s))
	if !ok {
		return Lease{}, false
	}
	return *l, true
}

// Metadata returns a session's client-supplied metadata, even if the session has ended.
func (t *Table) Metadata(s core.SessionID) string {
	if c := t.slot(s); c.session == s && s != 0 {
		return c.state.lease.Metadata
	}
	l, _ := t.Lease(s)
	return l.Metadata
}

// State returns a session's state, even if the session has ended.
func (t *Table) State(s core.SessionID) (State, bool) {
	c := t.load(s)
	if c == nil {
		return State{}, false
	}
	return c.state, true
}

// Live returns a session's state and reports whether the session is still alive.
func (t *Table) Live(s core.SessionID) (State, bool) {
	st, ok := t.State(s)
	return st, ok && !st.Ended
}

// Unary reports whether a session uses unary calls with request IDs instead of a stream. It also works
// for ended sessions.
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

// UseSeq records that id.Seq is the last seq that the session has used. In a session without a stream,
// the data of all earlier calls becomes old (rule B10).
func (t *Table) UseSeq(id core.ID) {
	st := t.modify(id.Session)
	if st.LastSeq = id.Seq; st.Epoch == 0 {
		t.setOldBytes(id.Session, st.ResultBytes())
	}
}

// Renew renews a lease at the given time. To keep renewals cheap, it reschedules the session's timer
// only if the timer is due within half a TTL. Because clients renew at intervals shorter than half a
// TTL, a healthy session's timer is always rescheduled before it fires. This avoids the log entry that
// firing a timer requires.
func (t *Table) Renew(s core.SessionID, clock core.Clock) {
	st := t.modify(s)
	st.RenewedAt = clock
	stands := st.timerAt
	if ends := t.dueAt(s); stands-clock < (ends-clock)/2 {
		t.setLeaseTimer(s, ends)
	}
}

// Expired reports whether a live session's lease has expired as of the given time.
func (t *Table) Expired(s core.SessionID, clock core.Clock) bool {
	_, live := t.Live(s)
	return live && t.dueAt(s) <= clock
}

// Revoke marks a session as revoked, so that future renewals are rejected.
func (t *Table) Revoke(s core.SessionID) { t.modify(s).Revoked = true }

// End ends a session at the given time. The caller must already have cancelled the session's waiting
// calls and released its holds. Only holds in their lock-delay may remain.
//
// The session's records are kept until both GracePeriod and all its lock-delays have elapsed, so that
// users who inspect a delayed lock can see which session held it. A key session is removed
// immediately.
//
// End stores the time at which the records will be removed, so that all nodes agree on it. A node
// cannot recompute that time after restoring a snapshot, because the holds that determined it might be
// gone by then.
func (t *Table) End(s core.SessionID, clock core.Clock) {
	t.charge(t.load(s).state.lease, -1)
	if k := t.Key(s); k != nil {
		t.keys.remove(k)
		t.remove(s) // a key session has no stored results to keep
		return
	}
	forget := clock + core.Clock(GracePeriod)
	for _, h := range t.HoldsOf(s) {
		forget = max(forget, h.DelayedUntil+1) // let the hold's timer fire first
	}
	t.forgetRequests(s)
	t.forgetUsedIDs(s)
	st := t.modify(s)
	st.Ended, st.ForgetAt = true, forget
	t.numLive--
	t.setLeaseTimer(s, forget)
}

// Forget removes an ended session and its stored results.
func (t *Table) Forget(s core.SessionID) {
	for _, id := range collectKeys(t.ResultsOf(s)) {
		k, _ := t.results.Delete(id)
		t.removeData(id, k.Data)
	}
	t.remove(s)
}

// remove deletes a session's lease, state and timer.
func (t *Table) remove(s core.SessionID) {
	t.stopLeaseTimer(s)
	*t.slot(s) = cachedState{}
	t.leases.Delete(sessionKey(s))
	t.states.Delete(sessionKey(s))
}

// AddWait increments a session's count of open calls when one of its calls starts waiting.
func (t *Table) AddWait(id core.ID) { t.addOpenCalls(id, 1) }

// RemoveWait undoes AddWait when the call stops waiting.
func (t *Table) RemoveWait(id core.ID) { t.addOpenCalls(id, -1) }

// AddHold stores a call's hold.
func (t *Table) AddHold(id core.ID, h Hold) {
	t.holds.add(id, h)
	t.addOpenCalls(id, 1)
}

// UpdateHold replaces a call's hold.
func (t *Table) UpdateHold(id core.ID, h Hold) {
	t.holds.replace(id, h)
	if h.DelayedUntil != 0 {
		t.endRecall(id)
	}
}

// RemoveHold removes and returns a call's hold, and reports whether there was one.
func (t *Table) RemoveHold(id core.ID) (Hold, bool) {
	h, ok := t.holds.remove(id)
	if ok {
		t.addOpenCalls(id, -1)
		t.endRecall(id)
	}
	return h, ok
}

// StoreResult stores a call's result until the client acknowledges it.
func (t *Table) StoreResult(id core.ID, k StoredResult) {
	k.Data = t.addData(id, k.Data)
	if _, had := t.results.Put(id, k); had {
		panic("session: the call has a result already")
	}
	t.addOpenCalls(id, 1)
	t.modify(id.Session).resultBytes += int32(len(k.Data))
}

// AtByteLimit reports whether a session's results and held elements together have reached
// MaxDataBytes, which is the limit before state machine version 10. It does not apply to sessions
// without a stream, which receive data only on request.
func (t *Table) AtByteLimit(s core.SessionID) bool {
	c := t.load(s)
	return c != nil && c.state.Epoch != 0 && c.state.ResultBytes()+c.state.heldBytes >= MaxDataBytes
}

// Ack removes a session's stored results whose sequence numbers are in the range [first, last].
func (t *Table) Ack(s core.SessionID, first, last core.Seq) {
	for {
		id, ok := t.results.First(core.ID{Session: s, Seq: first})
		if !ok || id.Session != s || id.Seq > last {
			return
		}
		k, _ := t.results.Delete(id)
		t.removeData(id, k.Data)
		t.addOpenCalls(id, -1)
		t.modify(s).resultBytes -= int32(len(k.Data))
	}
}

// Hold returns a call's hold.
func (t *Table) Hold(id core.ID) (Hold, bool) { return t.holds.get(id) }

// Result returns a call's stored result.
func (t *Table) Result(id core.ID) (StoredResult, bool) { return t.results.Get(id) }

// HoldsOf yields a session's holds, ordered by sequence number. The holds must not be modified during
// iteration.
func (t *Table) HoldsOf(s core.SessionID) iter.Seq2[core.ID, Hold] {
	return t.holds.of(s)
}

// ResultsOf yields a session's stored results, ordered by sequence number. The results must not be
// modified during iteration.
func (t *Table) ResultsOf(s core.SessionID) iter.Seq2[core.ID, StoredResult] {
	return ofSession(&t.results, s)
}

// Holds yields all holds, ordered by session and seq.
func (t *Table) Holds() iter.Seq2[core.ID, Hold] { return t.holds.flushed().All() }

// ScanHolds yields holds in ID order, starting at the given session. The table must not be modified
// during iteration.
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

// Len returns the number of live sessions, excluding key sessions, and the number of holds.
func (t *Table) Len() (sessions, holds int64) { return t.numLive, int64(t.holds.len()) }

// slot returns the cache slot that a session maps to.
func (t *Table) slot(s core.SessionID) *cachedState { return &t.cache[s%cacheSize] }

// load loads a session's state into the cache and returns its slot, or nil if the session does not
// exist.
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

// modify returns a session's state for the caller to update. The pointer is valid until the next
// method call on t.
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

// write writes a cached state to the table if it is dirty.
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

// collectKeys collects the keys of a sequence into a slice, so that the caller can modify the table
// while looping over them.
func collectKeys[K, V any](seq iter.Seq2[K, V]) (keys []K) {
	for k := range seq {
		keys = append(keys, k)
	}
	return keys
}
