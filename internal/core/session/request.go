package session

import (
	"cmp"
	"fmt"
	"iter"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/wire"
)

// Limits of this version of the machine (rules B6 and H1).
const (
	// MaxRequestID is the maximum length of a request id, in bytes.
	MaxRequestID = 128

	// MaxEndedRequests is how many ended requests a session without a stream remembers. It
	// remembers fewer if their data exceeds MaxDataBytes, but always the last one.
	MaxEndedRequests = 128
)

// requests has the calls of sessions without a stream, by the request ids that the clients chose.
type requests struct {
	records cow.Table[requestKey, RequestRecord]

	// These are derived from records.
	ids   cow.Index[core.ID, string] // request id of each call
	byEnd cow.Index[endKey, string]  // request ids of the ended calls
}

type requestKey struct {
	session core.SessionID
	id      string
}

// A RequestRecord maps a request to its call and that call's outcome. If the call has a hold, Hold
// returns it.
type RequestRecord struct {
	Seq       core.Seq
	EndNumber uint64 // numbers the ended requests of a session from 1; 0 while the call waits or holds
	StoredResult
}

// An endKey sorts the ended requests of a session by the time of their end, the last one first.
type endKey struct {
	session core.SessionID
	number  uint64
}

func newRequests() requests {
	return requests{
		records: cow.NewTable[requestKey, RequestRecord](),
		ids:     cow.NewIndex[core.ID, string](),
		byEnd:   cow.NewIndex[endKey, string](),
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
	return a.StoredResult.Append(wire.AppendUint(b, a.EndNumber))
}

func decodeRequest(d *wire.Decoder) (requestKey, RequestRecord) {
	return requestKey{core.SessionID(d.Uint(maxUint)), d.Text()},
		RequestRecord{core.Seq(d.Uint(maxUint)), d.Uint(maxUint), decodeResult(d)}
}

func (r *requests) copy() requests {
	return requests{records: r.records.Copy(), ids: r.ids.Copy(), byEnd: r.byEnd.Copy()}
}

// Request returns the record of a session's request. ok is false if the request is unknown.
func (t *Table) Request(s core.SessionID, id string) (RequestRecord, bool) {
	return t.requests.records.Get(requestKey{s, id})
}

// AddRequest assigns a request id to a call.
func (t *Table) AddRequest(id core.ID, name string) {
	if _, had := t.requests.records.Put(requestKey{id.Session, name}, RequestRecord{Seq: id.Seq}); had {
		panic("session: the request id is in use")
	}
	t.requests.ids.Put(id, name)
}

// EndRequest stores a call's outcome in a session that has no stream. It discards the oldest finished
// requests if there are too many or their data is too large.
func (t *Table) EndRequest(id core.ID, k StoredResult) {
	r := &t.requests
	name, ok := r.ids.Get(id)
	if !ok {
		panic("session: the ended call has no request id")
	}
	n := t.NumEnded(id.Session) + 1
	r.records.Put(requestKey{id.Session, name}, RequestRecord{Seq: id.Seq, EndNumber: n, StoredResult: k})
	r.byEnd.Put(endKey{id.Session, n}, name)
	st := t.modify(id.Session)
	for st.resultBytes += int64(len(k.Data)); ; {
		first, name, _ := r.byEnd.Last(endKey{id.Session, 0})
		if first.number == n || first.number > n-min(n, MaxEndedRequests) && st.resultBytes <= MaxDataBytes {
			return
		}
		r.byEnd.Delete(first)
		a, _ := r.records.Delete(requestKey{id.Session, name})
		r.ids.Delete(core.ID{Session: id.Session, Seq: a.Seq})
		st.resultBytes -= int64(len(a.Data))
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
		a, _ := r.records.Delete(requestKey{s, name})
		r.ids.Delete(core.ID{Session: s, Seq: a.Seq})
		t.modify(s).resultBytes -= int64(len(a.Data))
		if a.EndNumber != 0 {
			r.byEnd.Delete(endKey{s, a.EndNumber})
		}
	}
}

// SaveRequests emits the requests.
func (t *Table) SaveRequests(emit func([]byte) error) error { return t.requests.records.Save(emit) }

// RestoreRequests reads what SaveRequests emitted.
func (t *Table) RestoreRequests(take func() (*wire.Decoder, error)) error {
	r := &t.requests
	if err := r.records.Restore(take, decodeRequest); err != nil {
		return err
	}
	for at, a := range r.records.All() {
		r.index(at, a)
		if _, ok := t.State(at.session); !ok {
			return fmt.Errorf("session %v has a request but no state", at.session)
		}
		t.modify(at.session).resultBytes += int64(len(a.Data))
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
