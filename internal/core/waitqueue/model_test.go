package waitqueue_test

import (
	"cmp"
	"slices"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/core/wire"
)

// modelQueues is the simplest implementation of the queues: a slice that is sorted and scanned for
// each question.
type modelQueues struct {
	waiting []waiting
	last    uint64
}

type waiting struct {
	id core.ID
	w  waitqueue.Waiter
}

func (l *modelQueues) find(id core.ID) int {
	return slices.IndexFunc(l.waiting, func(w waiting) bool { return w.id == id })
}

// A queue is identified by its object and side.
type queue struct {
	on   core.Object
	side core.Side
}

func on(a core.Arm, o core.Object) bool { return a.On == o }

func at(a core.Arm, q queue) bool { return a.On == q.on && a.Side == q.side }

// queue returns the waiters of one queue, in the order of service.
func (l *modelQueues) queue(q queue) (ids []core.ID) {
	sorted := slices.SortedFunc(slices.Values(l.waiting), func(a, b waiting) int {
		return cmp.Or(cmp.Compare(b.w.Priority, a.w.Priority), cmp.Compare(a.w.Ticket, b.w.Ticket))
	})
	for _, w := range sorted {
		if slices.ContainsFunc(w.w.Arms, func(a core.Arm) bool { return at(a, q) }) {
			ids = append(ids, w.id)
		}
	}
	return ids
}

// queues returns the waiters of an object, one queue after the other.
func (l *modelQueues) queues(o core.Object) []core.ID {
	return slices.Concat(
		l.queue(queue{o, core.SideNone}), l.queue(queue{o, core.SideSend}), l.queue(queue{o, core.SideRecv}),
	)
}

func (l *modelQueues) arms(o core.Object) (n int64) {
	for _, w := range l.waiting {
		for _, a := range w.w.Arms {
			if on(a, o) {
				n++
			}
		}
	}
	return n
}

func (l *modelQueues) ahead(q queue, prio int32, ticket uint64, peer core.ID) bool {
	for _, w := range l.waiting {
		before := w.w.Priority > prio || w.w.Priority == prio && w.w.Ticket < ticket
		if before && w.id != peer && slices.ContainsFunc(w.w.Arms, func(a core.Arm) bool { return at(a, q) }) {
			return true
		}
	}
	return false
}

// first returns the first object that has waiters, from the given one on.
func (l *modelQueues) first(from core.Object) (least core.Object, ok bool) {
	after := func(a, b core.Object) bool { return a.Kind > b.Kind || a.Kind == b.Kind && a.Name >= b.Name }
	for _, w := range l.waiting {
		for _, a := range w.w.Arms {
			if after(a.On, from) && (!ok || !after(a.On, least)) {
				least, ok = a.On, true
			}
		}
	}
	return least, ok
}

func drawObject(t *rapid.T) core.Object {
	return core.Object{
		Kind: core.Kind(rapid.IntRange(1, 2).Draw(t, "kind")),
		Name: rapid.SampledFrom([]string{"a", "aa", "b"}).Draw(t, "name"),
	}
}

func drawID(t *rapid.T) core.ID {
	return core.ID{
		Session: core.SessionID(rapid.IntRange(1, 4).Draw(t, "session")),
		Seq:     core.Seq(rapid.IntRange(1, 8).Draw(t, "seq")),
	}
}

func drawWaiter(t *rapid.T, ticket uint64) waitqueue.Waiter {
	w := waitqueue.Waiter{
		Commit:   core.CommitAll,
		Priority: rapid.SampledFrom([]int32{0, 0, 1, -1, 1<<31 - 1, -1 << 31}).Draw(t, "prio"),
		Ticket:   ticket,
		Since:    core.Clock(rapid.Int64().Draw(t, "since")),
		Options: waitqueue.NewOptions(waitqueue.Options{
			Note:  rapid.StringN(0, 3, 9).Draw(t, "note"),
			Trace: rapid.SampledFrom([]string{"", "span"}).Draw(t, "trace"),
		}),
	}
	if rapid.Bool().Draw(t, "lineage") {
		l := &waitqueue.Lineage{Site: rapid.SampledFrom([]string{"", "a.go:1"}).Draw(t, "site")}
		for range rapid.IntRange(0, 3).Draw(t, "named") {
			n := waitqueue.NamedHold{ID: drawID(t), Site: rapid.SampledFrom([]string{"", "b.go:2"}).Draw(t, "site")}
			if !slices.ContainsFunc(l.Holds, func(o waitqueue.NamedHold) bool { return o.ID == n.ID }) {
				l.Holds = append(l.Holds, n)
			}
		}
		if terms := w.Options.Get(); !l.Empty() {
			terms.Lineage = l
			w.Options = waitqueue.NewOptions(terms)
		}
	}
	for range rapid.IntRange(1, 4).Draw(t, "arms") {
		w.Arms = append(w.Arms, core.Arm{
			On: drawObject(t), Shared: rapid.Bool().Draw(t, "shared"), N: 1,
			Side:  rapid.SampledFrom([]core.Side{core.SideNone, core.SideNone, core.SideSend, core.SideRecv}).Draw(t, "side"),
			Ack:   rapid.Bool().Draw(t, "ack"),
			Value: rapid.SampledFrom([]string{"", "", "here"}).Draw(t, "value"),
			Codec: rapid.SampledFrom([]string{"", "json"}).Draw(t, "codec"),
		})
	}
	return w
}

