package lock_test

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
	"coordd.dev/lock"
)

// A model is a Table without indexes and counts: it looks at all holds for each question.
type model struct {
	holds  map[core.ID]core.Arm
	limits map[core.Object]*semaphoreLimits
}

type semaphoreLimits struct{ stored, inForce int64 }

func (m *model) ready(a core.Arm) bool {
	sum := a.N
	for _, h := range m.holds {
		if h.On != a.On {
			continue
		}
		if a.On.Kind == core.Lock && !(a.Shared && h.Shared) {
			return false
		}
		sum += h.N
	}
	return a.On.Kind == core.Lock || sum <= m.limits[a.On].inForce
}

// held returns the number of permits or locks that are held of an object.
func (m *model) held(obj core.Object) (n int64) {
	for _, h := range m.holds {
		if h.On == obj {
			n += h.N
		}
	}
	return n
}

func (m *model) remove(obj core.Object) (core.Code, int64) {
	switch n := m.held(obj); {
	case obj.Kind != core.Semaphore:
		return core.Invalid, 0
	case m.limits[obj] == nil:
		return core.NotFound, 0
	case n > 0:
		return core.Busy, n
	}
	delete(m.limits, obj)
	return core.Done, 0
}

func (m *model) first(from core.Object) (first core.Object, ok bool) {
	objects := slices.Collect(maps.Keys(m.limits))
	for _, h := range m.holds {
		objects = append(objects, h.On)
	}
	for _, obj := range objects {
		if obj.Compare(from) >= 0 && (!ok || obj.Compare(first) < 0) {
			first, ok = obj, true
		}
	}
	return first, ok
}

// TestTableMatchesModel does random operations on a Table and on the model. Their answers must be
// equal, and copies of the Table must not change.
func TestTableMatchesModel(t *testing.T) { rapid.Check(t, checkTable) }

// FuzzTable is TestTableMatchesModel with operations that the fuzzer chooses.
func FuzzTable(f *testing.F) { f.Fuzz(rapid.MakeFuzz(checkTable)) }

func checkTable(t *rapid.T) {
	tab := lock.NewTable()
	m := model{map[core.ID]core.Arm{}, map[core.Object]*semaphoreLimits{}}
	copied, sum := tab.Copy(), tab.Sum()
	lastID := 0
	t.Repeat(map[string]func(*rapid.T){
		"acquire": func(t *rapid.T) {
			a := drawArm(t)
			if code, _ := tab.Admit(a); code != 0 {
				return
			}
			if a.On.Kind == core.Semaphore && m.limits[a.On] == nil {
				m.limits[a.On] = &semaphoreLimits{a.Limit, a.Limit}
			}
			want := m.ready(a)
			if got := tab.Ready(a) == core.Ready; got != want {
				t.Fatalf("Ready(%+v) is %v, want %v", a, got, want)
			}
			if want {
				lastID++
				tab.Commit(id(lastID), a, 0, nil)
				m.holds[id(lastID)] = a
			}
		},
		"release": func(t *rapid.T) {
			if len(m.holds) == 0 {
				return
			}
			id := rapid.SampledFrom(slices.SortedFunc(maps.Keys(m.holds), core.ID.Compare)).Draw(t, "id")
			a := m.holds[id]
			n := rapid.Int64Range(1, a.N).Draw(t, "n")
			tab.Release(id, a, n)
			a.N -= n
			m.holds[id] = a
			if a.N == 0 {
				delete(m.holds, id)
			}
		},
		"resize": func(t *rapid.T) {
			obj, limit := semaphore("a"), rapid.Int64Range(1, 6).Draw(t, "limit")
			tab.Resize(obj, limit)
			if m.limits[obj] == nil {
				m.limits[obj] = &semaphoreLimits{stored: limit}
			}
			m.limits[obj].inForce = limit
		},
		"delete": func(t *rapid.T) {
			obj := drawArm(t).On
			code, value := tab.Delete(obj)
			if wantCode, wantValue := m.remove(obj); code != wantCode || value != wantValue {
				t.Fatalf("Delete(%v) returned code %d, value %d; want %d, %d", obj, code, value, wantCode, wantValue)
			}
		},
		"tidy":    func(t *rapid.T) { tab.Tidy(drawArm(t).On) },
		"copy":    func(*rapid.T) { copied, sum = tab.Copy(), tab.Sum() },
		"restore": func(t *rapid.T) { tab = saveAndRestore(t, &tab, m.holds) },
		"": func(t *rapid.T) {
			compare(t, &tab, &m)
			if err := copied.CheckSum(); err != nil || copied.Sum() != sum {
				t.Fatalf("a copy has changed: %v", err)
			}
		},
	})
}

