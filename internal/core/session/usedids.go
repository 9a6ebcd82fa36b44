package session

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/wire"
)

// After a session has discarded a call's result, it remembers the request ID for at least one TTL, so that a late
// retry is not executed again (rule B6). To save memory, it maps each ID to a number, and stores ranges of numbers.
// Consecutive IDs, such as "job-9" and "job-10", map to consecutive numbers. A client that counts its calls therefore
// needs a single range, however busy it is. Each random ID needs its own.

const (
	// MaxIDRanges limits a session's ranges, and with them the cost of ending the session.
	MaxIDRanges = 100_000

	// idRangeBytes is the approximate memory usage of a range.
	idRangeBytes = 128

	// maxExpiredRanges limits how many ranges expire in one log entry (rule H4). It exceeds the number of calls
	// that an entry can contain.
	maxExpiredRanges = 4_096
)

// usedIDs stores the request IDs whose results have been discarded. The ranges of a session neither overlap nor touch.
type usedIDs struct {
	enabled  bool
	ranges   cow.Table[idPoint, idRange]    // keyed by the first ID of each range
	byExpiry cow.Index[expiryKey, struct{}] // derived from ranges
}

// An idPoint is a session's request ID as a number.
type idPoint struct {
	session core.SessionID
	n       uint64
}

type idRange struct {
	last  uint64
	until core.Clock // one TTL after an ID was last added
}

type expiryKey struct {
	until core.Clock
	first idPoint
}

func newUsedIDs() usedIDs {
	return usedIDs{ranges: cow.NewTable[idPoint, idRange](), byExpiry: cow.NewIndex[expiryKey, struct{}]()}
}

// pointOf adds the number at the end of an ID, if any, to a 63-bit hash of the rest. Leading zeros belong to the
// rest, so "07" differs from "7". The number has at most 18 digits, so the sum cannot overflow.
func pointOf(s core.SessionID, id string) idPoint {
	digits := id[max(len(strings.TrimRight(id, "0123456789")), len(id)-18):]
	digits = strings.TrimLeft(digits, "0")
	n, _ := strconv.ParseUint(cmp.Or(digits, "0"), 10, 64)
	return idPoint{s, xxhash.Sum64String(id[:len(id)-len(digits)])>>1 + n}
}

func (a idPoint) Compare(b idPoint) int {
	return cmp.Or(cmp.Compare(a.session, b.session), cmp.Compare(a.n, b.n))
}

func (a idPoint) Append(b []byte) []byte { return wire.AppendUint(wire.AppendUint(b, a.session), a.n) }

func (r idRange) Append(b []byte) []byte { return wire.AppendInt(wire.AppendUint(b, r.last), r.until) }

func (a expiryKey) Compare(b expiryKey) int {
	if a.until != b.until {
		return cmp.Compare(a.until, b.until)
	}
	return a.first.Compare(b.first)
}

// TrackUsedIDs makes sessions remember the request IDs of discarded results. The state machine calls it at version 12.
func (t *Table) TrackUsedIDs() { t.used.enabled = true }

// UsedID reports whether a session is known to have discarded the result of a request.
func (t *Table) UsedID(s core.SessionID, id string) bool {
	if st, _ := t.State(s); st.idRanges == 0 {
		return false
	}
	p := pointOf(s, id)
	_, r, ok := t.used.below(p)
	return ok && p.n <= r.last
}

// below returns the session's last range that begins at or below p.
func (u *usedIDs) below(p idPoint) (first idPoint, r idRange, ok bool) {
	if first, ok = u.ranges.Last(p); !ok || first.session != p.session {
		return first, r, false
	}
	r, _ = u.ranges.Get(first)
	return first, r, true
}

// addUsedID records an ID, and merges it with the ranges that it touches.
func (t *Table) addUsedID(s core.SessionID, id string, clock core.Clock) {
	if !t.used.enabled {
		return
	}
	st, _ := t.State(s)
	p := pointOf(s, id)
	merged := idRange{last: p.n, until: clock + core.Clock(st.lease.TTL)}
	if first, r, ok := t.used.below(p); ok && r.last+1 >= p.n {
		t.removeRange(first)
		p, merged.last = first, max(r.last, p.n)
	}
	if r, ok := t.removeRange(idPoint{s, merged.last + 1}); ok {
		merged.last = r.last
	}
	t.used.ranges.Put(p, merged)
	t.indexRange(p, merged)
}

func (t *Table) indexRange(first idPoint, r idRange) {
	t.used.byExpiry.Put(expiryKey{r.until, first}, struct{}{})
	t.modify(first.session).idRanges++
}

func (t *Table) removeRange(first idPoint) (idRange, bool) {
	r, ok := t.used.ranges.Delete(first)
	if ok {
		t.used.byExpiry.Delete(expiryKey{r.until, first})
		t.modify(first.session).idRanges--
	}
	return r, ok
}

// ExpireUsedIDs removes the ranges that have expired. They need no timer, because a live session is renewed regularly.
func (t *Table) ExpireUsedIDs(clock core.Clock) {
	for n := 0; n < maxExpiredRanges && t.used.byExpiry.Len() > 0; n++ {
		next, _, _ := t.used.byExpiry.First(expiryKey{until: math.MinInt64})
		if next.until >= clock {
			return
		}
		t.removeRange(next.first)
	}
}

// forgetUsedIDs removes all ranges of a session.
func (t *Table) forgetUsedIDs(s core.SessionID) {
	for t.modify(s).idRanges > 0 {
		first, _ := t.used.ranges.First(idPoint{session: s})
		t.removeRange(first)
	}
}

// TooManyUsedIDs reports whether a session must wait for some of its ranges to expire before it starts another call.
// All ranges share a budget as large as that for old data. Once it is used up, each session is limited to an equal
// share. A call that finishes earlier work has twice the limit.
func (t *Table) TooManyUsedIDs(s core.SessionID, finishes bool) bool {
	st, _ := t.State(s)
	own, all := int64(st.idRanges), int64(t.used.ranges.Len())
	if finishes {
		own, all = own/2, all/2
	}
	if own < MaxEndedRequests {
		return false
	}
	budget := t.dataBudget() / idRangeBytes
	return own >= MaxIDRanges || all >= budget && own >= budget/t.numLive
}

// SaveUsedIDs emits the ranges.
func (t *Table) SaveUsedIDs(emit func([]byte) error) error { return t.used.ranges.Save(emit) }

// RestoreUsedIDs reads what SaveUsedIDs emitted.
func (t *Table) RestoreUsedIDs(take func() (*wire.Decoder, error)) error {
	err := t.used.ranges.Restore(take, func(d *wire.Decoder) (idPoint, idRange) {
		return idPoint{core.SessionID(d.Uint(maxUint)), d.Uint(maxUint)}, idRange{d.Uint(maxUint), core.Clock(d.Int())}
	})
	if err != nil {
		return err
	}
	for first, r := range t.used.ranges.All() {
		if _, live := t.Live(first.session); !live {
			return fmt.Errorf("session %v has used IDs, but is not live", first.session)
		}
		t.indexRange(first, r)
	}
	return nil
}
