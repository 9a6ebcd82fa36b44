package rights

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"coordd.dev/internal/core"
)

// A Verb is what a caller wants to do with a resource.
type Verb uint8

// Verbs. Admin includes the other two.
const (
	Read    Verb = iota + 1 // describe, list, watch or load the resource
	Acquire                 // use the resource: lock it, campaign, send, receive or store
	Admin                   // take the resource away from others, or change it for all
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
	AnyKind                                  // in a rule all kinds, in a Resource all kinds of objects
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

func parseKind(text string) (Kind, bool) {
	for k := Kind(1); k <= AnyKind; k++ {
		if k.String() == fold(text) {
			return k, true
		}
	}
	return 0, false
}

// fold removes capitals, spaces, hyphens and underscores, so that "Wait Group" in the file means
// the same as "waitgroup".
func fold(text string) string {
	return strings.NewReplacer(" ", "", "\t", "", "-", "", "_", "").Replace(strings.ToLower(text))
}

// A Resource is what a call is about: the object, session or cluster with that name, or with Prefix
// all those whose name begins with Name.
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
	name   string // without the star of a prefix
	prefix bool
	verbs  verbSet
	deny   bool
}

// A ruleSet has the rules of one principal, arranged for lookups. It never changes.
type ruleSet struct {
	byKind [AnyKind + 1]kindRules
}

// kindRules has the rules for one kind. A decision needs one lookup for the name and one for each
// different length of a prefix, however many rules there are.
type kindRules struct {
	names, prefixes map[string]permission
	prefixLengths   []int // the longest first
}

// A permission has the verbs that the rules for one name, or one prefix, allow and deny.
type permission struct{ allow, deny verbSet }

func newRuleSet(list []rule) *ruleSet {
	out := &ruleSet{}
	for _, r := range list {
		k := &out.byKind[r.kind]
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
			p.deny |= r.verbs
		} else {
			p.allow |= r.verbs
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

// A decision collects the rules that match. It keeps all verbs that any of them denies, and of
// those that allow something only the most specific.
type decision struct {
	permission
	specificity int // of the rule that allow is from; 0 if there is none yet
}

func (d *decision) add(p permission, specificity int) {
	d.deny |= p.deny
	if p.allow != 0 && specificity > d.specificity {
		d.allow, d.specificity = p.allow, specificity
	}
}

// result returns whether the matching rules allow the verb, and whether one of them denies it.
func (d *decision) result(v Verb) (allowed, denied bool) {
	denied = d.deny.has(v)
	return d.allow.has(v) && !denied, denied
}

// specificity ranks rules: a longer prefix above a shorter one, a full name above all prefixes, and
// for the same name a rule for one kind above a rule for all kinds.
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

// decideName returns whether the rules allow a verb for one name, and whether they deny it.
func (r *ruleSet) decideName(v Verb, k Kind, name string) (allowed, denied bool) {
	var d decision
	for _, k := range []Kind{k, AnyKind} {
		rules := &r.byKind[k]
		if p, ok := rules.names[name]; ok {
			d.add(p, specificity(k, len(name), true))
		}
		for _, n := range rules.prefixLengths {
			if n > len(name) {
				continue
			}
			if p, ok := rules.prefixes[name[:n]]; ok {
				d.add(p, specificity(k, n, false))
			}
		}
	}
	return d.result(v)
}

// decidePrefix returns whether the rules allow a verb for all names that begin with prefix, and
// whether they deny it for some of them. AnyKind stands for all kinds of objects that are not optional.
//
// It looks at all rules, because such calls are rare. It may refuse too much, but never allows too
// much: a rule for all kinds counts as taking a verb away even where a rule for the kind takes
// precedence.
func (r *ruleSet) decidePrefix(v Verb, k Kind, prefix string) (allowed, denied bool) {
	if k == AnyKind {
		allowed = true
		for each := range core.Kinds() {
			if each.Optional() {
				continue // the server leaves them out of the answer instead
			}
			a, d := r.decidePrefix(v, Kind(each), prefix)
			allowed, denied = allowed && a, denied || d
		}
		return allowed, denied
	}
	var d decision
	withdrawn := false // a rule for some of the names does not allow the verb
	narrower := func(p permission) {
		withdrawn = withdrawn || p.deny.has(v) || p.allow != 0 && !p.allow.has(v)
		d.deny |= p.deny
	}
	for _, k := range []Kind{k, AnyKind} {
		for name, p := range r.byKind[k].prefixes {
			switch {
			case strings.HasPrefix(prefix, name):
				d.add(p, specificity(k, len(name), false))
			case strings.HasPrefix(name, prefix):
				narrower(p)
			}
		}
		for name, p := range r.byKind[k].names {
			if strings.HasPrefix(name, prefix) {
				narrower(p)
			}
		}
	}
	allowed, denied = d.result(v)
	return allowed && !withdrawn, denied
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
	slices.SortFunc(named, func(a, b Resource) int { // a resource comes before its parts
		if a.Name == b.Name && a.Prefix != b.Prefix {
			if a.Prefix {
				return -1
			}
			return 1
		}
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind.String(), b.Kind.String())) // "*" is the least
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

// maxCandidates is how many rules readable tries, because each try may look at all rules.
const maxCandidates = 1_000

func (r Resource) isPartOf(whole Resource) bool {
	return r == whole || whole.Prefix && strings.HasPrefix(r.Name, whole.Name) && (whole.Kind == AnyKind || whole.Kind == r.Kind)
}

// decide returns whether the rules allow a verb for a resource, and whether they deny it.
func (r *ruleSet) decide(v Verb, on Resource) (allowed, denied bool) {
	if on.Prefix || on.Kind == AnyKind {
		return r.decidePrefix(v, on.Kind, on.Name)
	}
	return r.decideName(v, on.Kind, on.Name)
}