func drawArm(t *rapid.T) core.Arm {
	name := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "name")
	switch rapid.IntRange(0, 2).Draw(t, "kind") {
	case 0:
		return mutex(name)
	case 1:
		return shared(name)
	}
	return permits(name, rapid.Int64Range(1, 4).Draw(t, "n"), rapid.SampledFrom([]int64{0, 3, 3, 5}).Draw(t, "limit"))
}

func compare(t *rapid.T, tab *lock.Table, m *model) {
	for _, from := range []core.Object{
		{}, mutex("a").On, mutex("a\x00").On, mutex("c").On, semaphore("a"), semaphore("b"), semaphore("c"),
	} {
		got, ok := tab.First(from)
		if want, exists := m.first(from); got != want || ok != exists {
			t.Fatalf("First(%v) is %v (%v), want %v (%v)", from, got, ok, want, exists)
		}
	}
	faults := tab.Check(func(id core.ID, obj core.Object, n int64) bool {
		return m.holds[id].On == obj && m.holds[id].N == n
	}, len(m.holds))
	if len(faults) > 0 {
		t.Fatal(faults)
	}
	if err := tab.CheckSum(); err != nil {
		t.Fatal(err)
	}
	for _, obj := range []core.Object{mutex("a").On, mutex("b").On, semaphore("a"), semaphore("b"), cond("a", "").On} {
		wantSemaphore, wantTraits := lock.Semaphore{}, core.Properties{}
		limits := m.limits[obj]
		if limits != nil {
			wantSemaphore = lock.Semaphore{Stored: limits.stored, Limit: limits.inForce, Held: m.held(obj)}
			wantTraits = core.Properties{Limit: limits.inForce, Held: m.held(obj)}
		}
		if got, ok := tab.Semaphore(obj); got != wantSemaphore || ok != (limits != nil) {
			t.Fatalf("semaphore %v is %+v (%v), want %+v", obj, got, ok, wantSemaphore)
		}
		if got, ok := tab.Traits(obj); got != wantTraits || ok != (limits != nil) {
			t.Fatalf("the traits of %v are %+v (%v), want %+v", obj, got, ok, wantTraits)
		}
		var held int64
		for id := range tab.Holders(obj) {
			if m.holds[id].On != obj {
				t.Fatalf("%v holds %+v, but Holders yields it for %v", id, m.holds[id], obj)
			}
			held += m.holds[id].N
		}
		if held != m.held(obj) {
			t.Fatalf("the holders of %v have %d, want %d", obj, held, m.held(obj))
		}
	}
}

// saveAndRestore returns a Table made from the snapshot of another one, and from the holds that
// package session would have.
func saveAndRestore(t *rapid.T, tab *lock.Table, holds map[core.ID]core.Arm) lock.Table {
	var records [][]byte
	err := tab.Save(func(b []byte) error {
		records = append(records, slices.Clone(b))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	restored := lock.NewTable()
	err = restored.Restore(func() (*wire.Decoder, error) {
		d := wire.NewDecoder(records[0])
		records = records[1:]
		return d, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if !restored.Rehold(len(holds), maps.All(holds)) {
		t.Fatal("Rehold says that a call holds an object twice")
	}
	if restored.Sum() != tab.Sum() {
		t.Fatal("the restored Table has another hash")
	}
	return restored
}
