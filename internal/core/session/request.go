package session

import (
	"cmp"
	"fmt"
	"iter"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/wire"
)

// Limits for this version of the state machine (rules B6 and H1).
const (
	// MaxRequestID is the maximum length of a request id, in bytes.
	MaxRequestID = 128

	// MaxEndedRequests is how many results a session without a stream keeps. Before version 11, it
	// keeps fewer if their data exceeds MaxDataBytes, but always the last one.
	MaxEndedRequests = 128
)

// The requests type stores the calls of sessions without a stream, keyed by client-chosen request ID.
type requests struct {
	records cow.Table[requestKey, RequestRecord]

	// These fields are derived from the records table.
	ids   cow.Index[core.ID, string] // request id of each call
	byEnd cow.Index[endKey, string]  // request ids of the ended calls

	withData  cow.Index[endKey, core.Seq]     // the ended calls whose results have data
	byOldData cow.Index[oldDataKey, struct{}] // the sessions that have old data, as defined in trim.go
	oldBytes  int64                           // total size of all sessions' old data
}

type requestKey struct {
	session core.SessionID
	id      string
}

// A RequestRecord maps a request to its call and that call's outcome. If the call has a hold, Hold
// returns it.
type RequestRecord struct {
	Seq       core.Seq
	EndNumber uint64 // order in which the session's requests ended, from 1; 0 while the call waits or holds
	Digest    uint64 // identifies the call's effect; 0 if unknown
	StoredResult
}

// An endKey sorts a session's ended requests by when they ended, most recent first.
type endKey struct {
	session core.SessionID
	number  uint64
}

func newRequests() requests {
	return requests{
		records: cow.NewTable[requestKey, RequestRecord](),
		ids:     cow.NewIndex[core.ID, string](),
		byEnd:   cow.NewIndex[endKey, string](),

		withData:  cow.NewIndex[endKey, core.Seq](),
		byOldData: cow.NewIndex[oldDataKey, struct{}](),
	}
}

func (a requestKey) Compare(b requestKey) int {
	if c := cmp.Compare(a.session, b.session); c != 0 {
		return c
	}
	return strings.Compare(a.id, b.id)
}

func (a requestKey) Append(b []byte) []byte {
	return wire.AppendString(wire.AppendUint(b, a.session), a.id)
}

func (a endKey) Compare(b endKey) int {
	if c := cmp.Compare(a.session, b.session); c != 0 {
		return c
	}
	return cmp.Compare(b.number, a.number)
}

// Append appends the encoding of the record.
func (a RequestRecord) Append(b []byte) []byte {
	b = wire.AppendUint(b, a.Seq)
	if b = a.StoredResult.Append(wire.AppendUint(b, a.EndNumber)); a.Digest == 0 {
		return b
	}
	return wire.AppendUint(b, a.Digest)
}

func decodeRequest(d *wire.Decoder) (requestKey, RequestRecord) {
	at := requestKey{core.SessionID(d.Uint(maxUint)), d.Text()}
	a := RequestRecord{Seq: core.Seq(d.Uint(maxUint)), EndNumber: d.Uint(maxUint), StoredResult: decodeResult(d)}
	if d.More() {
		if a.Digest = d.Uint(maxUint); a.Digest == 0 {
			d.Fail("an empty digest")
		}
	}
	return at, a
}

func (r *requests) copy() requests {
	return requests{r.records.Copy(), r.ids.Copy(), r.byEnd.Copy(), r.withData.Copy(), r.byOldData.Copy(), r.oldBytes}
}

// ofCall returns the key and the record of a call's request. The record is zero if there is none.
func (r *requests) ofCall(id core.ID) (requestKey, RequestRecord) {
	name, _ := r.ids.Get(id)
	at := requestKey{id.Session, name}
	a, _ := r.records.Get(at)
	return at, a
}

// Request returns the record of a session's request. ok is false if the request is unknown.
func (t *Table) Request(s core.SessionID, id string) (RequestRecord, bool) {
	return t.requests.records.Get(requestKey{s, id})
}

// AddRequest assigns a request id and a digest to the call that was just passed to UseSeq.
func (t *Table) AddRequest(id core.ID, name string, digest uint64) {
	if _, had := t.requests.records.Put(requestKey{id.Session, name}, RequestRecord{Seq: id.Seq, Digest: digest}); had {
		panic("session: the request id is in use")
	}
	t.requests.ids.Put(id, name)
	t.ledger.AddFor(id.Session, quota.RequestIDs, 1)
}

