package replica

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// A model is a simple journal: it keeps all changes in a slice and searches them from the beginning.
type model struct {
	all      []machine.Change          // since the last reset
	ever     map[uint64]machine.Change // by revision, including those before a reset
	last     uint64                    // revision
	limit    int                       // changes that a journal keeps
	maxBytes int                       // of the texts of these changes
}

// first returns the oldest revision that a journal with the same limits still has.
func (m *model) first() uint64 {
	kept, texts := 0, 0
	for _, c := range slices.Backward(m.all) {
		texts += len(c.On.Name + c.Metadata + c.Note + c.Value + c.Trace)
		if kept == m.limit || texts > m.maxBytes {
			break
		}
		kept++
	}
	return m.last + 1 - uint64(kept)
}

// A reader reads a watch.
type reader struct {
	watcher *Watcher
	on      machine.Filter
	at      uint64 // last revision that the reader knows
}

func drawObject(t *rapid.T) core.Object {
	return core.Object{
		Kind: rapid.SampledFrom([]core.Kind{core.Lock, core.WaitGroup}).Draw(t, "kind"),
		Name: rapid.SampledFrom([]string{"a/", "a/b/c", "b"}).Draw(t, "name"),
	}
}

func drawFilter(t *rapid.T) machine.Filter {
	on := drawObject(t)
	if rapid.Bool().Draw(t, "one object") {
		return machine.Filter{Kind: on.Kind, Name: on.Name}
	}
	kind := rapid.SampledFrom([]core.Kind{0, core.Lock, core.WaitGroup}).Draw(t, "kind")
	return machine.Filter{Kind: kind, Prefix: on.Name[:rapid.IntRange(0, len(on.Name)).Draw(t, "prefix")]}
}

func covers(on machine.Filter, c *machine.Change) bool {
	return (on.Kind == 0 || on.Kind == c.On.Kind) && (on.Name == "" && strings.HasPrefix(c.On.Name, on.Prefix) || on.Name == c.On.Name)
}

// A watch gets every change of its objects once and in order, or learns how many changes it may have
// missed.
func TestJournalMatchesModel(t *testing.T) { rapid.Check(t, anyJournal) }

// FuzzJournal runs TestJournalMatchesModel with inputs that the fuzzer chooses.
func FuzzJournal(f *testing.F) { f.Fuzz(rapid.MakeFuzz(anyJournal)) }

func anyJournal(t *rapid.T) {
	const limit, maxBytes = 50, 400
	j, m := newJournal(limit, maxBytes), model{limit: limit, maxBytes: maxBytes, ever: map[uint64]machine.Change{}}
	var readers []*reader
	t.Repeat(map[string]func(*rapid.T){
		"append": func(t *rapid.T) {
			var changes []machine.Change
			for range rapid.IntRange(0, 30).Draw(t, "changes") {
				m.last++
				c := machine.Change{
					Revision: m.last, On: drawObject(t), ID: core.ID{Session: core.SessionID(1 + m.last%3)},
					Note: strings.Repeat("n", rapid.IntRange(0, 20).Draw(t, "note")),
					Type: machine.ChangeType(rapid.IntRange(1, 2).Draw(t, "type")),
				}
				if c.On.Kind == core.WaitGroup && c.Type == machine.ChangeEnded {
					c.Type = machine.ChangeCutShort
				}
				changes = append(changes, c)
			}
			m.all = append(m.all, changes...)
			for _, c := range changes {
				m.ever[c.Revision] = c
			}
			j.append(changes, time.Unix(int64(m.last), 0), 1)
		},
		"watch": func(t *rapid.T) {
			r := &reader{on: drawFilter(t), at: rapid.Uint64Range(0, m.last).Draw(t, "after")}
			r.watcher = j.Watch(r.on, r.at)
			readers = append(readers, r)
		},
		"read": func(t *rapid.T) {
			if len(readers) > 0 {
				rapid.SampledFrom(readers).Draw(t, "reader").read(t, &m)
			}
		},
		"close": func(t *rapid.T) {
			if len(readers) > 0 {
				i := rapid.IntRange(0, len(readers)-1).Draw(t, "reader")
				readers[i].watcher.Close()
				readers = slices.Delete(readers, i, i+1)
			}
		},
		"another machine": func(t *rapid.T) {
			m.last += rapid.Uint64Range(0, 100).Draw(t, "further")
			m.all = nil
			j.reset(m.last)
		},
		"": func(t *rapid.T) { compareHistory(t, j, &m) },
	})
	for _, r := range readers {
		for r.at < m.last {
			r.read(t, &m)
		}
		r.watcher.Close()
	}
	if n := j.watchers.size + len(j.watchers.shapes) + len(j.watchers.byFilter) + j.queuedBytes; n != 0 {
		t.Fatalf("the journal still has %d entries of closed watches", n)
	}
}

