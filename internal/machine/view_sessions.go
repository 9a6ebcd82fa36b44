package machine

import (
	"iter"

	"coordd.dev/internal/waitqueue"
)

// SearchSessions returns a page of the live sessions that match, ordered by id, and the number of all
// that do. It leaves out key sessions. If matches is nil, all sessions match.
func (v View) SearchSessions(page Page, matches func(id waitqueue.SessionID, metadata string) bool) (found []SessionInfo, total int64) {
	var ids []waitqueue.SessionID
	keys, _ := v.m.sessions.NumKeys()
	for id, st := range v.m.sessions.Sessions() {
		if matches == nil && total >= page.Offset+page.Limit {
			total, _ = v.m.sessions.Len()
			break
		}
		if st.Ended || keys > 0 && st.IsKey() || matches != nil && !matches(id, st.Metadata()) {
			continue
		}
		if page.has(total) {
			ids = append(ids, id)
		}
		total++
	}
	for _, id := range ids {
		info, _ := v.Session(id)
		found = append(found, info)
	}
	return found, total
}

// Session describes a session, which may be a key session. ok is false if it is not live.
func (v View) Session(id waitqueue.SessionID) (info SessionInfo, ok bool) {
	st, live := v.m.sessions.Live(id)
	if !live {
		return SessionInfo{}, false
	}
	l, _ := v.m.sessions.Lease(id)
	return SessionInfo{
		ID: id, Metadata: l.Metadata, TTL: l.TTL, Remaining: max(leaseRemaining(l, st, v.m.clock), 0),
		Holds: countCalls(v.m.sessions.ScanHolds(id), id), Waits: countCalls(v.m.queues.Scan(id), id), Revoked: st.Revoked,
	}, true
}

// countCalls returns how many of the first calls belong to a session.
func countCalls[V any](calls iter.Seq2[waitqueue.ID, V], of waitqueue.SessionID) (n int64) {
	for id := range calls {
		if id.Session != of {
			break
		}
		n++
	}
	return n
}
