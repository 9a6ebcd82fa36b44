package cow

import "unsafe"

// A Size is the space that records occupy, in bytes. It can differ between builds, so the results of
// the state machine must not depend on it.
type Size struct {
	Memory  int64 // estimated heap usage
	Encoded int64 // approximate length in a snapshot
}

// Total returns the sum of the sizes.
func Total(sizes ...Size) (sum Size) {
	for _, s := range sizes {
		sum.Memory += s.Memory
		sum.Encoded += s.Encoded
	}
	return sum
}

// Size returns the size of the tree, excluding any data that its entries point to. It assumes that
// the nodes are half full, as they are when keys are inserted in order.
func (x *Index[K, V]) Size() Size {
	return Size{Memory: 2 * int64(x.Len()) * int64(unsafe.Sizeof(entry[K, V]{}))}
}

// Size returns the size of the tree and its records in constant time.
func (t *Table[K, V]) Size() Size { return Total(t.index.Size(), t.contents) }

// Contents returns the part of Size that depends on the length of the records.
func (t *Table[K, V]) Contents() Size { return t.contents }

// Allocated estimates the heap space for n bytes. Go rounds a small allocation up by at most an eighth,
// and a large one to whole pages.
func Allocated(n int64) int64 {
	const largestClass, page = 32 << 10, 8 << 10
	if n > largestClass {
		return (n + page - 1) / page * page
	}
	return n + n/8
}
