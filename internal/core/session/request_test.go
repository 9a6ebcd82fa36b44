package session_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/wire"
	"pgregory.net/rapid"
)

// A modelRequest is a request of a modelSession.
type modelRequest struct {
	id    string
	seq   core.Seq
	ended bool
	code  core.Code
	value int64
	data  string
}

func (a *modelSession) find(name string) *modelRequest {
	for _, e := range a.requests {
		if e.id == name {
			return e
		}
	}
	return nil
}

// unarySession returns a live session, or nil if the drawn one has a stream.
func (r *comparison) unarySession(t *rapid.T) (core.SessionID, *modelSession) {
	s, a := r.liveSession(t)
	if !a.unary {
		return 0, nil
	}
	return s, a
}

func (r *comparison) newRequest(t *rapid.T) {
	s, a := r.unarySession(t)
	name := fmt.Sprint("r", rapid.IntRange(0, 20).Draw(t, "name"))
	if a == nil || a.find(name) != nil {
		return
	}
	r.addRequest(s, a, name)
}

func (r *comparison) addRequest(s core.SessionID, a *modelSession, name string) *modelRequest {
	id := r.nextCall(s, a)
	r.table.AddRequest(id, name, 0)
	e := &modelRequest{id: name, seq: id.Seq}
	a.requests = append(a.requests, e)
	return e
}

func (r *comparison) endRequest(t *rapid.T) {
	s, a := r.unarySession(t)
	if a == nil {
		return
	}
	for _, e := range a.requests {
		if !e.ended && rapid.Bool().Draw(t, "this") {
			e.data = drawData(t)
			r.endOne(s, a, e, rapid.Int64().Draw(t, "value"))
			return
		}
	}
}

// drawData returns data whose length matters: a few of the longest exceed the limit of a session.
func drawData(t *rapid.T) string {
	return strings.Repeat("d", rapid.SampledFrom([]int{0, 0, 1, 64 << 10, session.MaxDataBytes / 3, session.MaxDataBytes}).Draw(t, "bytes"))
}

// endOne ends a request. The model then forgets the oldest ended requests, if there are too many or
// their data is too large.
func (r *comparison) endOne(s core.SessionID, a *modelSession, e *modelRequest, value int64) {
	e.ended, e.code, e.value = true, core.Done, value
	r.table.EndRequest(core.ID{Session: s, Seq: e.seq}, session.StoredResult{Code: e.code, Value: e.value, Data: e.data}, 0)
	a.ended = append(a.ended, e)
	last, bytes := len(a.ended)-1, 0
	for back := range a.ended {
		old := a.ended[last-back]
		if bytes += len(old.data); back > 0 && (bytes > session.MaxDataBytes || back >= session.MaxEndedRequests) {
			a.requests = slices.DeleteFunc(a.requests, func(e *modelRequest) bool { return e == old })
			bytes = session.MaxDataBytes + 1 // all earlier ones are forgotten as well
		}
	}
}

// endMany ends about as many requests as a session remembers.
func (r *comparison) endMany(t *rapid.T) {
	s, a := r.unarySession(t)
	if a == nil {
		return
	}
	for n := range session.MaxEndedRequests - rapid.IntRange(0, 3).Draw(t, "less") {
		r.endOne(s, a, r.addRequest(s, a, fmt.Sprintf("h%d-%d", a.lastSeq, n)), int64(n))
	}
}

