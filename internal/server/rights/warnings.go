package rights

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file finds rules that are valid, but probably do not say what their author meant.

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

var (
	// otherSyntax matches characters that suggest a regular expression, a variable, a list or a quoted string.
	otherSyntax = regexp.MustCompile(`[$^|\\,"']|(^|/)\.[*+]|\*\+|%$|<\w+>|/\.\.\.$`)

	sessionName = regexp.MustCompile(`^[0-9a-f]{16}$|^[0-9a-f]*\*`)
)

// doubt returns a warning if the rule looks like a mistake, and "" otherwise. It does not consider other rules.
// The argument is the rule's name as written in the file.
func (r *rule) doubt(name string) string {
	meant := intended(r.kind, name)
	switch {
	case !r.deny && meant != name:
		return fmt.Sprintf("the rule applies to %+q exactly as it is written; if you mean %q, write that instead", name, meant)
	case r.kind == Session && !sessionName.MatchString(meant):
		return fmt.Sprintf("%q matches no session; write * or an id of 16 hexadecimal digits", name)
	case !r.deny && hasWildcards(name):
		return fmt.Sprintf("%q is taken literally, because allow rules support only a trailing star as a wildcard; write a rule for each name or prefix", name)
	case !r.deny:
		return ""
	case r.kind == Cluster && !r.verbs.has(Admin), r.kind == Session && r.verbs == 1<<Acquire:
		return fmt.Sprintf("the rule does not deny changes to a %s; add the verb admin", r.kind)
	case otherSyntax.MatchString(wildcards.ReplaceAllString(meant, "*")):
		return fmt.Sprintf("%q is not read as a regular expression, a variable or a list; use *, ?, [a-z] or {a,b}", name)
	case r.kind != AnyKind && strings.HasPrefix(meant, r.kind.String()+"/"):
		return fmt.Sprintf("%q denies only names that begin with %s/; remove that prefix if you meant it as the object kind", name, r.kind)
	case meant != name:
		return fmt.Sprintf("%+q also denies %q; use the latter spelling instead", name, meant)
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

// hasEffect reports whether a rule allows something, or denies something that one of the others allows.
func (r *rule) hasEffect(others []rule) bool {
	for i := range others {
		if !r.deny || r.takesFrom(&others[i]) {
			return true
		}
	}
	return false
}
