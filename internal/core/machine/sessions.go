package machine

import (
	"iter"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// attach opens a session, moves a session to a new stream, or replaces a session with a new one (rule
// B1).
func (m *Machine) attach(a *Attach) {
	var refusal Refusal
	var wait int64
	switch {
	case m.cluster == "":
		refusal = RefusedUnready
	case !validRanges(a.Wanted):
		refusal = RefusedInvalid
	case a.Session != 0:
		refusal = m.resume(a)
	default:
		if refusal, wait = m.checkOpensAt(); refusal == 0 {
			refusal = m.openSession(a)
		}
	}
	var limit string
	if refusal == RefusedLimit {
		_, limit = m.admitSession(a.Client)
	}
	if refusal != 0 {
		m.emit(Event{
			Type: EventRefused, Session: a.Session, Instance: a.Instance, Epoch: a.Epoch,
			Refusal: refusal, OpensIn: wait, Data: limit,
		})
	}
}

// resume moves a session to a new stream. It responds to the calls that the client listed in its
// Attach command, and cancels or releases all other calls (rule B1).
func (m *Machine) resume(a *Attach) Refusal {
	st, live := m.sessions.Live(a.Session)
	if !live {
		if st.Revoked {
			return RefusedRevoked
		}
		return RefusedOver
	}
	if !m.owns(a.Session, a.Secret, a.Instance) {
		return RefusedNotYours
	}
	if a.Epoch <= st.Epoch {
		return RefusedOldEpoch
	}
	m.sessions.Attach(a.Session, a.Epoch)
	m.releaseUnlisted(a.Session, a.Wanted, st.LastSeq)
	m.emit(Event{
		Type: EventAttached, Session: a.Session, Instance: a.Instance, Epoch: a.Epoch,
		Last: st.LastSeq,
	})
	seqs := slices.Collect(wantedSeqs(a.Wanted, st.LastSeq))
	if m.resumed == nil {
		m.resumed = map[core.SessionID]listedSeqs{}
	}
	m.resumed[a.Session] = listedSeqs{seqs, st.LastSeq}
	m.events = slices.Grow(m.events, len(seqs)) // events are large, and there may be MaxWanted of them
	for _, seq := range seqs {
		m.answerRetry(core.ID{Session: a.Session, Seq: seq})
	}
	if st.Revoked {
		m.recallHolds(a.Session)
		return 0
	}
	for id := range m.sessions.RecallsOf(a.Session) {
		m.answer(id, core.Recalled, 0)
	}
	return 0
}

// openSession opens a session. If the new session replaces an old one, openSession also ends the old
// session. Replacing a live session is allowed even if the session limit has been reached, so that a
// client is never locked out by a session that it can no longer use.
func (m *Machine) openSession(a *Attach) Refusal {
	if a.TTL < MinTTL || a.TTL > MaxTTL || len(a.Metadata) > core.MaxMetadata || a.Epoch == 0 {
		return RefusedInvalid
	}
	old, known := m.sessions.State(a.Replaces) // known is false if a.Replaces is 0
	if known && !m.owns(a.Replaces, a.ReplacesSecret, a.Instance) {
		return RefusedNotYours
	}
	replacesLive := known && !old.Ended
	client, limit := m.admitSession(a.Client)
	if limit != "" && !replacesLive {
		return RefusedLimit
	}
	e := Event{
		Type: EventAttached, Instance: a.Instance, Epoch: a.Epoch,
		ReplacedLast: old.LastSeq, ReplacedGone: a.Replaces != 0 && !known,
	}
	if replacesLive {
		m.endSession(a.Replaces, EndReplaced)
	}
	if known {
		e.Replaced = m.replacedOutcomes(a.Replaces, a.Wanted, old.LastSeq)
	}
	e.Session = m.sessions.Open(session.Lease{
		Secret: a.Secret, Instance: a.Instance, TTL: a.TTL, Metadata: a.Metadata, Client: client,
	}, a.Epoch, m.clock)
	m.sessionOpened()
	m.emit(e)
	return 0
}

// replacedOutcomes returns the outcomes of the listed calls, which belong to a session that has ended.
// Each outcome is the call's stored result, or Over if no result was stored.
func (m *Machine) replacedOutcomes(s core.SessionID, ranges []Range, last core.Seq) []Outcome {
	var out []Outcome
	for seq := range wantedSeqs(ranges, last) {
		o := Outcome{Seq: seq, StoredResult: session.StoredResult{Code: core.Over}}
		if k, ok := m.sessions.Result(core.ID{Session: s, Seq: seq}); ok {
			o.StoredResult = k
		}
		out = append(out, o)
	}
	return out
}

// owns reports whether a client with this secret and instance owns a session.
func (m *Machine) owns(s core.SessionID, secret Secret, instance uint64) bool {
	l, ok := m.sessions.Lease(s)
	return ok && instance != 0 && l.Instance == instance && l.Secret == secret
}

// releaseUnlisted cancels or releases every call that the client did not list when it reattached to
// its session. The client has either abandoned those calls or never learned that they succeeded.
func (m *Machine) releaseUnlisted(s core.SessionID, ranges []Range, last core.Seq) {
	for _, id := range unlisted(m.queues.OfSession(s), ranges) {
		m.cancelWait(id)
	}
	for _, id := range unlisted(m.holdsToResume(s, last), ranges) {
		m.giveUp(id, false)
	}
	for _, id := range unlisted(m.sessions.ResultsOf(s), ranges) {
		m.sessions.Ack(s, id.Seq, id.Seq)
	}
}

// listedSeqs records the calls listed by an Attach, and the session's last seq at that time.
type listedSeqs struct {
	seqs []core.Seq
	last core.Seq
}

// holdsToResume yields a session's active holds.
//
// Scanning all of a session's holds is expensive, because they include released holds whose minimum hold time
// has not yet elapsed. If a log entry contains several Attach commands for one session, only the first does a
// full scan (rule H4). Each Attach releases every hold that it does not list. The next Attach therefore only
// needs to check the calls that the previous one listed, and any newer calls.
func (m *Machine) holdsToResume(s core.SessionID, last core.Seq) iter.Seq2[core.ID, session.Hold] {
	listed, ok := m.resumed[s]
	if !ok {
		return m.activeHolds(s)
	}
	for seq := listed.last + 1; seq <= last; seq++ {
		listed.seqs = append(listed.seqs, seq)
	}
	return func(yield func(core.ID, session.Hold) bool) {
		for _, seq := range listed.seqs {
			id := core.ID{Session: s, Seq: seq}
			if h, active := m.activeHold(id); active && !yield(id, h) {
				return
			}
		}
	}
}

// unlisted returns the calls whose seqs are in none of the ranges.
func unlisted[V any](calls iter.Seq2[core.ID, V], ranges []Range) []core.ID {
	var ids []core.ID
	for id := range calls {
		_, in := slices.BinarySearchFunc(ranges, id.Seq, func(r Range, seq core.Seq) int {
			switch {
			case r.Last < seq:
				return -1
			case r.First > seq:
				return 1
			}
			return 0
		})
		if !in {
			ids = append(ids, id)
		}
	}
	return ids
}

// validRanges reports whether ranges are ascending, begin above 0, and contain at most MaxWanted
// seqs.
func validRanges(ranges []Range) bool {
	last, n := core.Seq(0), uint64(0)
	for _, r := range ranges {
		if r.First <= last || r.Last < r.First || r.Last >= maxToken {
			return false
		}
		last = r.Last
		if n += uint64(r.Last-r.First) + 1; n > MaxWanted {
			return false
		}
	}
	return true
}

// wantedSeqs yields the sequence numbers in the given ranges, omitting any that are greater than last.
func wantedSeqs(ranges []Range, last core.Seq) iter.Seq[core.Seq] {
	return func(yield func(core.Seq) bool) {
		for _, r := range ranges {
			for seq := r.First; seq <= min(r.Last, last); seq++ {
				if !yield(seq) {
					return
				}
			}
		}
	}
}

// checkOpensAt rejects new sessions if the cluster was recently restored from a backup and is still
// waiting for the old leases to expire. It also returns the time remaining, in nanoseconds.
func (m *Machine) checkOpensAt() (refusal Refusal, wait int64) {
	if m.clock < m.opensAt {
		return RefusedRestored, int64(m.opensAt - m.clock)
	}
	return 0, 0
}

// sessionOpened records that the cluster is now in use. It clears the post-restore waiting period and
// discards any restore in progress.
func (m *Machine) sessionOpened() {
	m.opensAt = 0
	if m.staged.id != "" {
		m.staged = newStagedSnapshot("")
	}
}

// endSession ends a live session, cancels its waiting calls and releases its holds. Holds with a
// lock-delay or minimum hold time might be released later; see keptUntil. If this unblocks any
// waiters, endSession marks them as runnable but does not serve them.
func (m *Machine) endSession(s core.SessionID, why Ending) {
	for _, id := range unlisted(m.queues.OfSession(s), nil) {
		m.cancelWait(id)
	}
	m.returnBalances(s)
	holds := unlisted(m.sessions.HoldsOf(s), nil)
	m.changes = slices.Grow(m.changes, len(holds)) // a Change is large, so grow the slice only once
	for _, id := range holds {
		switch h, active := m.activeHold(id); {
		case !active && why != EndRevoked: // already released, but retained for its minimum hold time or lock-delay
		case m.keptUntil(id, &h, why) > m.clock:
			m.startLockDelay(id, h, why)
		default:
			m.release(id, why)
		}
	}
	if m.sessions.Key(s) != nil { // a key session has no client to notify
		m.sessions.End(s, m.clock)
		return
	}
	st, _ := m.sessions.State(s)
	e := Event{Type: EventEnded, Session: s, Refusal: RefusedOver, Ending: why}
	if why == EndRevoked || st.Revoked {
		e.Refusal = RefusedRevoked
	}
	m.emit(e)
	if why == EndRevoked {
		m.sessions.Revoke(s)
	}
	m.sessions.End(s, m.clock)
	if why == EndLeft && count(m.sessions.HoldsOf(s)) == 0 {
		m.sessions.Forget(s)
	}
}

// revoke revokes a session. It either ends the session immediately or asks the client to release its
// holds (rule A6).
func (m *Machine) revoke(r *Revoke) core.Code {
	if _, live := m.sessions.Live(r.Session); !live {
		return core.NotFound
	}
	key := m.sessions.Key(r.Session)
	if r.Now || key != nil && key.Place {
		m.endSession(r.Session, EndRevoked)
		return core.Done
	}
	m.sessions.Revoke(r.Session)
	if m.version >= core.VersionOfRevokedWaits && m.sessions.Unary(r.Session) {
		m.cancelAcquisitions(r.Session)
	}
	if key == nil { // a Redis client finds out when it next tries to extend its key
		m.recallHolds(r.Session)
	}
	return core.Done
}

// recallHolds asks a session's client to release all of its holds.
func (m *Machine) recallHolds(s core.SessionID) {
	for id := range m.activeHolds(s) {
		m.answer(id, core.Recalled, 0)
	}
}
