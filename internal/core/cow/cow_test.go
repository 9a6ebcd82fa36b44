package cow_test

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/wire"
)

type key int

func (k key) Compare(o key) int      { return cmp.Compare(k, o) }
func (k key) Append(b []byte) []byte { return wire.AppendInt(b, k) }

type val string

func (v val) Append(b []byte) []byte { return wire.AppendString(b, v) }

// A table behaves like a map, and so do its copies, after any sequence of changes.
func TestTableMatchesMap(t *testing.T) { rapid.Check(t, checkAgainstMap) }

// FuzzTable is TestTableMatchesMap, guided by coverage.
func FuzzTable(f *testing.F) { f.Fuzz(rapid.MakeFuzz(checkAgainstMap)) }

func checkAgainstMap(t *rapid.T) {
	type pair struct {
		table cow.Table[key, val]
		model map[key]val
	}
	pairs := []pair{{cow.NewTable[key, val](), map[key]val{}}}
	t.Repeat(map[string]func(*rapid.T){
		"put": func(t *rapid.T) {
			p := &pairs[rapid.IntRange(0, len(pairs)-1).Draw(t, "which")]
			k, v := key(rapid.IntRange(0, 300).Draw(t, "k")), val(rapid.String().Draw(t, "v"))
			old, had := p.table.Put(k, v)
			if want, ok := p.model[k]; had != ok || old != want {
				t.Fatalf("Put(%v) returned %v %v, want %v %v", k, old, had, want, ok)
			}
			p.model[k] = v
		},
		"delete": func(t *rapid.T) {
			p := &pairs[rapid.IntRange(0, len(pairs)-1).Draw(t, "which")]
			k := key(rapid.IntRange(0, 300).Draw(t, "k"))
			old, had := p.table.Delete(k)
			if want, ok := p.model[k]; had != ok || old != want {
				t.Fatalf("Delete(%v) returned %v %v, want %v %v", k, old, had, want, ok)
			}
			delete(p.model, k)
		},
		"copy": func(t *rapid.T) {
			if len(pairs) == 8 {
				return
			}
			p := &pairs[rapid.IntRange(0, len(pairs)-1).Draw(t, "which")]
			pairs = append(pairs, pair{p.table.Copy(), maps.Clone(p.model)})
		},
		"": func(t *rapid.T) {
			for i := range pairs {
				checkPair(t, &pairs[i].table, pairs[i].model)
			}
		},
	})
}

// The tables of the test above are small. This one grows and shrinks by several levels of nodes, and
// copies from each phase stay as they were.
func TestLargeTable(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	table, model := cow.NewTable[key, val](), map[key]val{}
	for k := key(20_000); k < 30_000; k++ { // in order, which fills nodes differently
		table.Put(k, "first")
		model[k] = "first"
	}
	for phase, putsOfTen := range []int{9, 2, 8, 0, 5} {
		kept, keptModel := table.Copy(), maps.Clone(model)
		for i := range 60_000 {
			k, v := key(random.IntN(30_000)), val(strconv.Itoa(i))
			want, has := model[k]
			var old val
			var had bool
			if random.IntN(10) < putsOfTen {
				old, had = table.Put(k, v)
				model[k] = v
			} else {
				old, had = table.Delete(k)
				delete(model, k)
			}
			if had != has || old != want {
				t.Fatalf("phase %d: a change of %v returned %q %v, want %q %v", phase, k, old, had, want, has)
			}
		}
		checkPair(t, &table, model)
		checkPair(t, &kept, keptModel)
	}
	for k := range key(30_000) {
		table.Delete(k)
	}
	checkPair(t, &table, map[key]val{})
}

func checkPair(t rapid.TB, table *cow.Table[key, val], model map[key]val) {
	if table.Len() != len(model) {
		t.Fatalf("Len is %d, want %d", table.Len(), len(model))
	}
	if got := table.Recount(); got != table.Sum() {
		t.Fatalf("Sum is %x, but Recount returned %x", table.Sum(), got)
	}
	fresh := cow.NewTable[key, val]()
	sorted := slices.Sorted(maps.Keys(model))
	for i, k := range sorted {
		if i > 0 {
			before := sorted[i-1]
			if next, ok := table.First(before + 1); !ok || next != k {
				t.Fatalf("First(%v) = %v %v, want %v", before+1, next, ok, k)
			}
			if last, ok := table.Last(k - 1); !ok || last != before {
				t.Fatalf("Last(%v) = %v %v, want %v", k-1, last, ok, before)
			}
		}
		if v, ok := table.Get(k); !ok || v != model[k] {
			t.Fatalf("Get(%v) = %q %v, want %q", k, v, ok, model[k])
		}
		if !fresh.Load(k, model[k]) {
			t.Fatalf("Load(%v) returned false for the highest key", k)
		}
	}
	if fresh.Sum() != table.Sum() {
		t.Fatal("the sum depends on the order of puts")
	}
	var keys []key
	for k := range table.From(100) {
		keys = append(keys, k)
	}
	if from, _ := slices.BinarySearch(sorted, 100); !slices.Equal(keys, sorted[from:]) {
		t.Fatalf("From(100) yields %v", keys)
	}
}

// The key is part of the hash, and the hash is the same in every process.
func TestGoldenSum(t *testing.T) {
	one := cow.NewTable[key, val]()
	one.Put(1, "a")
	two := cow.NewTable[key, val]()
	two.Put(2, "a")
	if one.Sum() == two.Sum() {
		t.Error("the hash does not depend on the key")
	}
	const golden = 0x775056532f965ef8
	if one.Sum() != golden {
		t.Errorf("the hash of (1, a) is %#x, was %#x: nodes of two versions would diverge", one.Sum(), uint64(golden))
	}
}

// Fill accepts entries in any order, and returns false if a key comes twice.
func TestFill(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		model := rapid.MapOf(rapid.IntRange(0, 1000), rapid.Int()).Draw(t, "model")
		index := cow.NewIndex[key, int]()
		if !cow.Fill(&index, len(model), func(yield func(key, int) bool) {
			for k, v := range model {
				if !yield(key(k), v) {
					return
				}
			}
		}) {
			t.Fatal("Fill returned false for distinct keys")
		}
		got := map[int]int{}
		last := key(-1)
		for k, v := range index.All() {
			if k <= last {
				t.Fatalf("%d comes after %d", k, last)
			}
			last, got[int(k)] = k, v
		}
		if !maps.Equal(got, model) {
			t.Fatalf("the index is %v, should be %v", got, model)
		}
		to, want := rapid.IntRange(-1, 1001).Draw(t, "to"), -1
		for k := range model {
			if k <= to {
				want = max(want, k)
			}
		}
		k, v, ok := index.Last(key(to))
		if ok != (want >= 0) || ok && (int(k) != want || v != model[want]) {
			t.Fatalf("Last(%d) is %d: %d, %v, should be %d", to, k, v, ok, want)
		}
	})
	twice := cow.NewIndex[key, int]()
	if cow.Fill(&twice, 0, func(yield func(key, int) bool) { _ = yield(2, 0) && yield(1, 0) && yield(2, 1) }) {
		t.Error("Fill returned true although a key comes twice")
	}
}

func TestLoadRefusesDisorder(t *testing.T) {
	table := cow.NewTable[key, val]()
	if !table.Load(2, "") || table.Load(2, "") || table.Load(1, "") {
		t.Error("Load accepts a key that is not the highest")
	}
}