// read takes the next changes from the watch and compares them with those of the model.
func (r *reader) read(t *rapid.T, m *model) {
	select {
	case <-r.watcher.Ready:
	default:
	}
	b := r.watcher.Take(rapid.IntRange(1, 10_000).Draw(t, "bytes"))
	if len(b.Changes) > 0 && b.Skipped == 0 && rapid.IntRange(0, 9).Draw(t, "discard") == 9 {
		r.at = b.Changes[0].Revision - 1
		r.watcher.Rewind(r.at)
		return
	}
	r.at = r.skipOthers(t, m, b.After)
	if b.Skipped != 0 {
		if r.at+1+b.Skipped != m.first() {
			t.Fatalf("after revision %d the watch missed %d changes, but the journal has all from %d on", r.at, b.Skipped, m.first())
		}
		r.at += b.Skipped
	} else if lost := m.last - uint64(len(m.all)); r.at < lost && b.UpTo > r.at {
		t.Fatalf("after revision %d the watch missed no change, but a reset has removed all up to %d", r.at, lost)
	}
	var want []string
	for i := range m.all {
		if c := &m.all[i]; c.Revision > r.at && c.Revision <= b.UpTo && covers(r.on, c) {
			want = append(want, fmt.Sprint(*c))
		}
	}
	var got []string
	for i := range b.Changes {
		got = append(got, fmt.Sprint(b.Changes[i]))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the changes of %v after %d up to %d are\n%v, want\n%v", r.on, r.at, b.UpTo, got, want)
	}
	if b.UpTo < r.at || b.UpTo > m.last {
		t.Fatalf("the watch is at revision %d, want %d to %d", b.UpTo, r.at, m.last)
	}
	if b.UpTo == r.at && r.at < m.last {
		t.Fatalf("the watch stays at revision %d, although there is revision %d", r.at, m.last)
	}
	r.at = b.UpTo
}

// skipOthers checks that none of the reader's changes precede a revision, and returns that revision.
func (r *reader) skipOthers(t *rapid.T, m *model, upTo uint64) uint64 {
	for revision := r.at + 1; revision <= upTo; revision++ {
		if c, known := m.ever[revision]; !known || covers(r.on, &c) {
			t.Fatalf("the watch passed over change %d", revision)
		}
	}
	return upTo
}

// compareHistory compares the last ended holds of an object.
func compareHistory(t *rapid.T, j *Journal, m *model) {
	on, most := drawObject(t), rapid.IntRange(1, 5).Draw(t, "most")
	session := core.SessionID(rapid.IntRange(0, 3).Draw(t, "session"))
	var want []uint64
	for i := len(m.all) - 1; i >= 0 && len(want) < most; i-- {
		if c := &m.all[i]; c.Revision >= m.first() && c.Type != machine.ChangeGranted && c.On == on && (session == 0 || c.ID.Session == session) {
			want = append(want, c.Revision)
		}
	}
	var got []uint64
	for _, c := range j.History(on, session, most) {
		if c.appliedAt.Unix() < int64(c.Revision) {
			t.Fatalf("change %d has the time %v, which is too early", c.Revision, c.appliedAt)
		}
		got = append(got, c.Revision)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the last %d holds of %v ended at revisions %v, want %v", most, on, got, want)
	}
}

// The queue of a watch that nobody reads is bounded. The watch still gets all changes that the journal
// has.
func TestUnreadWatchFallsBehind(t *testing.T) {
	j, on := newJournal(10*maxQueuedChanges, maxTextBytes), core.Object{Kind: core.Lock, Name: "x"}
	w := j.Watch(machine.Filter{Kind: on.Kind, Name: on.Name}, 0)
	defer w.Close()
	w.Take(1)
	for r := range uint64(3 * maxQueuedChanges) {
		j.append([]machine.Change{{Revision: r + 1, On: on}}, time.Time{}, 1)
	}
	if len(w.queue) > maxQueuedChanges || !w.behind {
		t.Fatalf("the queue has %d changes, behind is %t", len(w.queue), w.behind)
	}
	next := uint64(1)
	for range 10 {
		<-w.Ready
		for _, c := range w.Take(1 << 20).Changes {
			if c.Revision != next {
				t.Fatalf("change %d came after change %d", c.Revision, next-1)
			}
			next++
		}
		if next > 3*maxQueuedChanges {
			return
		}
	}
	t.Fatalf("the watch got only %d changes", next-1)
}

