package session_test

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/core/wire"
)

// A modelTable is the simplest implementation of a session table: maps that are searched for each
// question.
type modelTable struct {
	sessions   map[core.SessionID]*modelSession
	callTimers map[core.ID]core.Clock // timers of waits and holds
	clock      core.Clock
}

type modelSession struct {
	ttl       int64
	renewedAt core.Clock
	hasEnded  bool
	forgetAt  core.Clock
	lastSeq   core.Seq
	holds     map[core.Seq]session.Hold
	results   map[core.Seq]session.StoredResult
	waits     map[core.Seq]bool

	unary    bool
	requests []*modelRequest // of a unary one, in the order of their calls
	ended    []*modelRequest // those that ended, in that order
}

func (a *modelSession) due() core.Clock {
	if a.hasEnded {
		return a.forgetAt
	}
	return a.renewedAt + core.Clock(a.ttl)
}

// due returns everything whose time has come, in order.
func (l *modelTable) due() (ids []core.ID) {
	at := maps.Clone(l.callTimers)
	for s, a := range l.sessions {
		at[core.ID{Session: s}] = a.due()
	}
	for id, due := range at {
		if due <= l.clock {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b core.ID) int { return cmp.Or(cmp.Compare(at[a], at[b]), a.Compare(b)) })
	return ids
}

// A comparison applies the same changes to a table and to its model.
type comparison struct {
	table session.Table
	model modelTable
}

func (r *comparison) anySession(t *rapid.T) (core.SessionID, *modelSession) {
	if len(r.model.sessions) == 0 {
		r.open(t)
	}
	ids := slices.Sorted(maps.Keys(r.model.sessions))
	s := rapid.SampledFrom(ids).Draw(t, "session")
	return s, r.model.sessions[s]
}

func (r *comparison) liveSession(t *rapid.T) (core.SessionID, *modelSession) {
	s, a := r.anySession(t)
	if a.hasEnded {
		s = r.open(t)
	}
	return s, r.model.sessions[s]
}

func (r *comparison) nextCall(s core.SessionID, a *modelSession) core.ID {
	a.lastSeq++
	id := core.ID{Session: s, Seq: a.lastSeq}
	r.table.UseSeq(id)
	return id
}

func (r *comparison) open(t *rapid.T) core.SessionID {
	ttl := int64(rapid.IntRange(1, 20).Draw(t, "ttl"))
	unary := rapid.Bool().Draw(t, "unary")
	epoch := uint64(1)
	if unary {
		epoch = 0
	}
	if rapid.Bool().Draw(t, "same slot") { // of the cache as the last session
		r.table.SkipTo(r.table.LastID() + session.CacheSize - 1)
	}
	s := r.table.Open(session.Lease{TTL: ttl, Metadata: "somebody"}, epoch, r.model.clock)
	if r.model.sessions[s] != nil {
		t.Fatalf("session id %v was used twice", s)
	}
	r.model.sessions[s] = &modelSession{
		ttl: ttl, renewedAt: r.model.clock, holds: map[core.Seq]session.Hold{},
		results: map[core.Seq]session.StoredResult{}, waits: map[core.Seq]bool{}, unary: unary,
	}
	return s
}

func (r *comparison) renew(t *rapid.T) {
	s, a := r.liveSession(t)
	a.renewedAt = r.model.clock
	r.table.Renew(s, r.model.clock)
}

func (r *comparison) wait(t *rapid.T) {
	s, a := r.liveSession(t)
	id := r.nextCall(s, a)
	a.waits[id.Seq] = true
	r.table.AddWait(id)
	if limit := rapid.IntRange(0, 20).Draw(t, "limit"); limit > 0 {
		r.model.callTimers[id] = r.model.clock + core.Clock(limit)
		r.table.SetTimer(r.model.callTimers[id], id)
	}
}

