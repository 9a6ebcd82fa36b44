package machine

import (
	"strings"

	"coordd.dev/internal/core"
)

// A Filter selects the objects whose changes a watch reports. Its zero value selects all.
type Filter struct {
	Kind   core.Kind // 0 for all kinds
	Name   string    // selects a single object; "" for any name
	Prefix string    // name prefix; used if Name is ""
}

// Matches reports whether f selects an object.
func (f Filter) Matches(on core.Object) bool {
	return (f.Kind == 0 || f.Kind == on.Kind) && (f.Name == "" || f.Name == on.Name) && strings.HasPrefix(on.Name, f.Prefix)
}
