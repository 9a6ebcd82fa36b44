package query

import (
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
)

// SearchSessions returns a page of matching live sessions, ordered by ID, along with the total number
// of matches. Sessions that represent Redis keys are excluded. If matches is nil, all sessions match.
func SearchSessions(state machine.View, page machine.Page, matches func(id core.SessionID, metadata string) bool) (found []machine.SessionInfo, total int64) {
	v := view{machine.TablesOf(state)}
	var ids []core.SessionID
	sessions := v.liveSessions()
	if matches != nil {
		sessions = prefetch(sessions, func(s *leasedSession) string { return s.lease.Metadata })
	}
	for s := range sessions {
		if matches == nil && total >= page.Offset+page.Limit {
			total, _ = v.SessionTable.Len()
			break
		}
		if matches != nil && !matches(s.id, s.lease.Metadata) {
			continue
		}
		if page.Includes(total) {
			ids = append(ids, s.id)
		}
		total++
	}
	for _, id := range ids {
		info, _ := v.Session(id)
		found = append(found, info)
	}
	return found, total
}

type leasedSession struct {
	id    core.SessionID
	lease *session.Lease
}

// liveSessions yields all live sessions except those that represent Redis keys.
func (v view) liveSessions() iter.Seq[leasedSession] {
	keys, _ := v.SessionTable.NumKeys() // if there are no keys, the scan can skip reading leases
	return func(yield func(leasedSession) bool) {
		for id, st := range v.SessionTable.Sessions() {
			if !st.Ended && (keys == 0 || !st.IsKey()) && !yield(leasedSession{id, st.Lease()}) {
				return
			}
		}
	}
}

// unarySessions yields the sessions in ids that have no stream, including sessions that have ended.
func (v view) unarySessions(ids []core.SessionID) iter.Seq[leasedSession] {
	return func(yield func(leasedSession) bool) {
		for _, id := range ids {
			if st, ok := v.SessionTable.State(id); ok && st.Epoch == 0 && !yield(leasedSession{id, st.Lease()}) {
				return
			}
		}
	}
}
