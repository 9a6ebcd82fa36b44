package table_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
	"coordd.dev/table"
)

// TestTableMatchesModel does random operations on a Table and on the model. Their results must be
// equal, and copies of the Table must not change. The operations must have led to each of the
// required situations.
func TestTableMatchesModel(t *testing.T) {
	seen := map[string]int{}
	rapid.Check(t, func(t *rapid.T) { checkTable(t, seen) })
	if testing.Short() {
		return // there are too few operations for all situations
	}
	for _, situation := range []string{
		"limit exceeded", "wrong codec", "invalid", "cleared", "overwritten", "swapped", "not swapped",
		"deleted", "not deleted", "loaded", "stored", "map deleted", "map not empty", "map missing", "restored with entries",
	} {
		if seen[situation] == 0 {
			t.Errorf("the operations have never led to %q; seen: %v", situation, seen)
		}
	}
}

// FuzzTable is TestTableMatchesModel with operations that the fuzzer chooses.
func FuzzTable(f *testing.F) {
	f.Fuzz(rapid.MakeFuzz(func(t *rapid.T) { checkTable(t, map[string]int{}) }))
}

func checkTable(t *rapid.T, seen map[string]int) {
	tab, m := table.NewTable(), model{}
	copied, copiedModel, sum := tab.Copy(), m.clone(), tab.Sum()
	do := func(t *rapid.T, name string, op table.Op) {
		got := tab.Do(object(name), op, revisionsAfter(m.lastRevision))
		want := m.do(name, op)
		if diff := gocmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("%+v in map %s: -want +got\n%s", op, name, diff)
		}
		seen[situation(op, want)]++
	}
	names := rapid.SampledFrom([]string{"a", "a", "aa", "b"})
	large := rapid.IntRange(0, 2).Draw(t, "large") == 1
	if large { // one map that is almost full
		names = rapid.Just("a")
		for n := range table.MaxBytes/table.MaxValue - 1 {
			do(t, "a", store(fmt.Sprint(n), strings.Repeat("x", table.MaxValue)))
		}
	}
	doSome := func(t *rapid.T) {
		for range rapid.IntRange(1, 8).Draw(t, "ops") {
			do(t, names.Draw(t, "name"), drawOp(t, large))
		}
	}
	t.Repeat(map[string]func(*rapid.T){
		"do": doSome, "do again": doSome,
		"delete": func(t *rapid.T) {
			name := names.Draw(t, "name")
			code, value := tab.Delete(object(name))
			if wantCode, wantValue := m.deleteMap(name); code != wantCode || value != wantValue {
				t.Fatalf("Delete(%s) returned code %d, value %d; want %d, %d", name, code, value, wantCode, wantValue)
			}
			seen[map[core.Code]string{
				core.Done: "map deleted", core.Busy: "map not empty", core.NotFound: "map missing",
			}[code]]++
		},
		"tidy": func(t *rapid.T) { tab.Tidy(object(names.Draw(t, "name"))) },
		"copy": func(*rapid.T) { copied, copiedModel, sum = tab.Copy(), m.clone(), tab.Sum() },
		"restore": func(t *rapid.T) {
			restored, err := restore(saved(t, &tab))
			if err != nil {
				t.Fatal(err)
			}
			if restored.Sum() != tab.Sum() {
				t.Fatal("the restored Table has another hash")
			}
			tab = restored
			if slices.ContainsFunc(m.maps, func(mm modelMap) bool { return len(mm.pairs) > 0 }) {
				seen["restored with entries"]++
			}
		},
		"": func(t *rapid.T) {
			compare(t, &tab, &m)
			compare(t, &copied, &copiedModel)
			if copied.Sum() != sum {
				t.Fatal("a copy has changed")
			}
		},
	})
}

