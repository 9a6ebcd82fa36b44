package rights

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/rpc/rpcerror"
)

// Authorize reports whether the principal may apply a verb to a resource. If not, it also returns a reason that can
// be shown to the caller.
func (r *Rights) Authorize(principal string, v Verb, on Resource) (allowed bool, reason string) {
	_, reason = r.policy().decide(principal, v, on)
	return reason == "", reason
}

// A Decision says whether a principal has a permission, and why.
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

// Explain is like Authorize, but also returns the deciding rule.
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

// ParseRight parses a verb, and a resource in the format of [Resource.String]. A kind without a name means all
// resources of that kind.
func ParseRight(verb, resource string) (v Verb, on Resource, err error) {
	v, ok := parseVerb(verb)
	if !ok {
		return v, on, rpcerror.New("", fmt.Sprintf("%.40q is not a verb", verb), "use read, acquire or admin")
	}
	kind, name, named := strings.Cut(resource, "/")
	if on.Kind, ok = parseKind(kind); !ok {
		return v, on, rpcerror.New("", fmt.Sprintf("%.40q is not a kind", kind), fmt.Sprintf("use %s", kindNames))
	}
	switch {
	case on.Kind == Cluster:
		return v, on, nil
	case !named || name == "*":
		return v, All(on.Kind), nil
	}
	on.Name, on.Prefix = strings.CutSuffix(name, "*")
	if fault := nameFault(on.Name); fault != "" {
		return v, on, rpcerror.New("", fault, "specify a name, or a prefix that ends with *")
	}
	if on.Kind == AnyKind && !on.Prefix {
		return v, on, rpcerror.New("", "an exact name needs a kind", "specify the object kind, or use a prefix that ends with *")
	}
	return v, on, nil
}

// MayListOwnSessions reports whether a principal may read its own sessions. This is allowed unless a rule denies it.
func (r *Rights) MayListOwnSessions(principal string) bool {
	rules, ok := r.policy().principals[principal]
	if !ok {
		return false
	}
	_, by := rules.decideName(Read, Session, "") // the empty name matches only rules that cover all sessions
	return !by.denies() && !slices.ContainsFunc(rules.list, func(r rule) bool { return r.deny && r.kind == Session && r.verbs.has(Read) })
}

// decide returns the deciding rule, if any, and the reason for a denial. The reason is empty if access is allowed.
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

// cronPrefix is prepended to a cron job's name to form the names of its lock and map. The prefix must never change,
// because mutual exclusion depends on all releases using the same names. Since the prefix cannot be removed,
// permissions on a job's own name extend to the prefixed names (invariant 7).
const cronPrefix = "cron/"

func (r *rule) isForCron() bool { return r != nil && strings.HasPrefix(r.name, cronPrefix) }

// ruleForJob strips cronPrefix from the name of a cron job's lock or map, and returns the rule that grants access to
// the remaining name. It returns nil unless prefix rules allow the verb on both a lock and a map with that name.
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

// hasOnlyJob reports whether the principal may acquire a job's lock or map through a rule for cronPrefix, but not
// through the job's unprefixed name. Such a job might belong to a different team than its name suggests.
func (r *ruleSet) hasOnlyJob(on Resource) bool {
	allowed, by := r.decide(Acquire, on)
	return allowed && by.isForCron() && r.ruleForJob(Acquire, on) == nil
}
