package app

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/platform/input"
	"coordd.dev/internal/rpc/rpcerror"
)

// A Resource is something that "coordctl get" can list: an object kind, sessions or members.
type Resource struct {
	Name, Plural string
	aliases      []string
	Kind         coordv1.Kind // unspecified for sessions and members
}

// Resources returns all resources in the order used by "coordctl get all".
func Resources() []Resource {
	return []Resource{
		{Name: "lock", Plural: "locks", aliases: []string{"lk", "mutex"}, Kind: coordv1.Kind_KIND_LOCK},
		{Name: "semaphore", Plural: "semaphores", aliases: []string{"sem", "sems"}, Kind: coordv1.Kind_KIND_SEMAPHORE},
		{Name: "election", Plural: "elections", aliases: []string{"elect", "el"}, Kind: coordv1.Kind_KIND_ELECTION},
		{Name: "channel", Plural: "channels", aliases: []string{"ch", "chan", "chans"}, Kind: coordv1.Kind_KIND_CHAN},
		{Name: "waitgroup", Plural: "waitgroups", aliases: []string{"wg", "wgs"}, Kind: coordv1.Kind_KIND_WAIT_GROUP},
		{Name: "once", Plural: "onces", Kind: coordv1.Kind_KIND_ONCE},
		{Name: "cond", Plural: "conds", Kind: coordv1.Kind_KIND_COND},
		{Name: "map", Plural: "maps", Kind: coordv1.Kind_KIND_MAP},
		{Name: "limiter", Plural: "limiters", aliases: []string{"limit", "limits"}, Kind: coordv1.Kind_KIND_LIMITER},
		{Name: "session", Plural: "sessions", aliases: []string{"sess"}},
		{Name: "member", Plural: "members", aliases: []string{"mem", "node", "nodes"}},
	}
}

// ObjectResources returns the resources that are kinds of objects.
func ObjectResources() []Resource {
	return slices.DeleteFunc(Resources(), func(t Resource) bool { return !t.IsObject() })
}

// IsObject reports whether t is an object kind, as opposed to sessions or members.
func (t Resource) IsObject() bool { return t.Kind != coordv1.Kind_KIND_UNSPECIFIED }

// ParseResource looks up a resource by name, plural or alias.
func ParseResource(word string) (Resource, error) {
	var known []string
	for _, t := range Resources() {
		all := append([]string{t.Name, t.Plural}, t.aliases...)
		if slices.Contains(all, strings.ToLower(word)) {
			return t, nil
		}
		known = append(known, t.Name, t.Plural)
	}
	if similar := Nearest(strings.ToLower(word), known); word != "" && len(similar) > 0 {
		return Resource{}, rpcerror.New("", "unknown kind "+display.Quote(word), didYouMean("", similar[:1]))
	}
	return Resource{}, fmt.Errorf("unknown kind %s: use %s", display.Quote(word), joinPlurals(Resources()))
}

// ParseResources parses a comma-separated list of resources. Sessions and members use their own table
// layouts, so they cannot be combined with other resources.
func ParseResources(list string) ([]Resource, error) {
	if list == "all" {
		return ObjectResources(), nil
	}
	words := input.List(list)
	if len(words) == 0 {
		words = []string{list}
	}
	var resources []Resource
	for _, word := range words {
		t, err := ParseResource(word)
		if err != nil {
			return nil, err
		}
		if len(resources) > 0 && (!t.IsObject() || !resources[0].IsObject()) {
			return nil, errors.New("sessions and members cannot be combined with other kinds")
		}
		if !slices.ContainsFunc(resources, func(o Resource) bool { return o.Name == t.Name }) {
			resources = append(resources, t)
		}
	}
	return resources, nil
}

// ParseObjectKind is like [ParseResource] but accepts only object kinds.
func ParseObjectKind(word string) (Resource, error) {
	t, err := ParseResource(word)
	if err == nil && !t.IsObject() {
		err = fmt.Errorf("%s are not objects; see coordctl get %s", t.Plural, t.Plural)
	}
	return t, err
}

// joinPlurals formats resources as a list, such as "locks, maps or limiters".
func joinPlurals(resources []Resource) string {
	var all []string
	for _, t := range resources {
		all = append(all, t.Plural)
	}
	return strings.Join(all[:len(all)-1], ", ") + " or " + all[len(all)-1]
}

// A NamePattern matches either an exact NAME or, when written as PREFIX*, all names with that prefix.
type NamePattern struct {
	Text   string // without the star
	Prefix bool
}

// ParsePattern parses the first argument as a pattern. If args is empty, the pattern matches all
// names.
func ParsePattern(args []string) NamePattern {
	if len(args) == 0 {
		return NamePattern{Prefix: true}
	}
	text, starred := strings.CutSuffix(args[0], "*")
	return NamePattern{Text: text, Prefix: starred}
}

// Matches reports whether name matches the pattern.
func (p NamePattern) Matches(name string) bool {
	return name == p.Text || p.Prefix && strings.HasPrefix(name, p.Text)
}

// HasHolds reports whether objects of a kind can be held.
func HasHolds(k coordv1.Kind) bool {
	switch k {
	case coordv1.Kind_KIND_WAIT_GROUP, coordv1.Kind_KIND_COND, coordv1.Kind_KIND_MAP, coordv1.Kind_KIND_LIMITER:
		return false
	default:
		return true
	}
}
