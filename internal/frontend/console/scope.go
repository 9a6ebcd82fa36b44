package console

import (
	"net/http"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
	"coordd.dev/internal/server/rights"
)

// To open a list, a user needs permission to read every object that the list could contain. This file finds the
// narrower lists that a user with limited permissions can open.

// maxReadable is the maximum number of readable prefixes and names that a page suggests.
const maxReadable = 100

// A scope is the set of objects that a list may contain: those whose names begin with a prefix, of one kind or of all
// kinds.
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

// intersect returns the scope of the objects that are in both s and other. ok is false if the scopes are disjoint.
func (s scope) intersect(other scope) (both scope, ok bool) {
	both = scope{max(s.kind, other.kind), max(s.prefix, other.prefix)}
	return both, (s.kind == both.kind || s.kind == 0) && (other.kind == both.kind || other.kind == 0) &&
		strings.HasPrefix(both.prefix, s.prefix) && strings.HasPrefix(both.prefix, other.prefix)
}

// url returns the URL of the given page, restricted to this scope.
func (s scope) url(page string) string {
	kind := ""
	if s.kind != coordv1.Kind_KIND_UNSPECIFIED {
		kind = display.Kind(s.kind)
	}
	return pageURL(page, "kind", kind, "prefix", s.prefix)
}

// readableParts returns the parts of s that the user may list. If the user may list all of s, that is the only part.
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

// chooseScope returns the scope for a list of the given kind. If the kind is unspecified, it uses the kind in the URL's
// query. If the user may list only one part of the scope, chooseScope returns that part. If the user may list nothing,
// it returns the whole scope and leaves it to the server to reject the request.
func (v *view) chooseScope(kind coordv1.Kind) (s scope, err error) {
	s = scope{kind, strings.TrimSuffix(v.input.Get("prefix"), "*")} // users copy patterns such as "jobs/*" from permission rules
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

// Readable returns links to the prefixes and objects that the user may read. They are shown when the user lacks
// permission for the whole of the requested page.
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
			what = display.Kind(s.kind)
		}
		l := link{r.Name + "* (" + what + ")", s.url(page)}
		if !r.Prefix {
			l = link{r.Name + " (" + what + ")", v.objectURL(s.kind, r.Name)}
		}
		links = append(links, l)
	}
	return links
}
