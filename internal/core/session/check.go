package session

import (
	"errors"
	"fmt"
	"maps"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
)

// Check verifies the timers, derived fields and running hashes. The calls map contains the expected
// timers for waiting calls and for holds in their lock-delay.
func (t *Table) Check(calls map[core.ID]core.Clock) error {
	t.flush()
	found := 0
	for a := range t.timers.All() {
		if a.id.Seq != 0 {
			if at, ok := calls[a.id]; !ok || at != a.at {
				return fmt.Errorf("the timer of %v is set to %d, should be %d (exists: %v)", a.id, a.at, at, ok)
			}
			found++
			continue
		}
		if err := t.checkTimer(a); err != nil {
			return err
		}
	}
	if found != len(calls) {
		return fmt.Errorf("%d calls have a timer, %d should", found, len(calls))
	}
	if n := t.timers.Len() - found; n != t.states.Len() || n != t.leases.Len() {
		return fmt.Errorf("there are %d timers, %d states and %d leases of sessions", n, t.states.Len(), t.leases.Len())
	}
	for s, st := range t.states.All() {
		if l, ok := t.leases.Get(s); !ok || l != st.lease {
			return fmt.Errorf("the state of session %v refers to a wrong lease", core.SessionID(s))
		}
	}
	return errors.Join(t.leases.Check(), t.states.Check(), t.holds.flushed().Check(), t.results.Check(), t.recalls.Check(),
		t.checkRequests(), t.checkUsedIDs(), t.checkBytes(), t.checkKeys(), t.checkRecalls())
}

// checkBytes verifies the fields that are derived from the data of the results.
func (t *Table) checkBytes() error {
	r := &t.requests
	bytes, old := map[core.SessionID]int64{}, map[core.SessionID]int64{}
	uses, withData, byOldData := map[dataUse]struct{}{}, map[endKey]core.Seq{}, map[oldDataKey]struct{}{}
	want, seen := sharedData{uses: t.data.uses}, map[string]bool{}
	count := func(id core.ID, data string) {
		if data == "" {
			return
		}
		n := int64(len(data))
		bytes[id.Session] += n
		want.bytes += n
		uses[dataUse{data, id}] = struct{}{}
		if !seen[data] {
			seen[data], want.distinct = true, cow.Total(want.distinct, cow.Size{Memory: cow.Allocated(n), Encoded: n})
		}
	}
	for id, k := range t.results.All() {
		count(id, k.Data)
	}
	for at, a := range r.records.All() {
		if count(core.ID{Session: at.session, Seq: a.Seq}, a.Data); a.Data != "" {
			withData[endKey{at.session, a.EndNumber}] = a.Seq
		}
		if st, _ := t.State(at.session); a.Seq != st.LastSeq {
			old[at.session] += int64(len(a.Data))
		}
	}
	var oldBytes int64
	for s, st := range t.Sessions() {
		if st.ResultBytes() != bytes[s] || int64(st.oldBytes) != old[s] {
			return fmt.Errorf("session %v has results of %d bytes, %d of them old, counted as %d and %d", s, bytes[s], old[s], st.resultBytes, st.oldBytes)
		}
		if oldBytes += old[s]; old[s] > 0 {
			byOldData[oldDataKey{old[s], s}] = struct{}{}
		}
	}
	if want != t.data || oldBytes != r.oldBytes {
		return fmt.Errorf("the results have %d bytes, %+v distinct and %d old, counted as %d, %+v and %d",
			want.bytes, want.distinct, oldBytes, t.data.bytes, t.data.distinct, r.oldBytes)
	}
	if !maps.Equal(uses, maps.Collect(t.data.uses.All())) || !maps.Equal(withData, maps.Collect(r.withData.All())) ||
		!maps.Equal(byOldData, maps.Collect(r.byOldData.All())) {
		return errors.New("an index of the results' data is wrong")
	}
	return nil
}

