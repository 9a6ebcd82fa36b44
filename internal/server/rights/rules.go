package rights

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"coordd.dev/internal/core"
)

// A Verb is what a caller wants to do with a resource.
type Verb uint8

// Verbs. Admin includes the other two.
const (
	Read    Verb = iota + 1 // describe, list, watch or load the resource
	Acquire                 // use the resource: lock it, campaign, send, receive or store
	Admin                   // revoke other clients' holds, or change the resource for everyone
)

func (v Verb) String() string {
	switch v {
	case Read:
		return "read"
	case Acquire:
		return "acquire"
	case Admin:
		return "admin"
	default:
		return fmt.Sprintf("verb %d", uint8(v))
	}
}

func parseVerb(text string) (Verb, bool) {
	for v := Read; v <= Admin; v++ {
		if v.String() == fold(text) {
			return v, true
		}
	}
	return 0, false
}

// A verbSet is a set of verbs, one bit each.
type verbSet uint8

func (s verbSet) has(v Verb) bool { return s&(1<<v) != 0 }
func (s *verbSet) add(v Verb)     { *s |= 1 << v }

// A Kind is a kind of resource. The kinds of objects have the values of package core.
type Kind uint8

// Kinds of resources that are not objects.
const (
	Session = Kind(core.NumKinds) + 1 + iota // its name is the id of the session
	Cluster                                  // members and backups; it has no name
	AnyKind                                  // in a rule, all kinds; in a Resource, all object kinds
)

func (k Kind) String() string {
	switch k {
	case Session:
		return "session"
	case Cluster:
		return "cluster"
	case AnyKind:
		return "*"
	default:
		return core.Kind(k).String()
	}
}

const kindNames = "lock, semaphore, election, waitgroup, once, cond, map, channel, limiter, session, cluster or *"

func parseKind(text string) (Kind, bool) {
	for k := Kind(1); k <= AnyKind; k++ {
		if k.String() == fold(text) {
			return k, true
		}
	}
	return 0, false
}

// fold converts to lower case and removes spaces, hyphens and underscores, so that "Wait Group" in the file means
// the same as "waitgroup".
func fold(text string) string {
	return strings.NewReplacer(" ", "", "\t", "", "-", "", "_", "").Replace(strings.ToLower(text))
}

// A Resource is the target of a call: the object, session or cluster with that name. If Prefix is set, it is all
// those whose names begin with Name.
type Resource struct {
	Kind   Kind
	Name   string
	Prefix bool
}

// All returns the Resource for all names of a kind.
func All(k Kind) Resource { return Resource{Kind: k, Prefix: true} }

// String returns the kind and the name as they are written in a rule, for example lock/deploy/*.
func (r Resource) String() string {
	switch {
	case r.Prefix:
		return r.Kind.String() + "/" + r.Name + "*"
	case r.Name == "":
		return r.Kind.String()
	default:
		return r.Kind.String() + "/" + r.Name
	}
}

// A rule is one element of "rules" in the file.
type rule struct {
	kind   Kind
	name   string // for a prefix, excludes the trailing star
	prefix bool
	verbs  verbSet
	deny   bool

	pattern *pattern // additional names that a deny rule covers, or nil
	line    int      // line number in the credentials file
}

// String returns the rule in the format of the file.
func (r *rule) String() string {
	var verbs []string
	for v := Read; v <= Admin; v++ {
		if r.verbs.has(v) {
			verbs = append(verbs, strconv.Quote(v.String()))
		}
	}
	name, deny := r.name, ""
	if r.prefix {
		name += "*"
	}
	if r.deny {
		deny = `, "deny": true`
	}
	return fmt.Sprintf(`{"kind": %q, "name": %q, "verbs": [%s]%s}`, r.kind, name, strings.Join(verbs, ", "), deny)
}

// A ruleSet holds one principal's rules, indexed for lookups. It is immutable.
type ruleSet struct {
	list   []rule
	byKind [AnyKind + 1]kindRules
	stems  map[string]string // the names in the rules that core.Stem shortens, by their stems
}

