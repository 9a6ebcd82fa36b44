package rights

import (
	"fmt"
	"slices"
	"strings"
)

// This file finds rules that are valid, but probably do not say what their author meant. If the difference could
// grant access, the rule is an error instead: see mistakes.go.

// Warnings returns a line for each suspicious entry in the current file, with its location and a suggested fix.
// It also reads each jwks_file, and reports the unusable signing keys. A node logs the same problems.
func (r *Rights) Warnings() []string {
	p := r.policy()
	warnings := slices.Clone(p.warnings)
	for _, issuer := range p.issuers {
		for _, warning := range issuer.Source.Warnings() {
			warnings = append(warnings, "issuer "+issuer.Name+": "+warning)
		}
	}
	return warnings
}

func (p *parser) warn(at place, doubt string) {
	if doubt != "" {
		p.policy.warnings = append(p.policy.warnings, at.String()+": "+doubt)
	}
}

// doubt returns a warning if the rule looks like a harmless mistake, and "" otherwise. name is the rule's name as
// written in the file, and all lists the principal's rules.
func (r *rule) doubt(name string, all []rule) string {
	switch meant := intended(r.kind, name); {
	case !r.deny && meant != name:
		return fmt.Sprintf("the rule applies to %+q exactly as it is written; if you mean %q, write that instead", name, meant)
	case r.kind == Session && !sessionName.MatchString(meant):
		return noSession(name)
	case !r.deny && hasWildcards(name):
		return fmt.Sprintf("%q is taken literally, because allow rules support only a trailing star as a wildcard; write a rule for each name or prefix", name)
	case !r.deny:
		return ""
	case r.kind == Cluster && !r.verbs.has(Admin):
		return "the rule does not deny changes to a cluster; add the verb admin"
	case meant != name:
		return fmt.Sprintf("%+q also denies %q; use the latter spelling instead", name, meant)
	case !r.takesFromAny(all):
		// This is not an error, because removing an allow rule must not make the file invalid.
		return fmt.Sprintf("%q denies nothing because it overlaps no allow rule; check its kind, verbs and name", name)
	}
	return ""
}

// takesFrom reports whether a deny rule might deny something that another rule allows.
func (r *rule) takesFrom(allow *rule) bool {
	switch {
	case allow.deny, r.kind != allow.kind && r.kind != AnyKind && allow.kind != AnyKind, r.verbs&allow.verbs == 0 && !allow.verbs.has(Admin):
		return false
	case r.pattern != nil && (r.pattern.matches(allow.name) || allow.prefix && r.pattern.mayBeginWith(allow.name)):
		return true
	}
	overlaps := func(name string) bool {
		return name == allow.name || allow.prefix && strings.HasPrefix(name, allow.name) || r.prefix && strings.HasPrefix(allow.name, name)
	}
	return overlaps(r.name) || overlaps(strings.TrimPrefix(r.name, cronPrefix))
}

// takesFromAny reports whether a deny rule might deny something that one of the rules allows.
func (r *rule) takesFromAny(all []rule) bool {
	return slices.ContainsFunc(all, func(allow rule) bool { return r.takesFrom(&allow) })
}