// checkRequests verifies the fields that are derived from the request records. Package machine
// checks that the right set of requests exists.
func (t *Table) checkRequests() error {
	r := &t.requests
	done := map[core.SessionID]uint64{}
	for at, a := range r.records.All() {
		if st, live := t.Live(at.session); !live || st.Epoch != 0 {
			return fmt.Errorf("session %[2]v has request %[1]q, although it has ended or has a stream", at.id, at.session)
		}
		if name := t.RequestID(core.ID{Session: at.session, Seq: a.Seq}); name != at.id {
			return fmt.Errorf("call %d of session %v is request %q, should be %q", a.Seq, at.session, name, at.id)
		}
		if a.EndNumber == 0 {
			continue
		}
		done[at.session]++
		if n := t.NumEnded(at.session); a.EndNumber > n || n-a.EndNumber >= MaxEndedRequests {
			return fmt.Errorf("request %q has end number %d in session %v, where %d requests have ended", at.id, a.EndNumber, at.session, n)
		}
		if name, ok := r.byEnd.Get(endKey{at.session, a.EndNumber}); !ok || name != at.id {
			return fmt.Errorf("end number %d of session %v belongs to request %q, should be %q", a.EndNumber, at.session, name, at.id)
		}
	}
	total := 0
	// order-free: any fault may be reported first
	for s, n := range done {
		// The remembered requests must be the last ones that ended, without a gap.
		first, _, _ := r.byEnd.Last(endKey{s, 0})
		if n > MaxEndedRequests || first.number != t.NumEnded(s)-n+1 {
			return fmt.Errorf("%d ended requests of session %v are remembered, %d have ended", n, s, t.NumEnded(s))
		}
		total += int(n)
	}
	if r.ids.Len() != r.records.Len() || r.byEnd.Len() != total {
		return fmt.Errorf("there are %d requests with %d ids, and %d of %d ended requests are indexed", r.records.Len(), r.ids.Len(), r.byEnd.Len(), total)
	}
	return r.records.Check()
}

// checkUsedIDs verifies the ranges of used request IDs, and the fields that are derived from them.
func (t *Table) checkUsedIDs() error {
	u, counts := &t.used, map[core.SessionID]int32{}
	var previous idPoint
	for at, r := range u.ranges.All() {
		_, indexed := u.byExpiry.Get(expiryKey{r.until, at})
		if !indexed || r.last < at.n || at.session == previous.session && at.n <= previous.n+1 {
			return fmt.Errorf("the used IDs %d to %d of session %v are not indexed, empty, or touch the previous ones", at.n, r.last, at.session)
		}
		previous = idPoint{at.session, r.last}
		counts[at.session]++
	}
	for s, st := range t.Sessions() {
		if st.idRanges != counts[s] || st.idRanges > 0 && (st.Ended || st.Epoch != 0) {
			return fmt.Errorf("session %v has %d ranges of used IDs, counted as %d (ended: %v)", s, counts[s], st.idRanges, st.Ended)
		}
	}
	if u.byExpiry.Len() != u.ranges.Len() {
		return fmt.Errorf("%d of %d ranges of used IDs are indexed", u.byExpiry.Len(), u.ranges.Len())
	}
	return u.ranges.Check()
}

// checkTimer verifies a session's timer. A live session's timer may fire before the lease expires, but an
// ended session's timer must fire exactly when the session is due to be removed.
func (t *Table) checkTimer(a timer) error {
	s := a.id.Session
	st, ok := t.State(s)
	if !ok || st.timerAt != a.at {
		return fmt.Errorf("the timer of session %v is set to %d, its state says %d", s, a.at, st.timerAt)
	}
	if ends := t.dueAt(s); a.at > ends || st.Ended && a.at != ends {
		return fmt.Errorf("the timer of session %v is set to %d, but the session ends at %d", s, a.at, ends)
	}
	return nil
}