// kindRules holds the rules for one kind. A decision takes one lookup for the name and one per distinct prefix
// length, regardless of the number of rules. Only patterns are tried one by one.
type kindRules struct {
	names, prefixes map[string]permission
	prefixLengths   []int // the longest first
	patterns        []*rule
}

// A permission holds the verbs that are allowed and denied for one name or prefix.
type permission struct {
	allow, deny         verbSet
	allowRule, denyRule *rule
}

func newRuleSet(list []rule) *ruleSet {
	out := &ruleSet{list: list, stems: make(map[string]string)}
	for i := range list {
		r := &list[i]
		if stem := core.Stem(r.name); stem != r.name && !r.prefix {
			out.stems[stem] = r.name
		}
		k := &out.byKind[r.kind]
		if r.pattern != nil {
			k.patterns = append(k.patterns, r)
		}
		if k.names == nil {
			k.names, k.prefixes = make(map[string]permission), make(map[string]permission)
		}
		names := k.names
		if r.prefix {
			names = k.prefixes
			if !slices.Contains(k.prefixLengths, len(r.name)) {
				k.prefixLengths = append(k.prefixLengths, len(r.name))
			}
		}
		p := names[r.name]
		if r.deny {
			p.deny, p.denyRule = p.deny|r.verbs, r
		} else {
			p.allow, p.allowRule = p.allow|r.verbs, r
			if r.verbs.has(Admin) {
				p.allow.add(Read)
				p.allow.add(Acquire)
			}
		}
		names[r.name] = p
	}
	for k := range out.byKind {
		slices.Sort(out.byKind[k].prefixLengths)
		slices.Reverse(out.byKind[k].prefixLengths)
	}
	return out
}

// A match accumulates the rules that match a resource. It keeps one rule that denies the verb, and the most specific
// allow rule.
type match struct {
	verb Verb
	permission
	specificity int // specificity of allowRule; 0 if no allow rule has matched yet
}

func (m *match) add(p permission, specificity int) {
	if p.deny.has(m.verb) {
		m.denyRule = earlier(m.denyRule, p.denyRule)
	}
	if p.allow != 0 && specificity > m.specificity {
		m.allow, m.allowRule, m.specificity = p.allow, p.allowRule, specificity
	}
}

// result reports whether the matching rules allow the verb, and returns the deciding rule, if any.
func (m *match) result() (allowed bool, by *rule) {
	if m.denyRule != nil {
		return false, m.denyRule
	}
	return m.allow.has(m.verb), m.allowRule
}

// earlier returns whichever of two rules comes first in the file. It is used to choose between rules with the same
// effect, so that the result does not depend on map iteration order. The first argument may be nil.
func earlier(a, b *rule) *rule {
	if a == nil || cmp.Or(cmp.Compare(b.line, a.line), cmp.Compare(b.name, a.name)) < 0 {
		return b
	}
	return a
}

// specificity returns a rule's rank; higher values are more specific. A full name outranks all prefixes, and a
// longer prefix outranks a shorter one. If the names are equal, a rule for one kind outranks a rule for all kinds.
func specificity(k Kind, length int, fullName bool) int {
	s := 2*length + 1
	if fullName {
		s = 1 << 30
	}
	if k != AnyKind {
		s++
	}
	return s
}

// decideName reports whether the rules allow a verb on one name, and returns the deciding rule, if any.
func (r *ruleSet) decideName(v Verb, k Kind, name string) (allowed bool, by *rule) {
	m := match{verb: v}
	for _, k := range []Kind{k, AnyKind} {
		rules := &r.byKind[k]
		if p, ok := rules.names[name]; ok {
			m.add(p, specificity(k, len(name), true))
		}
		for _, n := range rules.prefixLengths {
			if n > len(name) {
				continue
			}
			if p, ok := rules.prefixes[name[:n]]; ok {
				m.add(p, specificity(k, n, false))
			}
		}
		for _, deny := range rules.patterns {
			if deny.verbs.has(v) && deny.pattern.matches(name) {
				return false, deny
			}
		}
	}
	return m.result()
}