// The queues answer each question as the model does, after any sequence of changes. A copy does not
// change with them.
func TestQueuesMatchModel(t *testing.T) { rapid.Check(t, checkAgainstModel) }

// FuzzQueues is TestQueuesMatchModel, guided by coverage.
func FuzzQueues(f *testing.F) { f.Fuzz(rapid.MakeFuzz(checkAgainstModel)) }

func checkAgainstModel(t *rapid.T) {
	queues, model := waitqueue.New(), modelQueues{}
	copied, sum := queues.Copy(), queues.Sum()
	t.Repeat(map[string]func(*rapid.T){
		"park": func(t *rapid.T) {
			id := drawID(t)
			if model.find(id) >= 0 {
				return
			}
			model.last++
			if got := queues.NextTicket(); got != model.last {
				t.Fatalf("ticket %d, should be %d", got, model.last)
			}
			w := drawWaiter(t, model.last)
			queues.Add(id, w)
			model.waiting = append(model.waiting, waiting{id, w})
		},
		"leave": func(t *rapid.T) { leave(t, &queues, &model, drawID(t)) },
		"copy": func(*rapid.T) {
			copied, sum = queues.Copy(), queues.Sum()
		},
		"restore": func(t *rapid.T) { queues = restored(t, &queues) },
		"": func(t *rapid.T) {
			compare(t, &queues, &model)
			if err := copied.CheckSum(); err != nil || copied.Sum() != sum {
				t.Fatalf("a copy has changed: %v", err)
			}
		},
	})
}

func leave(t *rapid.T, queues *waitqueue.Queues, model *modelQueues, id core.ID) {
	var want []queue
	i := model.find(id)
	if i >= 0 {
		for _, a := range model.waiting[i].w.Arms {
			if q := (queue{a.On, a.Side}); model.queue(q)[0] == id {
				want = append(want, q)
			}
		}
		model.waiting = slices.Delete(model.waiting, i, i+1)
	}
	var headed []queue
	_, ok := queues.Remove(id, func(o core.Object, side core.Side) { headed = append(headed, queue{o, side}) })
	if ok != (i >= 0) {
		t.Fatalf("Remove(%v) returned %v", id, ok)
	}
	if !slices.Equal(headed, want) {
		t.Fatalf("%v was the head of %v, should have been of %v", id, headed, want)
	}
}

func compare(t *rapid.T, queues *waitqueue.Queues, model *modelQueues) {
	if err := queues.Check(); err != nil {
		t.Fatal(err)
	}
	for _, from := range []core.Object{{}, {Kind: 1, Name: "a"}, {Kind: 1, Name: "aa\x00"}, {Kind: 2, Name: "a"}, {Kind: 2, Name: "b"}, {Kind: 3}} {
		got, ok := queues.NextObject(from)
		if want, there := model.first(from); got != want || ok != there {
			t.Fatalf("NextObject(%v) is %v (%v), should be %v (%v)", from, got, ok, want, there)
		}
	}
	bytes := 0
	for _, w := range model.waiting {
		for _, a := range w.w.Arms {
			bytes += len(a.Value)
		}
	}
	ledger := quota.NewLedger()
	ledger.Recount(queues.Charges)
	if got := ledger.Usage(quota.Cluster, quota.WaitingBytes).Used; got != int64(bytes) {
		t.Fatalf("the values have %d bytes, should have %d", got, bytes)
	}
	if queues.Len() != len(model.waiting) {
		t.Fatalf("Len is %d, should be %d", queues.Len(), len(model.waiting))
	}
	for _, o := range []core.Object{{Kind: 1, Name: "a"}, {Kind: 1, Name: "aa"}, {Kind: 2, Name: "a"}, {Kind: 2, Name: "b"}} {
		want := model.queues(o)
		var got []core.ID
		for id, w := range queues.OfObject(o) {
			if stored, _ := queues.Get(id); !gocmp.Equal(stored, w) {
				t.Fatalf("OfObject yields %+v for %v, but Get returns %+v", w, id, stored)
			}
			got = append(got, id)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("the queues of %v are %v, should be %v", o, got, want)
		}
		if got, want := queues.NumArmsOn(o), model.arms(o); got != want {
			t.Fatalf("%d arms wait on %v, should be %d", got, o, want)
		}
		for side := core.SideNone; side <= core.SideRecv; side++ {
			compareQueue(t, queues, model, queue{o, side})
		}
	}
	compareNames(t, queues, model)
	for s := range core.SessionID(5) {
		want := 0
		for _, w := range model.waiting {
			if w.id.Session == s {
				want++
			}
		}
		for id, w := range queues.OfSession(s) {
			want--
			if i := model.find(id); i < 0 || id.Session != s || !gocmp.Equal(model.waiting[i].w, w) {
				t.Fatalf("%v is among the waits of %v", id, s)
			}
		}
		if want != 0 {
			t.Fatalf("%d waits of session %v are missing", want, s)
		}
	}
}

