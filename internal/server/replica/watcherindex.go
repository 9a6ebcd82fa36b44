package replica

import (
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// A watcherIndex finds the watchers of an object. The lookup blocks the log, so its cost must not depend on the
// number of watchers of other objects.
type watcherIndex struct {
	size     int
	byFilter map[machine.Filter]map[*Watcher]struct{}
	shapes   map[filterShape]int // the number of filters in byFilter with each shape
}

// A filterShape describes which parts of a filter are set. Among filters with the same shape, at most one
// matches a given object.
type filterShape struct {
	anyKind, named bool
	prefixBytes    int
}

func shapeOf(f machine.Filter) filterShape {
	return filterShape{f.Kind == 0, f.Name != "", len(f.Prefix)}
}

// filterFor returns the filter of this shape that matches an object, if there is one.
func (s filterShape) filterFor(on core.Object) (f machine.Filter, ok bool) {
	if s.prefixBytes > len(on.Name) {
		return f, false
	}
	f.Prefix = on.Name[:s.prefixBytes]
	if !s.anyKind {
		f.Kind = on.Kind
	}
	if s.named {
		f.Name = on.Name
	}
	return f, true
}

func newWatcherIndex() watcherIndex {
	return watcherIndex{byFilter: make(map[machine.Filter]map[*Watcher]struct{}), shapes: make(map[filterShape]int)}
}

func (x *watcherIndex) add(w *Watcher) {
	if x.byFilter[w.On] == nil {
		x.byFilter[w.On] = make(map[*Watcher]struct{})
		x.shapes[shapeOf(w.On)]++
	}
	x.byFilter[w.On][w] = struct{}{}
	x.size++
}

// remove removes a watcher from the index. It is idempotent.
func (x *watcherIndex) remove(w *Watcher) {
	same := x.byFilter[w.On]
	if _, ok := same[w]; !ok {
		return
	}
	x.size--
	if delete(same, w); len(same) > 0 {
		return
	}
	delete(x.byFilter, w.On)
	shape := shapeOf(w.On)
	if x.shapes[shape]--; x.shapes[shape] == 0 {
		delete(x.shapes, shape)
	}
}

// matching yields the watchers of an object, with one lookup per shape.
func (x *watcherIndex) matching(on core.Object) iter.Seq[*Watcher] {
	return func(yield func(*Watcher) bool) {
		for shape := range x.shapes {
			f, ok := shape.filterFor(on)
			if !ok {
				continue
			}
			for w := range x.byFilter[f] {
				if !yield(w) {
					return
				}
			}
		}
	}
}

func (x *watcherIndex) all() iter.Seq[*Watcher] {
	return func(yield func(*Watcher) bool) {
		for _, same := range x.byFilter {
			for w := range same {
				if !yield(w) {
					return
				}
			}
		}
	}
}
