package rights

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file finds rules that are meant to restrict access, but probably restrict less than their author meant. They make
// the file invalid.

var (
	// otherSyntax matches characters that suggest a regular expression, a variable, a list or a quoted string.
	otherSyntax = regexp.MustCompile(`[$^|\\,"']|(^|/)\.[*+]|\*\+|%$|<\w+>|\{\{|/\.\.\.$`)

	sessionName = regexp.MustCompile(`^[0-9a-f]{16}$|^[0-9a-f]*\*`)
)

func noSession(name string) string {
	return fmt.Sprintf("%q matches no session; write * or an id of 16 hexadecimal digits", name)
}

// mistake describes how the rule might have been misread and how to fix it, or returns "". name is the rule's name as
// written in the file, and all lists the principal's rules.
func (r *rule) mistake(name string, all []rule) string {
	meant := intended(r.kind, name)
	switch {
	case !r.deny:
		return r.mistakenException(name, all)
	case r.kind == Session && !sessionName.MatchString(meant):
		return noSession(name)
	case r.kind == Cluster && r.verbs.has(Acquire) && !r.verbs.has(Admin), r.kind == Session && r.verbs == 1<<Acquire:
		return fmt.Sprintf("the rule does not deny changes to a %s; replace the verb acquire with admin", r.kind)
	case otherSyntax.MatchString(wildcards.ReplaceAllString(meant, "*")):
		return fmt.Sprintf("%q is not read as a regular expression, a variable or a list; use *, ?, [a-z] or {a,b}. "+
			"If the special character is part of the name, put it in brackets, as in [$], or write ? for it", name)
	}
	if first, rest, _ := strings.Cut(meant, "/"); rest != "" {
		kind, ok := parseKind(first)
		if ok && (kind == r.kind || r.kind == AnyKind) && kind < Session && r.readAs(kind, rest).takesFromAny(all) {
			return fmt.Sprintf(`%q denies only names that begin with %s/; write "kind": %q, "name": %q, or write %q if the names do begin that way`,
				name, first, kind, rest, first+"[/]"+rest)
		}
	}
	if r.takesFromAny(all) {
		return ""
	}
	loose := r.readAs(r.kind, loosely(meant))
	for _, allow := range all {
		written := Resource{Kind: allow.kind, Name: allow.name, Prefix: allow.prefix}
		if allow.name = loosely(allow.name); loose.takesFrom(&allow) {
			return fmt.Sprintf("%q denies nothing, because its capitalization or leading slash differs from the allow rule for %s; "+
				"spell both names the same way, or remove this rule", name, written)
		}
	}
	return ""
}

// mistakenException checks an allow rule whose only purpose is to withhold some of the verbs of a broader rule. If its
// name is taken literally by mistake, the broader rule applies instead.
func (r *rule) mistakenException(name string, all []rule) string {
	meant := intended(r.kind, name)
	if meant == name && !hasWildcards(name) || r.verbs.has(Admin) {
		return ""
	}
	isBroader := func(other rule) bool {
		return !other.deny && other.prefix && strings.HasPrefix(meant, other.name) && (other.kind == r.kind || other.kind == AnyKind) &&
			(other.verbs.has(Admin) || other.verbs != r.verbs && other.verbs&r.verbs == r.verbs)
	}
	switch {
	case !slices.ContainsFunc(all, isBroader):
		return ""
	case hasWildcards(meant):
		return fmt.Sprintf("%q does not restrict the broader allow rule, because allow rules support only a trailing star as a wildcard; "+
			"replace it with a deny rule for the verbs to withhold", name)
	}
	return fmt.Sprintf("%+q does not restrict the broader allow rule for %q, because it applies exactly as it is written; write %[2]q instead", name, meant)
}

// readAs returns a deny rule with the same verbs, but another kind and name.
func (r *rule) readAs(kind Kind, name string) *rule {
	other := &rule{kind: kind, verbs: r.verbs, deny: true, pattern: newPattern(name)}
	other.name, other.prefix = strings.CutSuffix(name, "*")
	return other
}

// loosely returns a name in lower case and without a leading slash.
func loosely(name string) string { return strings.ToLower(strings.TrimPrefix(name, "/")) }