func (r *comparison) endWait(t *rapid.T) {
	s, a := r.anySession(t)
	for _, seq := range slices.Sorted(maps.Keys(a.waits)) {
		r.removeWait(core.ID{Session: s, Seq: seq})
		return
	}
}

func (r *comparison) removeWait(id core.ID) {
	delete(r.model.sessions[id.Session].waits, id.Seq)
	r.table.RemoveWait(id)
	if at, ok := r.model.callTimers[id]; ok {
		delete(r.model.callTimers, id)
		r.table.StopTimer(at, id)
	}
}

func (r *comparison) grant(t *rapid.T) {
	s, a := r.liveSession(t)
	id := r.nextCall(s, a)
	h := session.Hold{Token: core.Token(id.Seq), Options: waitqueue.NewOptions(waitqueue.Options{
		Delay: int64(rapid.IntRange(0, 100).Draw(t, "delay")),
	})}
	a.holds[id.Seq] = h
	r.table.AddHold(id, h)
}

func (r *comparison) release(t *rapid.T) {
	s, a := r.anySession(t)
	seq := core.Seq(rapid.IntRange(1, 8).Draw(t, "seq"))
	h, held := a.holds[seq]
	if h.DelayedUntil != 0 {
		return // its timer would have to be stopped
	}
	delete(a.holds, seq)
	if _, ok := r.table.RemoveHold(core.ID{Session: s, Seq: seq}); ok != held {
		t.Fatalf("RemoveHold(%v/%d) returned %v", s, seq, ok)
	}
}

func (r *comparison) storeResult(t *rapid.T) {
	s, a := r.liveSession(t)
	if a.unary {
		return // its results are stored with its requests
	}
	id := r.nextCall(s, a)
	a.results[id.Seq] = session.StoredResult{
		Expires: rapid.Bool().Draw(t, "expires"),
		Code:    core.Done, Value: int64(id.Seq), ArmIndex: rapid.Uint16Range(0, 2).Draw(t, "arm"), Data: drawData(t),
	}
	r.table.StoreResult(id, a.results[id.Seq])
}

func (r *comparison) ack(t *rapid.T) {
	s, a := r.anySession(t)
	first, last := core.Seq(rapid.IntRange(0, 8).Draw(t, "first")), core.Seq(rapid.IntRange(0, 20).Draw(t, "last"))
	r.table.Ack(s, first, last)
	maps.DeleteFunc(a.results, func(seq core.Seq, _ session.StoredResult) bool { return first <= seq && seq <= last })
}

// end ends a session as the machine does: its waits end, and its holds are released or begin their
// lock-delay.
func (r *comparison) end(s core.SessionID) {
	a := r.model.sessions[s]
	for _, seq := range slices.Sorted(maps.Keys(a.waits)) {
		r.removeWait(core.ID{Session: s, Seq: seq})
	}
	a.requests, a.ended = nil, nil
	a.hasEnded, a.forgetAt = true, r.model.clock+core.Clock(session.GracePeriod)
	for seq, h := range a.holds {
		id := core.ID{Session: s, Seq: seq}
		delay := core.Clock(h.Options.Get().Delay)
		if delay == 0 {
			delete(a.holds, seq)
			r.table.RemoveHold(id)
			continue
		}
		h.DelayedUntil = r.model.clock + delay*core.Clock(session.GracePeriod/50)
		a.holds[seq] = h
		a.forgetAt = max(a.forgetAt, h.DelayedUntil+1)
		r.table.UpdateHold(id, h)
		r.table.SetTimer(h.DelayedUntil, id)
		r.model.callTimers[id] = h.DelayedUntil
	}
	r.table.End(s, r.model.clock)
}

