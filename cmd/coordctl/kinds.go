package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/humanize"
)

// A resource is a kind of thing that get lists. Most are kinds of objects; describe and explain show
// these too.
type resource struct {
	name, plural string
	aliases      []string
	kind         coordv1.Kind // unspecified for sessions and members
}

// resources returns all resources, in the order in which get all lists them.
func resources() []resource {
	return []resource{
		{name: kindLock, plural: "locks", aliases: []string{"lk", "mutex"}, kind: coordv1.Kind_KIND_LOCK},
		{name: kindSemaphore, plural: "semaphores", aliases: []string{"sem", "sems"}, kind: coordv1.Kind_KIND_SEMAPHORE},
		{name: kindElection, plural: "elections", aliases: []string{"elect", "el"}, kind: coordv1.Kind_KIND_ELECTION},
		{name: kindChannel, plural: "channels", aliases: []string{"ch", "chan", "chans"}, kind: coordv1.Kind_KIND_CHAN},
		{name: kindWaitGroup, plural: "waitgroups", aliases: []string{"wg", "wgs"}, kind: coordv1.Kind_KIND_WAIT_GROUP},
		{name: "once", plural: "onces", kind: coordv1.Kind_KIND_ONCE},
		{name: "cond", plural: "conds", kind: coordv1.Kind_KIND_COND},
		{name: "map", plural: "maps", kind: coordv1.Kind_KIND_MAP},
		{name: kindLimiter, plural: "limiters", aliases: []string{"limit", "limits"}, kind: coordv1.Kind_KIND_LIMITER},
		{name: "session", plural: "sessions", aliases: []string{"sess"}},
		{name: "member", plural: "members", aliases: []string{"mem", "node", "nodes"}},
	}
}

// objectResources returns the resources that are kinds of objects.
func objectResources() []resource {
	return slices.DeleteFunc(resources(), func(t resource) bool { return !t.isObject() })
}

func (t resource) isObject() bool { return t.kind != coordv1.Kind_KIND_UNSPECIFIED }

// parseResource returns the resource with a name, plural or alias.
func parseResource(word string) (resource, error) {
	var known []string
	for _, t := range resources() {
		all := append([]string{t.name, t.plural}, t.aliases...)
		if slices.Contains(all, strings.ToLower(word)) {
			return t, nil
		}
		known = append(known, t.name, t.plural)
	}
	if similar := nearest(strings.ToLower(word), known); word != "" && len(similar) > 0 {
		return resource{}, fmt.Errorf("unknown kind %s; %s", humanize.Quote(word), didYouMean("", similar[:1]))
	}
	return resource{}, fmt.Errorf("unknown kind %s: use %s", humanize.Quote(word), joinPlurals(resources()))
}

// parseResources returns the resources of a list with commas. Sessions and members have tables of their
// own, and so cannot be listed with others.
func parseResources(list string) ([]resource, error) {
	if list == "all" {
		return objectResources(), nil
	}
	var resources []resource
	for word := range strings.SplitSeq(list, ",") {
		t, err := parseResource(word)
		if err != nil {
			return nil, err
		}
		if len(resources) > 0 && (!t.isObject() || !resources[0].isObject()) {
			return nil, errors.New("sessions and members cannot be combined with other kinds")
		}
		if !slices.ContainsFunc(resources, func(o resource) bool { return o.name == t.name }) {
			resources = append(resources, t)
		}
	}
	return resources, nil
}

// parseObjectKind returns the resource for a kind of object.
func parseObjectKind(word string) (resource, error) {
	t, err := parseResource(word)
	if err == nil && !t.isObject() {
		err = fmt.Errorf("%s are not objects; see coordctl get %s", t.plural, t.plural)
	}
	return t, err
}

// joinPlurals returns the names of resources as part of a sentence.
func joinPlurals(resources []resource) string {
	var all []string
	for _, t := range resources {
		all = append(all, t.plural)
	}
	return strings.Join(all[:len(all)-1], ", ") + " or " + all[len(all)-1]
}

// A namePattern is NAME, or PREFIX* for all names with that prefix. No argument matches all names.
type namePattern struct {
	text   string // without the star
	prefix bool
}

func parsePattern(args []string) namePattern {
	if len(args) == 0 {
		return namePattern{prefix: true}
	}
	text, starred := strings.CutSuffix(args[0], "*")
	return namePattern{text: text, prefix: starred}
}

func (p namePattern) matches(name string) bool {
	return name == p.text || p.prefix && strings.HasPrefix(name, p.text)
}

// hasHolds reports whether objects of a kind can be held.
func hasHolds(k coordv1.Kind) bool {
	switch k {
	case coordv1.Kind_KIND_WAIT_GROUP, coordv1.Kind_KIND_COND, coordv1.Kind_KIND_MAP, coordv1.Kind_KIND_LIMITER:
		return false
	default:
		return true
	}
}

// grantedInTurn reports whether the next waiter gets an object when a hold of it ends. explain can
// estimate waits only for such kinds.
func grantedInTurn(k coordv1.Kind) bool {
	return k == coordv1.Kind_KIND_LOCK || k == coordv1.Kind_KIND_SEMAPHORE || k == coordv1.Kind_KIND_ELECTION
}

// stateName returns a state for JSON, or "" if there is none.
func stateName(s coordv1.ObjectState) string {
	if s == coordv1.ObjectState_OBJECT_STATE_UNSPECIFIED {
		return ""
	}
	return enumName(s.String(), "OBJECT_STATE_")
}
