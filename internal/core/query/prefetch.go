package query

import "iter"

// prefetch yields the items in seq, after loading each item's text into the CPU cache.
//
// Strings that are adjacent in a tree are scattered in memory, so a plain scan stalls on one cache
// miss after another. Reading a batch of strings in a tight loop lets the CPU overlap those misses.
// This makes a scan of 100,000 names several times faster.
func prefetch[T any](seq iter.Seq[T], text func(*T) string) iter.Seq[T] {
	return func(yield func(T) bool) {
		b := new(prefetchBatch[T])
		for item := range seq {
			b.items[b.n] = item
			if b.n++; b.n == len(b.items) && !b.flush(text, yield) {
				return
			}
		}
		b.flush(text, yield)
	}
}

const prefetchItems = 128

type prefetchBatch[T any] struct {
	items [prefetchItems]T
	texts [prefetchItems]string
	n     int
	sum   byte // keeps the compiler from removing the reads
}

func (b *prefetchBatch[T]) flush(text func(*T) string, yield func(T) bool) bool {
	n, sum := b.n, b.sum
	for i := range n {
		b.texts[i] = text(&b.items[i])
	}
	for _, s := range b.texts[:n] {
		if s != "" {
			sum += s[0] + s[len(s)-1]
		}
	}
	b.n, b.sum = 0, sum
	for i := range n {
		if !yield(b.items[i]) {
			return false
		}
	}
	return true
}