// advance moves the clock, and handles everything whose time has come, in the order of the model.
func (r *comparison) advance(t *rapid.T) {
	step := rapid.SampledFrom([]int64{1, 5, 20, session.GracePeriod / 2, 2 * session.GracePeriod}).Draw(t, "step")
	r.model.clock += core.Clock(step)
	for {
		want := r.model.due()
		got, ok := r.table.Due(r.model.clock)
		if ok != (len(want) > 0) || ok && got != want[0] {
			t.Fatalf("at %d, Due returned %v (%v), should be %v", r.model.clock, got, ok, want)
		}
		if !ok {
			break
		}
		switch a := r.model.sessions[got.Session]; {
		case got.Seq != 0 && a.waits[got.Seq]:
			r.removeWait(got)
		case got.Seq != 0:
			r.table.StopTimer(r.model.callTimers[got], got)
			delete(r.model.callTimers, got)
			delete(a.holds, got.Seq)
			r.table.RemoveHold(got)
		case a.hasEnded:
			delete(r.model.sessions, got.Session)
			r.table.Forget(got.Session)
		default:
			r.end(got.Session)
		}
	}
	for _, a := range r.model.sessions {
		if at, ok := r.table.NextDue(); !ok || at > a.due() {
			t.Fatalf("NextDue returned %d %v, but a session ends at %d", at, ok, a.due())
		}
	}
}

// restore continues with a table that was saved and restored.
func (r *comparison) restore(t *rapid.T) {
	var records [][]byte
	emit := func(b []byte) error {
		records = append(records, slices.Clone(b))
		return nil
	}
	if err := errors.Join(r.table.Save(emit), r.table.SaveRequests(emit)); err != nil {
		t.Fatal(err)
	}
	again := session.NewTable()
	take := func() (*wire.Decoder, error) {
		d := wire.NewDecoder(records[0])
		records = records[1:]
		return d, nil
	}
	if err := errors.Join(again.Restore(take), again.RestoreRequests(take)); err != nil {
		t.Fatal(err)
	}
	for s, a := range r.model.sessions {
		for seq := range a.waits {
			id := core.ID{Session: s, Seq: seq}
			if at, ok := r.model.callTimers[id]; ok {
				again.SetTimer(at, id) // as the machine does, which knows the waits
			}
		}
	}
	if again.Sum() != r.table.Sum() {
		t.Fatal("the restored table has another hash")
	}
	r.table = again
}

func (r *comparison) check(t *rapid.T) {
	if err := r.table.Check(r.model.callTimers); err != nil {
		t.Fatal(err)
	}
	live, holds := int64(0), int64(0)
	for s, a := range r.model.sessions {
		st, ok := r.table.State(s)
		open := len(a.holds) + len(a.results) + len(a.waits)
		if !ok || st.LastSeq != a.lastSeq || int(st.OpenCalls) != open || st.Ended != a.hasEnded || st.RenewedAt != a.renewedAt {
			t.Fatalf("session %v is %+v (%v), should have %d open calls and be %+v", s, st, ok, open, a)
		}
		if _, ok := r.table.Live(s); ok == a.hasEnded {
			t.Fatalf("session %v: live %v, over %v", s, ok, a.hasEnded)
		} else if ok {
			live++
		}
		holds += int64(len(a.holds))
		r.checkRequests(t, s, a)
		if got := r.table.Metadata(s); got != "somebody" {
			t.Fatalf("session %v has the metadata %q", s, got)
		}
		if got := maps.Collect(r.table.HoldsOf(s)); len(got) != len(a.holds) {
			t.Fatalf("session %v holds %v, should be %v", s, got, a.holds)
		}
		bytes := 0
		for _, k := range a.results {
			bytes += len(k.Data)
		}
		if got := r.table.AtByteLimit(s); got != (!a.unary && bytes >= session.MaxDataBytes) {
			t.Fatalf("session %v has results of %d bytes, AtByteLimit returned %v", s, bytes, got)
		}
		for id, k := range r.table.ResultsOf(s) {
			if a.results[id.Seq] != k {
				t.Fatalf("the result of %v is %v, should be %v", id, k, a.results[id.Seq])
			}
		}
	}
	if n := len(maps.Collect(r.table.Sessions())); n != len(r.model.sessions) {
		t.Fatalf("%d sessions, should be %d", n, len(r.model.sessions))
	}
	if s, h := r.table.Len(); s != live || h != holds {
		t.Fatalf("Len is %d %d, should be %d %d", s, h, live, holds)
	}
}