func (r *comparison) checkRequests(t *rapid.T, s core.SessionID, a *modelSession) {
	if got := r.table.Unary(s); got != a.unary {
		t.Fatalf("Unary(%v) returned %v", s, got)
	}
	known := map[core.Seq]session.RequestRecord{}
	for seq, asked := range r.table.Requests(s) {
		known[seq] = asked
	}
	if len(known) != len(a.requests) {
		t.Fatalf("session %v has the requests %v, should have %d", s, known, len(a.requests))
	}
	if !a.hasEnded && r.table.NumEnded(s) != uint64(len(a.ended)) {
		t.Fatalf("session %v: %d have ended, should be %d", s, r.table.NumEnded(s), len(a.ended))
	}
	for _, e := range a.requests {
		asked, ok := r.table.Request(s, e.id)
		if !ok || asked != known[e.seq] || asked.Seq != e.seq || (asked.EndNumber != 0) != e.ended || asked.StoredResult != (session.StoredResult{Code: e.code, Value: e.value, Data: e.data}) {
			t.Fatalf("request %s of session %v is %+v (%v), should be %+v", e.id, s, asked, ok, e)
		}
		if got := r.table.RequestID(core.ID{Session: s, Seq: e.seq}); got != e.id {
			t.Fatalf("call %d of session %v is request %q, should be %q", e.seq, s, got, e.id)
		}
	}
	if len(a.ended) > session.MaxEndedRequests {
		// A later call may have the id of a forgotten request.
		forgotten := a.ended[len(a.ended)-1-session.MaxEndedRequests]
		if asked, ok := r.table.Request(s, forgotten.id); ok && asked.Seq == forgotten.seq {
			t.Fatalf("session %v remembers too many ended requests", s)
		}
	}
}

func tableWithUnarySession() (session.Table, core.ID) {
	b := session.NewTable()
	s := b.Open(session.Lease{TTL: 10}, 0, 0)
	id := core.ID{Session: s, Seq: 1}
	b.UseSeq(id)
	return b, id
}

// The table panics if the machine uses requests in the wrong way.
func TestBrokenRequestsPanic(t *testing.T) {
	for name, broken := range map[string]func(b *session.Table, id core.ID){
		"an id that is in use": func(b *session.Table, id core.ID) { b.AddRequest(id, "r", 0) },
		"an end without a request": func(b *session.Table, id core.ID) {
			b.EndRequest(core.ID{Session: id.Session, Seq: 9}, session.StoredResult{Code: core.Done}, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, id := tableWithUnarySession()
			b.AddRequest(id, "r", 0)
			defer func() {
				if recover() == nil {
					t.Error("the table did not panic")
				}
			}()
			broken(&b, id)
		})
	}
}

// Check finds requests that should not exist, and requests that ended twice.
func TestCheckFindsBrokenRequests(t *testing.T) {
	for name, broken := range map[string]func(b *session.Table, id core.ID){
		"of a session with a stream": func(b *session.Table, _ core.ID) {
			b.AddRequest(core.ID{Session: b.Open(session.Lease{TTL: 10}, 1, 0), Seq: 1}, "r", 0)
		},
		"of an unknown session": func(b *session.Table, _ core.ID) { b.AddRequest(core.ID{Session: 99, Seq: 1}, "r", 0) },
		"of an ended session": func(b *session.Table, id core.ID) {
			b.End(id.Session, 1)
			b.AddRequest(id, "r", 0)
		},
		"ended twice": func(b *session.Table, id core.ID) {
			b.AddRequest(id, "r", 0)
			b.EndRequest(id, session.StoredResult{Code: core.Done}, 0)
			b.EndRequest(id, session.StoredResult{Code: core.Done}, 0)
		},
	} {
		b, id := tableWithUnarySession()
		if err := b.Check(nil); err != nil {
			t.Fatal(err)
		}
		if broken(&b, id); b.Check(nil) == nil {
			t.Errorf("%s: Check found no fault", name)
		}
	}
}

// Saved requests that are cut off are refused.
func TestRestoreRequestsRefuses(t *testing.T) {
	b, id := tableWithUnarySession()
	b.AddRequest(id, "r", 0)
	b.EndRequest(id, session.StoredResult{Code: core.Done, Value: 7}, 0)
	var records [][]byte
	if err := b.SaveRequests(func(r []byte) error {
		records = append(records, slices.Clone(r))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for n := range records[1] {
		cut := [][]byte{records[0], records[1][:n]}
		again := session.NewTable()
		if err := again.RestoreRequests(func() (*wire.Decoder, error) {
			d := wire.NewDecoder(cut[0])
			cut = cut[1:]
			return d, nil
		}); err == nil {
			t.Errorf("a record that was cut to %d bytes was restored", n)
		}
	}
}