// Queues retain values that the journal has dropped, but only up to a limit.
func TestQueuedValuesAreBounded(t *testing.T) {
	const maxBytes, valueBytes = 1 << 20, 60_000
	j := newJournal(1_000, maxBytes)
	store := func(name string) {
		j.append([]machine.Change{{Revision: j.last + 1, On: core.Object{Kind: core.Map, Name: name}, Value: strings.Repeat("v", valueBytes)}}, time.Time{}, 1)
	}
	var watchers []*Watcher
	for i := range 100 {
		w := j.Watch(machine.Filter{Kind: core.Map, Name: fmt.Sprint(i)}, j.last)
		w.Take(1)
		store(w.On.Name)
		watchers = append(watchers, w)
	}
	retained := 0
	for _, w := range watchers {
		retained += len(w.queue) * valueBytes
	}
	if retained > maxBytes/4 {
		t.Errorf("the queues retain %d bytes, want at most %d", retained, maxBytes/4)
	}
	for _, i := range []int{0, 99} { // from its queue, and from the journal
		if b := watchers[i].Take(1); len(b.Changes) != 1 || b.Skipped != 0 || b.UpTo != b.Changes[0].Revision {
			t.Errorf("watcher %d got %d changes up to revision %d and missed %d, want only its own", i, len(b.Changes), b.UpTo, b.Skipped)
		}
	}
}

func TestSlowWatchUsesSpareMemory(t *testing.T) {
	const maxBytes, values = 1 << 20, 300
	for _, needed := range []bool{false, true} {
		j, on := newJournal(1_000, maxBytes), machine.Filter{Kind: core.Map, Name: "m"}
		j.SetSpareMemory(20 << 20)
		queueing := j.Watch(on, 0)
		queueing.Take(1)
		for range values {
			j.append([]machine.Change{{Revision: j.last + 1, On: core.Object{Kind: on.Kind, Name: on.Name}, Value: strings.Repeat("v", 60_000)}}, time.Time{}, 1)
		}
		if needed {
			if j.SetSpareMemory(-1); j.textBytes+j.queuedBytes > maxBytes {
				t.Errorf("the journal keeps %d bytes, and the queues %d", j.textBytes, j.queuedBytes)
			}
		}
		for _, w := range []*Watcher{queueing, j.Watch(on, 0)} { // a follower resumes a slow watch like a new one
			if b := w.Take(1 << 30); (len(b.Changes) < values) != needed || len(b.Changes)+int(b.Skipped) != values {
				t.Errorf("memory needed: %v; the watch got %d changes and missed %d", needed, len(b.Changes), b.Skipped)
			}
		}
	}
}

func TestWatchLimit(t *testing.T) {
	j := newJournal(1, maxTextBytes)
	var last *Watcher
	for range MaxWatches {
		last = j.Watch(machine.Filter{}, 0)
	}
	one := machine.Filter{Kind: core.Lock, Name: "x"}
	if last == nil || j.Watch(one, 0) != nil {
		t.Fatalf("the limit of watches is not %d", MaxWatches)
	}
	last.Close()
	last.Close()
	if j.Watch(one, 0) == nil || j.Watch(one, 0) != nil {
		t.Error("closing a watch does not make room for exactly one")
	}
}

func TestJournalFreesEmptyPages(t *testing.T) {
	for kept := 1; kept <= 100; kept++ {
		j := newJournal(100, kept)
		for r := uint64(1); r <= 400; r++ {
			j.append([]machine.Change{{Revision: r, Value: "x"}}, time.Time{}, 1)
			if oldest := j.slotOf(j.first()); oldest.Revision != j.first() {
				t.Fatalf("with %d changes, revision %d was lost", kept, j.first())
			}
		}
		if kept == 1 && j.ring[1] != nil {
			t.Error("an empty page is still allocated")
		}
	}
}

// The search for a wait group's losses skips pages. It must find a loss at every position in the ring.
func TestHistoryFindsSingleLoss(t *testing.T) {
	const kept, every = 100, 101
	j, on := newJournal(kept, maxTextBytes), core.Object{Kind: core.WaitGroup, Name: "g"}
	for r := uint64(1); r <= kept*every; r++ {
		c, want := machine.Change{Revision: r, Type: machine.ChangeEnded}, 0
		if r%every == 1 {
			c.On, c.Type = on, machine.ChangeCutShort
		}
		if r%every != 0 {
			want = 1
		}
		j.append([]machine.Change{c}, time.Time{}, 1)
		if got := len(j.History(on, 0, 2)); got != want {
			t.Fatalf("at revision %d, the history has %d losses, want %d", r, got, want)
		}
	}
	if slices.Max(j.numCutShort) != 0 {
		t.Errorf("the pages still count dropped losses: %v", j.numCutShort)
	}
}

// BenchmarkHistory searches a full journal for one session, of which it has no record.
func BenchmarkHistory(b *testing.B) {
	j := newJournal(maxChanges, maxTextBytes)
	for r := range uint64(maxChanges) {
		c := machine.Change{Revision: r + 1, Type: machine.ChangeEnded, On: core.Object{Kind: core.Lock, Name: "x"}}
		if r >= maxChanges-5_000 {
			c.Type, c.On.Kind = machine.ChangeCutShort, core.WaitGroup
		}
		j.append([]machine.Change{c}, time.Time{}, 1)
	}
	for _, kind := range []core.Kind{core.Lock, core.WaitGroup} {
		b.Run(kind.String(), func(b *testing.B) {
			for b.Loop() {
				j.History(core.Object{Kind: kind, Name: "x"}, 1, 1)
			}
		})
	}
}