// The table answers each question as the model does, after any sequence of changes. It does not
// matter that the timers of leases may be early, or that they were restored. A copy does not
// change.
func TestTableMatchesModel(t *testing.T) { rapid.Check(t, checkAgainstModel) }

// FuzzTable is TestTableMatchesModel, guided by coverage.
func FuzzTable(f *testing.F) { f.Fuzz(rapid.MakeFuzz(checkAgainstModel)) }

func checkAgainstModel(t *rapid.T) {
	r := &comparison{session.NewTable(), modelTable{
		sessions: map[core.SessionID]*modelSession{}, callTimers: map[core.ID]core.Clock{},
	}}
	copied, sum := r.table.Copy(), r.table.Sum()
	t.Repeat(map[string]func(*rapid.T){
		"open": func(t *rapid.T) { r.open(t) }, "renew": r.renew, "park": r.wait, "unpark": r.endWait, "grant": r.grant,
		"ask": r.newRequest, "conclude": r.endRequest, "hammer": r.endMany,
		"drop": r.release, "keep": r.storeResult, "ack": r.ack, "advance": r.advance, "restore": r.restore,
		"end":  func(t *rapid.T) { s, _ := r.liveSession(t); r.end(s) },
		"copy": func(*rapid.T) { copied, sum = r.table.Copy(), r.table.Sum() },
		"": func(t *rapid.T) {
			r.check(t)
			if copied.Sum() != sum {
				t.Fatal("a copy has changed")
			}
		},
	})
}

// A renewal moves the timer of a lease only if it would fire soon. Otherwise Due moves it.
func TestLeaseTimers(t *testing.T) {
	b := session.NewTable()
	s := b.Open(session.Lease{TTL: 10}, 1, 0)
	stands := func(when string, want core.Clock) {
		t.Helper()
		if at, _ := b.NextDue(); at != want {
			t.Errorf("%s, the timer is set to %d, should be %d", when, at, want)
		}
	}
	b.Renew(s, 5)
	stands("renewed in the middle of its TTL", 10)
	if id, ok := b.Due(14); ok {
		t.Errorf("%v is due at 14", id)
	}
	stands("after Due found it too early", 15)
	b.Renew(s, 11)
	stands("renewed near its end", 21)
	if id, ok := b.Due(20); ok {
		t.Errorf("%v is due at 20", id)
	}
	if id, ok := b.Due(21); !ok || id.Session != s {
		t.Errorf("%v %v is due at 21", id, ok)
	}
	if b.Expired(s, 20) || !b.Expired(s, 21) {
		t.Error("a lease with TTL 10 that was renewed at 11 should end at 21")
	}
}

// A snapshot that has the state of a session but not its lease is refused.
func TestRestoreRefusesStateWithoutLease(t *testing.T) {
	records := [][]byte{{1}, {0}, {1}, append([]byte{1}, session.State{Epoch: 1}.Append(nil)...), {0}, {0}}
	b := session.NewTable()
	err := b.Restore(func() (*wire.Decoder, error) {
		d := wire.NewDecoder(records[0])
		records = records[1:]
		return d, nil
	})
	if err == nil || !strings.Contains(err.Error(), "no lease") {
		t.Errorf("the error is %v", err)
	}
}

func TestRestoreRefusesSessionZero(t *testing.T) {
	lease := append(wire.AppendUint(nil, uint8(0)), session.Lease{}.Append(nil)...)
	records := [][]byte{{1}, {1}, lease} // the last id, how many leases, each
	b := session.NewTable()
	err := b.Restore(func() (*wire.Decoder, error) {
		d := wire.NewDecoder(records[0])
		records = records[1:]
		return d, nil
	})
	if err == nil {
		t.Error("a snapshot with session 0 was restored")
	}
}