// decidePrefix reports whether the rules allow a verb on all names that begin with prefix, and returns the deciding
// rule. AnyKind means all object kinds that are not optional.
//
// decidePrefix scans all rules, which is acceptable because it is rarely called. It errs on the side of denial: if a
// narrower rule for all kinds withholds the verb, access is denied even if a rule for the specific kind overrides it.
func (r *ruleSet) decidePrefix(v Verb, k Kind, prefix string) (allowed bool, by *rule) {
	if k == AnyKind {
		for each := range core.Kinds() {
			if each.Optional() {
				continue // the server omits unreadable optional kinds from the response instead
			}
			if allowed, by = r.decidePrefix(v, Kind(each), prefix); !allowed {
				break
			}
		}
		return allowed, by
	}
	m := match{verb: v}
	var withdraws *rule // a narrower rule that withholds the verb for some names under the prefix
	narrower := func(p permission) {
		m.add(p, 0) // specificity 0 makes add record only denials
		if p.allow != 0 && !p.allow.has(v) {
			withdraws = earlier(withdraws, p.allowRule)
		}
	}
	for _, k := range []Kind{k, AnyKind} {
		for name, p := range r.byKind[k].prefixes {
			switch {
			case strings.HasPrefix(prefix, name):
				m.add(p, specificity(k, len(name), false))
			case strings.HasPrefix(name, prefix):
				narrower(p)
			}
		}
		for name, p := range r.byKind[k].names {
			if strings.HasPrefix(name, prefix) {
				narrower(p)
			}
		}
		for _, deny := range r.byKind[k].patterns {
			if deny.verbs.has(v) && deny.pattern.mayBeginWith(prefix) {
				return false, deny
			}
		}
	}
	if allowed, by = m.result(); allowed && withdraws != nil {
		return false, withdraws
	}
	return allowed, by
}

// readable implements Rights.Readable.
func (r *ruleSet) readable(most int) []Resource {
	var named []Resource
	for k := range r.byKind {
		kind := Kind(k)
		if kind == Session || kind == Cluster {
			continue
		}
		for name, p := range r.byKind[k].prefixes {
			if p.allow.has(Read) {
				named = append(named, Resource{Kind: kind, Name: name, Prefix: true})
			}
		}
		for name, p := range r.byKind[k].names {
			for each := range core.Kinds() {
				if p.allow.has(Read) && (kind == AnyKind || kind == Kind(each)) {
					named = append(named, Resource{Kind: Kind(each), Name: name})
				}
			}
		}
	}
	slices.SortFunc(named, func(a, b Resource) int { // sort each prefix before the resources that it contains
		if a.Name == b.Name && a.Prefix != b.Prefix {
			if a.Prefix {
				return -1
			}
			return 1
		}
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind.String(), b.Kind.String())) // the kind "*" sorts first
	})
	var found []Resource
	for _, on := range named[:min(len(named), maxCandidates)] {
		if len(found) == most || slices.ContainsFunc(found, on.isPartOf) {
			continue
		}
		if allowed, _ := r.decide(Read, on); allowed {
			found = append(found, on)
		}
	}
	return found
}

// maxCandidates limits the number of resources that [ruleSet.readable] checks, because each check can scan all
// rules.
const maxCandidates = 1_000

func (r Resource) isPartOf(whole Resource) bool {
	return r == whole || whole.Prefix && strings.HasPrefix(r.Name, whole.Name) && (whole.Kind == AnyKind || whole.Kind == r.Kind)
}

// decide reports whether the rules allow a verb on a resource, and returns the deciding rule, if any.
func (r *ruleSet) decide(v Verb, on Resource) (allowed bool, by *rule) {
	if on.Prefix || on.Kind == AnyKind {
		return r.decidePrefix(v, on.Kind, on.Name)
	}
	allowed, by = r.decideName(v, on.Kind, on.Name)
	stem, isCompanion := core.CompanionStem(core.Object{Kind: core.Kind(on.Kind), Name: on.Name})
	if isCompanion && (by == nil || !by.deny && len(by.name) <= len(stem)) { // invariant 9
		return r.decideName(v, on.Kind, cmp.Or(r.stems[stem], stem))
	}
	return allowed, by
}