func compareQueue(t *rapid.T, queues *waitqueue.Queues, model *modelQueues, q queue) {
	want := model.queue(q)
	head, ok := queues.Head(q.on, q.side)
	if ok != (len(want) > 0) || ok && head != want[0] {
		t.Fatalf("the head of %v is %v %v, should be %v", q, head, ok, want)
	}
	peer := drawID(t)
	others := slices.DeleteFunc(want, func(id core.ID) bool { return id == peer })
	other, ok := queues.HeadExcept(q.on, q.side, peer)
	if ok != (len(others) > 0) || ok && other != others[0] {
		t.Fatalf("HeadExcept(%v) on %v is %v %v, should be the first of %v", peer, q, other, ok, others)
	}
	prio, ticket := int32(rapid.IntRange(-1, 1).Draw(t, "prio")), rapid.Uint64Range(1, model.last+1).Draw(t, "ticket")
	compareNeighbours(t, queues, model, q, prio, ticket)
	if got, want := queues.AnyAhead(q.on, q.side, waitqueue.Place{Priority: prio, Ticket: ticket}, peer), model.ahead(q, prio, ticket, peer); got != want {
		t.Fatalf("AnyAhead of (%d, %d) on %v, except %v: %v, should be %v", prio, ticket, q, peer, got, want)
	}
}

// compareNeighbours compares the waiters directly ahead of and behind (prio, ticket).
func compareNeighbours(t *rapid.T, queues *waitqueue.Queues, model *modelQueues, q queue, prio int32, ticket uint64) {
	var before, behind core.ID // none is 0
	for _, id := range model.queue(q) {
		w := model.waiting[model.find(id)].w
		switch {
		case w.Priority > prio || w.Priority == prio && w.Ticket < ticket:
			before = id
		case (w.Priority < prio || w.Ticket > ticket) && behind == core.ID{}:
			behind = id
		}
	}
	got, ok := queues.NextAhead(q.on, q.side, waitqueue.Place{Priority: prio, Ticket: ticket})
	if ok != (before != core.ID{}) || ok && got != before {
		t.Fatalf("NextAhead of (%d, %d) on %v is %v %v, should be %v", prio, ticket, q, got, ok, before)
	}
	got, ok = queues.NextBehind(q.on, q.side, waitqueue.Place{Priority: prio, Ticket: ticket})
	if ok != (behind != core.ID{}) || ok && got != behind {
		t.Fatalf("NextBehind of (%d, %d) on %v is %v %v, should be %v", prio, ticket, q, got, ok, behind)
	}
}

// compareNames compares which waits name which holds.
func compareNames(t *rapid.T, queues *waitqueue.Queues, model *modelQueues) {
	names := 0
	for session := range core.SessionID(6) {
		for seq := range core.Seq(10) {
			hold := core.ID{Session: session, Seq: seq}
			var want []core.ID
			for _, w := range model.waiting {
				if l := w.w.Options.Get().Lineage; l != nil && slices.ContainsFunc(l.Holds, func(n waitqueue.NamedHold) bool { return n.ID == hold }) {
					want = append(want, w.id)
				}
			}
			slices.SortFunc(want, core.ID.Compare)
			if got := slices.Collect(queues.WaitsNaming(hold)); !slices.Equal(got, want) {
				t.Fatalf("%v is named by %v, should be by %v", hold, got, want)
			}
			if queues.IsNamed(hold) != (len(want) > 0) {
				t.Fatalf("%v is named: %v, should be by %v", hold, queues.IsNamed(hold), want)
			}
			names += len(want)
		}
	}
	if queues.NumNamed() != names {
		t.Fatalf("%d holds are named, should be %d", queues.NumNamed(), names)
	}
}

// restored saves the queues and returns new ones that were restored from the records.
func restored(t *rapid.T, queues *waitqueue.Queues) waitqueue.Queues {
	again := waitqueue.New()
	if err := again.Restore(saved(t, queues.Save)); err != nil {
		t.Fatal(err)
	}
	if again.Sum() != queues.Sum() || again.LastTicket() != queues.LastTicket() {
		t.Fatal("the restored queues have another hash")
	}
	return again
}

// saved returns a source of the records that save emits.
func saved(t interface{ Fatal(...any) }, save func(func([]byte) error) error) func() (*wire.Decoder, error) {
	var records [][]byte
	err := save(func(b []byte) error {
		records = append(records, slices.Clone(b))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return func() (*wire.Decoder, error) {
		d := wire.NewDecoder(records[0])
		records = records[1:]
		return d, nil
	}
}
