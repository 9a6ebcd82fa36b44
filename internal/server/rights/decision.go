package rights

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/operror"
)

// Authorize reports whether the principal may apply a verb to a resource. If not, reason says why, in
// words for the caller.
func (r *Rights) Authorize(principal string, v Verb, on Resource) (allowed bool, reason string) {
	_, reason = r.policy().decide(principal, v, on)
	return reason == "", reason
}

// A Decision answers whether a principal has a right.
type Decision struct {
	Allowed bool
	Reason  string
	Rule    string // the rule that decides, as JSON; "" if none matches
	Line    int    // of that rule in the file
}

// ForWorkload extends the reason with the mapping that a workload matched, if any.
func (d Decision) ForWorkload(workload, mapping string) Decision {
	if mapping != "" {
		d.Reason = fmt.Sprintf("workload %s matches %s; %s", workload, mapping, d.Reason)
	}
	return d
}

// Explain is Authorize for people: it also names the rule that decides.
func (r *Rights) Explain(principal string, v Verb, on Resource) Decision {
	by, refusal := r.policy().decide(principal, v, on)
	d := Decision{Allowed: refusal == "", Reason: cmp.Or(refusal, fmt.Sprintf("a rule for %s allows %s on %s", principal, v, on))}
	if by != nil {
		d.Rule, d.Line = by.String(), by.line
		if !d.Allowed && !by.deny {
			d.Reason += ", since only the most specific rule applies"
		}
	}
	return d
}

// ParseRight parses a verb, and a resource as [Resource.String] writes it. A kind alone stands for all its names.
func ParseRight(verb, resource string) (v Verb, on Resource, err error) {
	v, ok := parseVerb(verb)
	if !ok {
		return v, on, operror.New("", fmt.Sprintf("%.40q is not a verb", verb), "use read, acquire or admin")
	}
	kind, name, named := strings.Cut(resource, "/")
	if on.Kind, ok = parseKind(kind); !ok {
		return v, on, operror.New("", fmt.Sprintf("%.40q is not a kind", kind), fmt.Sprintf("use %s", kindNames))
	}
	switch {
	case on.Kind == Cluster:
		return v, on, nil
	case !named || name == "*":
		return v, All(on.Kind), nil
	}
	on.Name, on.Prefix = strings.CutSuffix(name, "*")
	if fault := nameFault(on.Name); fault != "" {
		return v, on, operror.New("", fault, "specify a name, or a prefix that ends with *")
	}
	if on.Kind == AnyKind && !on.Prefix {
		return v, on, operror.New("", "an exact name needs a kind", "specify the object kind, or use a prefix that ends with *")
	}
	return v, on, nil
}

// MayListOwnSessions reports whether a principal may read its own sessions. It needs no rule for that, but a
// rule can deny it.
func (r *Rights) MayListOwnSessions(principal string) bool {
	rules, ok := r.policy().principals[principal]
	if !ok {
		return false
	}
	_, by := rules.decideName(Read, Session, "") // only rules for all names match
	return !by.denies() && !slices.ContainsFunc(rules.list, func(r rule) bool { return r.deny && r.kind == Session && r.verbs.has(Read) })
}

// decide returns the rule that decides, if there is one, and why the principal is refused, or "" if it is not.
func (p *policy) decide(principal string, v Verb, on Resource) (by *rule, refusal string) {
	rules, ok := p.principals[principal]
	switch {
	case on.Kind > AnyKind || v > Admin:
		return nil, "no rule covers this resource"
	case !ok:
		return nil, cmp.Or(principal, "the caller") + " is not a known principal"
	}
	allowed, by := rules.decide(v, on)
	switch {
	case allowed:
		return by, ""
	case by.denies():
		return by, fmt.Sprintf("a rule for %s denies %s on %s", principal, v, on)
	}
	refusal = fmt.Sprintf("no rule for %s allows %s on %s", principal, v, on)
	ofJob := rules.ruleForJob(v, on)
	switch {
	case ofJob == nil || by.isForCron():
		return by, refusal
	case slices.ContainsFunc(p.cronUsers, func(other *ruleSet) bool { return other != rules && other.hasOnlyJob(on) }):
		return nil, refusal + ", which a rule for " + cronPrefix + " grants to another principal"
	}
	return ofJob, ""
}

func (r *rule) denies() bool { return r != nil && r.deny }

// cronPrefix comes before the name of a job of coordctl cron, in the names of its lock and its map. All releases
// must use these names to exclude each other, so the rights follow the job there (invariant 7).
const cronPrefix = "cron/"

func (r *rule) isForCron() bool { return r != nil && strings.HasPrefix(r.name, cronPrefix) }

// ruleForJob returns a rule if on is the lock or the map of a job, and rules for a prefix allow the verb for both
// the lock and the map with the name of that job.
func (r *ruleSet) ruleForJob(v Verb, on Resource) (by *rule) {
	kinds := []Kind{Kind(core.Lock), Kind(core.Map)}
	job, ok := strings.CutPrefix(on.Name, cronPrefix)
	if !ok || on.Prefix || !slices.Contains(kinds, on.Kind) {
		return nil
	}
	for _, k := range kinds {
		allowed, found := r.decideName(v, k, job)
		if !allowed || !found.prefix || found.name == "" {
			return nil
		}
		if k == on.Kind {
			by = found
		}
	}
	return by
}

// hasOnlyJob reports whether the rules give the lock or the map of a job to a principal that does not share the
// prefix of its name. The job may then be that of another team.
func (r *ruleSet) hasOnlyJob(on Resource) bool {
	allowed, by := r.decide(Acquire, on)
	return allowed && by.isForCron() && r.ruleForJob(Acquire, on) == nil
}
