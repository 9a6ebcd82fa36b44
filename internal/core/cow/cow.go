package cow

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/tidwall/btree"

	"coordd.dev/internal/core/wire"
)

// A Key sorts the entries of an Index.
type Key[K any] interface{ Compare(K) int }

// An Index is an ordered map that can be copied in O(1). Create it with NewIndex.
type Index[K Key[K], V any] struct {
	tree[K, V]
}

// NewIndex returns an empty index.
func NewIndex[K Key[K], V any]() Index[K, V] { return Index[K, V]{newTree[K, V]()} }

// From yields the entries whose keys are at least from, in order. It searches the tree again at
// each step, so Scan is several times faster for long ranges.
func (x *Index[K, V]) From(from K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for k, v, ok := x.First(from); ok && yield(k, v); {
			k, v, ok = x.after(k)
		}
	}
}

// Scan is like From, but searches the tree only once. The index must not be modified during iteration.
func (x *Index[K, V]) Scan(from K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { x.scan(from, yield) }
}

// Keys is like Scan, but yields only the keys.
func (x *Index[K, V]) Keys(from K) iter.Seq[K] {
	return func(yield func(K) bool) { x.scan(from, func(k K, _ V) bool { return yield(k) }) }
}

// All yields all entries in order.
func (x *Index[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { x.all(yield) }
}

// Copy returns an independent copy in O(1).
func (x *Index[K, V]) Copy() Index[K, V] { return Index[K, V]{x.copy()} }

// Fill adds n entries, in any order, to an empty index. It returns false if there is a duplicate
// key. For large inputs Fill is several times faster than Put, because it sorts the entries first.
// It is not a method, because the sort would then be compiled for every table type in every package
// that depends on the state machine.
func Fill[K Key[K], V any](x *Index[K, V], n int, entries iter.Seq2[K, V]) bool {
	all := make([]entry[K, V], 0, n)
	for k, v := range entries {
		all = append(all, entry[K, V]{k, v})
	}
	slices.SortFunc(all, func(a, b entry[K, V]) int { return a.key.Compare(b.key) })
	for _, e := range all {
		if !x.load(e.key, e.val) {
			return false
		}
	}
	return true
}

// A tree implements the methods of an Index on top of btree.BTreeG. It is an interface to save compile time. With a
// concrete type, the compiler would instantiate all sixty methods of btree.BTreeG again in every package that uses
// a table. Each package that depends on the primitives would then take 18 s of CPU time to compile instead of 4 s.
//
// The interface makes a lock/unlock cycle 10% slower in the state machine. The frequently called methods
// take no callback, because a callback passed through an interface is heap-allocated.
type tree[K Key[K], V any] interface {
	// Get returns the value of k.
	Get(k K) (V, bool)

	// Put sets the value of k. It returns the old value, and whether there was one.
	Put(k K, v V) (V, bool)

	// Delete removes k. It returns the old value, and whether there was one.
	Delete(k K) (V, bool)

	// First returns the entry with the lowest key that is at least from.
	First(from K) (k K, v V, ok bool)

	// Last returns the entry with the highest key that is at most to.
	Last(to K) (k K, v V, ok bool)

	// Len returns the number of entries.
	Len() int

	after(k K) (K, V, bool)
	all(yield func(K, V) bool)
	scan(from K, yield func(K, V) bool)
	copy() tree[K, V]

	// load adds k if it is higher than all other keys, and otherwise returns false. It is faster than Put.
	load(k K, v V) bool
}

// A bTree is the only implementation of tree.
type bTree[K Key[K], V any] struct {
	of *btree.BTreeG[entry[K, V]]

	// hint is the path of the last search. The next search tries it first, because an op often looks up
	// the same key several times.
	hint btree.PathHint

	// steps counts searches and scanned entries. Tests in package machine use it to measure work.
	steps int64
}

type entry[K Key[K], V any] struct {
	key K
	val V
}

// newTree is not inlined, so that bTree is compiled only in packages that call it.
//
//go:noinline
func newTree[K Key[K], V any]() tree[K, V] {
	less := func(a, b entry[K, V]) bool { return a.key.Compare(b.key) < 0 }
	return &bTree[K, V]{of: btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

func (t *bTree[K, V]) Get(k K) (V, bool) {
	t.steps++
	e, ok := t.of.GetHint(entry[K, V]{key: k}, &t.hint)
	return e.val, ok
}

func (t *bTree[K, V]) Put(k K, v V) (V, bool) {
	t.steps++
	e, ok := t.of.SetHint(entry[K, V]{k, v}, &t.hint)
	return e.val, ok
}

func (t *bTree[K, V]) Delete(k K) (V, bool) {
	t.steps++
	e, ok := t.of.DeleteHint(entry[K, V]{key: k}, &t.hint)
	return e.val, ok
}

func (t *bTree[K, V]) First(from K) (k K, v V, ok bool) {
	t.steps++
	t.of.AscendHint(entry[K, V]{key: from}, func(e entry[K, V]) bool {
		k, v, ok = e.key, e.val, true
		return false
	}, &t.hint)
	return k, v, ok
}

func (t *bTree[K, V]) Last(to K) (k K, v V, ok bool) {
	t.steps++
	t.of.Descend(entry[K, V]{key: to}, func(e entry[K, V]) bool {
		k, v, ok = e.key, e.val, true
		return false
	})
	return k, v, ok
}

func (t *bTree[K, V]) after(k K) (next K, v V, ok bool) {
	t.steps++
	t.of.Ascend(entry[K, V]{key: k}, func(e entry[K, V]) bool {
		if e.key.Compare(k) == 0 {
			return true
		}
		next, v, ok = e.key, e.val, true
		return false
	})
	return next, v, ok
}

func (t *bTree[K, V]) all(yield func(K, V) bool) {
	t.of.Scan(func(e entry[K, V]) bool {
		t.steps++
		return yield(e.key, e.val)
	})
}

func (t *bTree[K, V]) scan(from K, yield func(K, V) bool) {
	t.of.AscendHint(entry[K, V]{key: from}, func(e entry[K, V]) bool {
		t.steps++
		return yield(e.key, e.val)
	}, &t.hint)
}

func (t *bTree[K, V]) Len() int { return t.of.Len() }

func (t *bTree[K, V]) copy() tree[K, V] { return &bTree[K, V]{of: t.of.Copy()} }

func (t *bTree[K, V]) load(k K, v V) bool {
	if last, ok := t.of.Max(); ok && last.key.Compare(k) >= 0 {
		return false
	}
	t.of.Load(entry[K, V]{k, v})
	return true
}

// A Record is a value with exactly one encoding. The encoding is stored in snapshots and used to
// compute a table's hash.
type Record interface{ Append(b []byte) []byte }

// A RecordKey is a Key that is part of a record's encoding.
type RecordKey[K any] interface {
	Key[K]
	Record
}

// A Table is an Index of records with a running hash. Create it with NewTable.
type Table[K RecordKey[K], V Record] struct {
	index    Index[K, V]
	sum      uint64
	contents Size   // total size of all records
	scratch  []byte // buffer for the hash method; not shared with copies of the table
}

// NewTable returns an empty table.
func NewTable[K RecordKey[K], V Record]() Table[K, V] {
	return Table[K, V]{index: NewIndex[K, V]()}
}

// Get returns the record of k.
func (t *Table[K, V]) Get(k K) (V, bool) { return t.index.Get(k) }

// Put sets the record of k. It returns the old record, and whether there was one.
func (t *Table[K, V]) Put(k K, v V) (V, bool) {
	old, had := t.index.Put(k, v)
	if had {
		t.count(k, old, -1)
	}
	t.count(k, v, 1)
	return old, had
}

// Delete removes k. It returns the old record, and whether there was one.
func (t *Table[K, V]) Delete(k K) (V, bool) {
	old, had := t.index.Delete(k)
	if had {
		t.count(k, old, -1)
	}
	return old, had
}

// Load adds a record whose key must be higher than all others. It is faster than Put. It returns
// false, and adds nothing, if the key is not the highest.
func (t *Table[K, V]) Load(k K, v V) bool {
	if !t.index.load(k, v) {
		return false
	}
	t.count(k, v, 1)
	return true
}

// First returns the lowest key that is at least from.
func (t *Table[K, V]) First(from K) (K, bool) {
	k, _, ok := t.index.First(from)
	return k, ok
}

// Last returns the highest key that is at most to.
func (t *Table[K, V]) Last(to K) (K, bool) {
	k, _, ok := t.index.Last(to)
	return k, ok
}

// From yields the records whose keys are at least from, in order.
func (t *Table[K, V]) From(from K) iter.Seq2[K, V] { return t.index.From(from) }

// Scan is like From, but searches the tree only once. The table must not be modified during iteration.
func (t *Table[K, V]) Scan(from K) iter.Seq2[K, V] { return t.index.Scan(from) }

// Keys is like Scan, but yields only the keys.
func (t *Table[K, V]) Keys(from K) iter.Seq[K] { return t.index.Keys(from) }

// All yields all records in order.
func (t *Table[K, V]) All() iter.Seq2[K, V] { return t.index.All() }

// Len returns the number of records.
func (t *Table[K, V]) Len() int { return t.index.Len() }

// Sum returns the sum of the hashes of all records.
func (t *Table[K, V]) Sum() uint64 { return t.sum }

// Recount recomputes Sum from scratch, for consistency checks.
func (t *Table[K, V]) Recount() uint64 {
	var sum uint64
	for k, v := range t.All() {
		sum += t.hash(k, v)
	}
	return sum
}

// Check returns an error if Sum differs from Recount.
func (t *Table[K, V]) Check() error {
	if got := t.Recount(); got != t.sum {
		return fmt.Errorf("the running sum is %#x, the records' is %#x", t.sum, got)
	}
	return nil
}

// Copy returns an independent copy in O(1).
func (t *Table[K, V]) Copy() Table[K, V] {
	return Table[K, V]{index: t.index.Copy(), sum: t.sum, contents: t.contents}
}

// count adds a record to the running hash and size if sign is 1, and subtracts it if sign is -1.
func (t *Table[K, V]) count(k K, v V, sign int64) {
	t.sum += uint64(sign) * t.hash(k, v)
	n := int64(len(t.scratch)) // t.hash leaves the encoded record in t.scratch
	t.contents.Memory += sign * Allocated(n)
	t.contents.Encoded += sign * n
}

// hash returns the hash of a record. It includes the length of the encoded key, so that two records
// hash differently even if their keys and values concatenate to the same bytes.
func (t *Table[K, V]) hash(k K, v V) uint64 {
	b := k.Append(t.scratch[:0])
	b = binary.LittleEndian.AppendUint32(b, uint32(len(b))) // keys are under 2 KiB
	b = v.Append(b)
	t.scratch = b
	return xxhash.Sum64(b)
}

// ErrDisorder means that saved records are not sorted by key, so they cannot have been written by Save.
var ErrDisorder = errors.New("records out of order")

// Save emits the number of records, followed by each record in order. The slice passed to emit is
// valid only during the call.
func (t *Table[K, V]) Save(emit func(record []byte) error) error { return t.SaveAs(emit, V.Append) }

// SaveAs is like Save, but encodes the records with the given function.
func (t *Table[K, V]) SaveAs(emit func(record []byte) error, encode func(V, []byte) []byte) error {
	if err := emit(wire.AppendUint(nil, uint64(t.Len()))); err != nil {
		return err
	}
	var b []byte
	for k, v := range t.All() {
		b = encode(v, k.Append(b[:0]))
		if err := emit(b); err != nil {
			return err
		}
	}
	return nil
}

// Restore reads what Save emitted into an empty table.
func (t *Table[K, V]) Restore(take func() (*wire.Decoder, error), decode func(*wire.Decoder) (K, V)) error {
	d, err := take()
	if err != nil {
		return err
	}
	n := d.Uint(1 << 62)
	if err := d.Close(); err != nil {
		return err
	}
	for range n {
		d, err := take()
		if err != nil {
			return err
		}
		k, v := decode(d)
		if err := d.Close(); err != nil {
			return err
		}
		if !t.Load(k, v) {
			return ErrDisorder
		}
	}
	return nil
}