// drawOp draws an operation. On a large map, most of them make it larger. One in 32 is invalid.
func drawOp(t *rapid.T, large bool) table.Op {
	values := []string{"", "v", "v\x00", "w\xff"}
	keys := []string{"", "k", "kk", "k\x00", "\x00", "\xff"}
	verbs := rapid.Map(rapid.IntRange(int(table.Load), int(table.Range)), func(v int) table.Verb { return table.Verb(v) })
	if large {
		values = []string{strings.Repeat("x", table.MaxValue), strings.Repeat("y", table.MaxValue-1)}
		keys = []string{"0", "1", "2", "3", "4", "5", "6", "7", "8", strings.Repeat("k", table.MaxKey)}
		verbs = rapid.SampledFrom([]table.Verb{table.Store, table.LoadOrStore, table.Swap, table.CompareAndSwap, table.CompareAndDelete})
	}
	value := rapid.SampledFrom(values)
	op := table.Op{
		Verb:  verbs.Draw(t, "verb"),
		Key:   rapid.SampledFrom(keys).Draw(t, "key"),
		Value: value.Draw(t, "value"),
		Old:   value.Draw(t, "old"),
		Codec: rapid.SampledFrom([]string{"", "", "", "", "", "", "", "json", "json", "gob"}).Draw(t, "codec"),
	}
	op.EmptyKey = op.Key == ""
	if rapid.IntRange(0, 31).Draw(t, "invalid if 31") == 31 {
		switch rapid.IntRange(0, 6).Draw(t, "invalid field") {
		case 0:
			op.Verb = rapid.SampledFrom([]table.Verb{0, table.Range + 1, 255}).Draw(t, "invalid verb")
		case 1:
			op.Key, op.EmptyKey = "", false
		case 2:
			op.Key = strings.Repeat("k", table.MaxKey+1)
		case 3:
			op.Value = strings.Repeat("v", table.MaxValue+1)
		case 4:
			op.Old = strings.Repeat("v", table.MaxValue+1)
		case 5:
			op.Codec = strings.Repeat("c", table.MaxCodec+1)
		case 6:
			op.Codec = "a\nb"
		}
	}
	return op
}

// situation names what an operation has tested, judged by its result.
func situation(op table.Op, got table.Result) string {
	switch {
	case got.Code == core.Limit:
		return "limit exceeded"
	case got.Code == core.Mismatch:
		return "wrong codec"
	case got.Code == core.Invalid:
		return "invalid"
	case op.Verb == table.Clear && len(got.Changes) > 1:
		return "cleared"
	case (op.Verb == table.Store || op.Verb == table.Swap) && got.Value == 1:
		return "overwritten"
	case op.Verb == table.CompareAndSwap:
		return []string{"not swapped", "swapped"}[got.Value]
	case op.Verb == table.CompareAndDelete:
		return []string{"not deleted", "deleted"}[got.Value]
	case op.Verb == table.LoadOrStore:
		return []string{"stored", "loaded"}[got.Value]
	}
	return "other"
}

func compare(t *rapid.T, tab *table.Table, m *model) {
	if faults := tab.Check(m.lastRevision); len(faults) > 0 {
		t.Fatal(faults)
	}
	if err := tab.CheckSum(); err != nil {
		t.Fatal(err)
	}
	for _, from := range []core.Object{
		{}, {Kind: core.Map - 1, Name: "z"}, object("a"), object("a\x00"), object("b"), object("c"), {Kind: core.Map + 1},
	} {
		got, ok := tab.First(from)
		if want, exists := m.first(from); got != want || ok != exists {
			t.Fatalf("First(%v) is %v (%v), want %v (%v)", from, got, ok, want, exists)
		}
	}
	for _, name := range []string{"a", "aa", "b", "c"} {
		mm := m.find(name)
		var want core.Properties
		if mm != nil {
			want = core.Properties{Held: int64(len(mm.pairs)), Bytes: int64(mm.bytes()), Codec: mm.codec}
		}
		if got, ok := tab.Traits(object(name)); got != want || ok != (mm != nil) {
			t.Fatalf("the traits of %s are %+v (%v), want %+v", name, got, ok, want)
		}
		var pairs []table.Pair
		for key, e := range tab.Entries(object(name)) {
			pairs = append(pairs, table.Pair{Key: key, Entry: e})
		}
		if diff := gocmp.Diff(mm.sorted(), pairs, cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("entries of %s: -want +got\n%s", name, diff)
		}
	}
}

// saved returns the records that Save emits.
func saved(t interface{ Fatal(...any) }, tab *table.Table) (records [][]byte) {
	err := tab.Save(func(b []byte) error {
		records = append(records, slices.Clone(b))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return records
}

var errNoRecord = errors.New("there are no more records")

func restore(records [][]byte) (table.Table, error) {
	tab := table.NewTable()
	err := tab.Restore(func() (*wire.Decoder, error) {
		if len(records) == 0 {
			return nil, errNoRecord
		}
		d := wire.NewDecoder(records[0])
		records = records[1:]
		return d, nil
	})
	return tab, err
}