// EndRequest stores a call's outcome in a session that has no stream. It discards the oldest finished
// requests if there are too many, and the oldest data if there is too much.
func (t *Table) EndRequest(id core.ID, k StoredResult, clock core.Clock) {
	r, s := &t.requests, id.Session
	at, a := r.ofCall(id)
	if a.Seq == 0 {
		panic("session: the ended call has no request id")
	}
	n := t.NumEnded(s) + 1
	k.Data = t.addData(id, k.Data)
	a.EndNumber, a.StoredResult = n, k
	r.records.Put(at, a)
	r.byEnd.Put(endKey{s, n}, at.id)
	t.countRequestData(s, a, 1)
	for {
		first, name, _ := r.byEnd.Last(endKey{s, 0})
		tooMany := first.number <= n-min(n, MaxEndedRequests)
		switch {
		case !tooMany && (first.number == n || t.load(s).state.resultBytes <= MaxDataBytes):
			return
		case !tooMany && t.limitsData:
			t.dropOldestData(s)
		default:
			t.forgetRequest(requestKey{s, name})
			t.addUsedID(s, name, clock)
		}
	}
}

// Requests yields the records of a session's requests, ordered by request id.
func (t *Table) Requests(s core.SessionID) iter.Seq2[core.Seq, RequestRecord] {
	return func(yield func(core.Seq, RequestRecord) bool) {
		for at, a := range t.requests.records.From(requestKey{session: s}) {
			if at.session != s || !yield(a.Seq, a) {
				return
			}
		}
	}
}

// NumEnded returns how many calls of a session without a stream have ended.
func (t *Table) NumEnded(s core.SessionID) uint64 {
	last, _, ok := t.requests.byEnd.First(endKey{s, maxUint})
	if !ok || last.session != s {
		return 0
	}
	return last.number
}

// forgetRequests removes all requests of a session.
func (t *Table) forgetRequests(s core.SessionID) {
	r := &t.requests
	var names []string
	for at := range r.records.From(requestKey{session: s}) {
		if at.session != s {
			break
		}
		names = append(names, at.id)
	}
	for _, name := range names {
		t.forgetRequest(requestKey{s, name})
	}
}

func (t *Table) forgetRequest(at requestKey) {
	r := &t.requests
	a, _ := r.records.Delete(at)
	id := core.ID{Session: at.session, Seq: a.Seq}
	r.ids.Delete(id)
	if a.EndNumber != 0 {
		r.byEnd.Delete(endKey{at.session, a.EndNumber})
	}
	t.removeData(id, a.Data)
	t.countRequestData(at.session, a, -1)
	t.ledger.AddFor(at.session, quota.RequestIDs, -1)
}

// SaveRequests emits the requests.
func (t *Table) SaveRequests(emit func([]byte) error) error {
	return t.requests.records.SaveAs(emit, func(a RequestRecord, b []byte) []byte {
		a.StoredResult = t.saved(a.StoredResult)
		return a.Append(b)
	})
}

// RestoreRequests reads what SaveRequests emitted.
func (t *Table) RestoreRequests(take func() (*wire.Decoder, error)) error {
	r := &t.requests
	err := r.records.Restore(take, func(d *wire.Decoder) (requestKey, RequestRecord) {
		at, a := decodeRequest(d)
		a.Data = t.addData(core.ID{Session: at.session, Seq: a.Seq}, a.Data) // deduplicate; see restoreResult
		return at, a
	})
	if err != nil {
		return err
	}
	for at, a := range r.records.All() {
		r.index(at, a)
		if _, ok := t.State(at.session); !ok {
			return fmt.Errorf("session %v has a request but no state", at.session)
		}
		t.countRequestData(at.session, a, 1)
	}
	return nil
}

// index adds a request to the fields that are derived from records.
func (r *requests) index(at requestKey, a RequestRecord) {
	r.ids.Put(core.ID{Session: at.session, Seq: a.Seq}, at.id)
	if a.EndNumber != 0 {
		r.byEnd.Put(endKey{at.session, a.EndNumber}, at.id)
	}
}
