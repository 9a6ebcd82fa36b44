package console

import (
	"net/http"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/humanize"
	"coordd.dev/internal/server/rights"
)

// A user may open a list only with the right to read every object that it could contain. This file finds
// the lists that a user with fewer rights can open.

// maxReadable is how many prefixes and names a page offers.
const maxReadable = 100

// A scope is what a list may contain: the objects of a kind, or of all kinds, whose names begin with a prefix.
type scope struct {
	kind   coordv1.Kind
	prefix string
}

func (s scope) resource() rights.Resource {
	r := rights.Resource{Kind: rights.Kind(s.kind), Name: s.prefix, Prefix: true}
	if s.kind == coordv1.Kind_KIND_UNSPECIFIED {
		r.Kind = rights.AnyKind
	}
	return r
}

func scopeOf(r rights.Resource) scope {
	if r.Kind == rights.AnyKind {
		return scope{prefix: r.Name}
	}
	return scope{coordv1.Kind(r.Kind), r.Name}
}

// intersect returns the objects that are in both scopes. ok is false if there are none.
func (s scope) intersect(other scope) (both scope, ok bool) {
	both = scope{max(s.kind, other.kind), max(s.prefix, other.prefix)}
	return both, (s.kind == both.kind || s.kind == 0) && (other.kind == both.kind || other.kind == 0) &&
		strings.HasPrefix(both.prefix, s.prefix) && strings.HasPrefix(both.prefix, other.prefix)
}

// url returns the address of a page with this scope.
func (s scope) url(page string) string {
	kind := ""
	if s.kind != coordv1.Kind_KIND_UNSPECIFIED {
		kind = humanize.Kind(s.kind)
	}
	return pageURL(page, "kind", kind, "prefix", s.prefix)
}

// readableParts returns the parts of a scope that the user may list: the scope itself, if it is allowed.
func (v *view) readableParts(s scope) []scope {
	if v.may(rights.Read, s.resource()) {
		return []scope{s}
	}
	var parts []scope
	for _, r := range v.rights.Readable(v.User.Principal, maxReadable) {
		if part, ok := s.intersect(scopeOf(r)); r.Prefix && ok && !slices.Contains(parts, part) {
			parts = append(parts, part)
		}
	}
	return parts
}

// chooseScope returns the scope for a list of the given kind, or of the kind in the query if none is given.
// If the user may list only one part of that scope, it returns that part. If the user may list nothing, the
// server rejects the request.
func (v *view) chooseScope(kind coordv1.Kind) (s scope, err error) {
	s = scope{kind, strings.TrimSuffix(v.input.Get("prefix"), "*")} // people copy prefixes from rules
	if kind == coordv1.Kind_KIND_UNSPECIFIED {
		if s.kind, err = v.kind(); err != nil {
			return s, err
		}
	}
	switch parts := v.readableParts(s); len(parts) {
	case 0:
	case 1:
		s = parts[0]
	default:
		return s, &problem{http.StatusOK, "Choose what to see", "You do not have permission to read all of these objects."}
	}
	v.scope = &s
	return s, nil
}

// Prefix returns the prefix for the search form.
func (v *view) Prefix() string {
	if v.scope != nil {
		return v.scope.prefix
	}
	return v.input.Get("prefix")
}

// An option is a choice in a form.
type option struct {
	Value    string
	Selected bool
}

// Kinds returns the kinds for the search form.
func (v *view) Kinds() []option {
	var options []option
	for k := range core.Kinds() {
		options = append(options, option{k.String(), v.scope != nil && v.scope.kind == coordv1.Kind(k)})
	}
	return options
}

// Readable returns links to what the user may read, for a page that the user may not open as a whole.
func (v *view) Readable() []link {
	if v.rights == nil || v.Cluster == nil || v.Problem.status != http.StatusOK && v.Problem.status != http.StatusForbidden {
		return nil
	}
	page := ""
	if v.menu == "graph" {
		page = v.menu
	}
	var links []link
	for _, r := range v.rights.Readable(v.User.Principal, maxReadable) {
		s, what := scopeOf(r), "all kinds"
		if s.kind != coordv1.Kind_KIND_UNSPECIFIED {
			what = humanize.Kind(s.kind)
		}
		l := link{r.Name + "* (" + what + ")", s.url(page)}
		if !r.Prefix {
			l = link{r.Name + " (" + what + ")", v.objectURL(s.kind, r.Name)}
		}
		links = append(links, l)
	}
	return links
}
