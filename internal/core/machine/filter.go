package machine

import (
	"iter"
	"strings"

	"coordd.dev/internal/core"
)

// A Filter selects the objects whose changes a watch reports. Its zero value selects all.
type Filter struct {
	Kind   core.Kind // 0 for all kinds
	Name   string    // of the only object, or ""
	Prefix string    // of the names, if Name is ""
}

// Matches reports whether f selects an object.
func (f Filter) Matches(on core.Object) bool {
	return (f.Kind == 0 || f.Kind == on.Kind) && (f.Name == "" || f.Name == on.Name) && strings.HasPrefix(on.Name, f.Prefix)
}

// IsWide reports whether NarrowFilters never yields f, so that each change must be compared with it.
func (f Filter) IsWide() bool {
	return f.Kind == 0 || f.Name == "" && !strings.HasSuffix(f.Prefix, "/")
}

// NarrowFilters yields the filters that match an object and are not wide: those with its name, or with a part of its
// name that ends with a slash.
func NarrowFilters(on core.Object) iter.Seq[Filter] {
	return func(yield func(Filter) bool) {
		for i := range len(on.Name) {
			if on.Name[i] == '/' && !yield(Filter{Kind: on.Kind, Prefix: on.Name[:i+1]}) {
				return
			}
		}
		yield(Filter{Kind: on.Kind, Name: on.Name})
	}
}
