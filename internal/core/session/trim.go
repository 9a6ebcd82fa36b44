package session

import (
	"cmp"
	"math"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// A session without a stream keeps the data of its results so that calls can be retried. This file limits the size
// of that data (rule B10). A session's "old data" is the data in all its results, except the result of its most
// recent call.

const (
	// The budget for old data is the cluster's quota.ResultBytes limit divided by DataBudgetDivisor.
	DataBudgetDivisor = 8

	// maxTrimmed limits how many results TrimData changes in one log entry (rule H4).
	maxTrimmed = 1_024
)

// An oldDataKey sorts sessions by the size of their old data.
type oldDataKey struct {
	bytes   int64
	session core.SessionID
}

func (a oldDataKey) Compare(b oldDataKey) int {
	return cmp.Or(cmp.Compare(a.bytes, b.bytes), cmp.Compare(a.session, b.session))
}

// TrimData drops old data until it fits in the budget. It always trims the session with the most old
// data, so every session can keep at least an equal share. Shared data is cheap, so nothing is dropped
// as long as all stored data fits in the budget after deduplication.
func (t *Table) TrimData() {
	r := &t.requests
	if r.oldBytes == 0 || !t.limitsData {
		return
	}
	budget := t.dataBudget()
	for n := 0; n < maxTrimmed && min(r.oldBytes, t.data.distinct.Encoded) > budget; n++ {
		largest, _, _ := r.byOldData.Last(oldDataKey{bytes: math.MaxInt64})
		t.dropOldestData(largest.session)
	}
}

func (t *Table) dataBudget() int64 {
	return t.ledger.Usage(quota.Cluster, quota.ResultBytes).Limit / DataBudgetDivisor
}

// dropOldestData removes the data from a session's oldest result. The session must have old data. The
// request record is kept, so that a retry is not executed again.
func (t *Table) dropOldestData(s core.SessionID) {
	r := &t.requests
	oldest, seq, _ := r.withData.Last(endKey{s, 0})
	// The most recent call must keep its data, even if it ended before the session's earlier calls.
	if st, _ := t.State(s); seq == st.LastSeq {
		_, seq, _ = r.withData.Last(endKey{s, oldest.number + 1})
	}
	id := core.ID{Session: s, Seq: seq}
	at, a := r.ofCall(id)
	trimmed := a
	if trimmed.Data = ""; a.Code == core.Done { // a rejection is still correct without its details
		trimmed.StoredResult = StoredResult{Code: core.Over, Value: core.DataDropped}
	}
	r.records.Put(at, trimmed)
	t.removeData(id, a.Data)
	t.countRequestData(s, a, -1)
}

// countRequestData updates the derived fields after data is added to an ended request (sign is 1) or removed from
// it (sign is -1).
func (t *Table) countRequestData(s core.SessionID, a RequestRecord, sign int64) {
	if a.Data == "" {
		return
	}
	if sign > 0 {
		t.requests.withData.Put(endKey{s, a.EndNumber}, a.Seq)
	} else {
		t.requests.withData.Delete(endKey{s, a.EndNumber})
	}
	st, n := t.modify(s), sign*int64(len(a.Data))
	if st.resultBytes += int32(n); a.Seq != st.LastSeq {
		t.setOldBytes(s, int64(st.oldBytes)+n)
	}
}

// setOldBytes records the size of a session's old data.
func (t *Table) setOldBytes(s core.SessionID, n int64) {
	r, st := &t.requests, t.modify(s)
	old := int64(st.oldBytes)
	if old == n {
		return
	}
	r.byOldData.Delete(oldDataKey{old, s})
	if n > 0 {
		r.byOldData.Put(oldDataKey{n, s}, struct{}{})
	}
	r.oldBytes += n - old
	st.oldBytes = int32(n)
}
