// Package latest provides a watchable value for readers that need only its most recent version. It
// supports any number of concurrent readers and writers.
//
// Invariants:
//
//  1. A writer never waits for a reader to consume a value.
//  2. Get returns the value and a channel that is closed when the value changes. A reader that waits
//     on the channel and then calls Get again may skip intermediate values, but never misses the
//     latest one.
package latest

import "sync"

// A Value holds a value that readers can watch for changes. Use [New] to create one.
type Value[T comparable] struct {
	mu      sync.Mutex
	value   T
	changed chan struct{} // closed when value is replaced
}

// New returns a Value initialized to v.
func New[T comparable](v T) *Value[T] {
	return &Value[T]{value: v, changed: make(chan struct{})}
}

// Get returns the value, and a channel that is closed when the value is replaced.
func (l *Value[T]) Get() (T, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value, l.changed
}

// Set replaces the value. Readers are not notified if v equals the current value.
func (l *Value[T]) Set(v T) { l.Update(func(T) T { return v }) }

// Update atomically replaces the value. The callback receives the current value and returns the new
// one. It must not call any methods on l.
func (l *Value[T]) Update(change func(T) T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v := change(l.value)
	if l.value == v {
		return
	}
	l.value = v
	close(l.changed)
	l.changed = make(chan struct{})
}
