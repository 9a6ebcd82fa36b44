package rights

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"coordd.dev/internal/server/oidc"
)

const maxMappings = 5_000

type mappingJSON struct {
	Issuer string         `json:"issuer"`
	Claims map[string]any `json:"claims"`
}

// A mapping assigns tokens from one issuer to a principal. It matches a token that satisfies all of the
// conditions.
type mapping struct {
	principal  string
	conditions []condition
	line       int
}

// A condition requires a claim to equal the pattern or, if the pattern ends with a star, to start with it.
type condition struct{ claim, pattern string }

func (c condition) String() string { return fmt.Sprintf("%.100s=%.200q", c.claim, c.pattern) }

func (m *mapping) String() string { return fmt.Sprintf("line %d %v", m.line, m.conditions) }

func (m *mapping) matches(claims map[string]string) bool {
	return !slices.ContainsFunc(m.conditions, func(c condition) bool {
		if prefix, ok := strings.CutSuffix(c.pattern, "*"); ok {
			return !strings.HasPrefix(claims[c.claim], prefix)
		}
		return claims[c.claim] != c.pattern
	})
}

// mappingOf returns the first mapping that matches a token's claims. All matches must agree on the principal.
func (p *policy) mappingOf(issuer string, token *oidc.Token) (found *mapping, err error) {
	for _, m := range p.mappings[issuer] {
		switch {
		case !m.matches(token.Claims):
		case found == nil:
			found = m
		case found.principal != m.principal:
			return nil, fmt.Errorf("it matches two principals, %s (line %d) and %s (line %d)", found.principal, found.line, m.principal, m.line)
		}
	}
	if found != nil {
		return found, nil
	}
	// Report the token's values rather than the expected ones, which must not be revealed to an unauthorized
	// caller.
	var names, compared []string
	for _, m := range p.mappings[issuer] {
		for _, c := range m.conditions {
			if c.claim != "sub" && len(names) < 8 && !slices.Contains(names, c.claim) {
				names, compared = append(names, c.claim), append(compared, token.DescribeClaim(c.claim))
			}
		}
	}
	err = fmt.Errorf("no principal has a matching workload for issuer %s", issuer)
	if len(compared) > 0 {
		err = fmt.Errorf("%w and the claims %v", err, compared)
	}
	return nil, err
}

// claimPattern matches the valid patterns for a claim. A trailing star is allowed only after a separator,
// because "team*" would also match "team2", which someone else might own.
var claimPattern = regexp.MustCompile(`^[^*]+([:/]\*)?$`)

func (p *parser) mapping(at place, principal string, in mappingJSON) {
	p.checkKeys(at, "issuer", "claims")
	if p.numMappings++; p.numMappings > maxMappings {
		return // parser.file reports this error
	}
	i := slices.IndexFunc(p.policy.issuers, func(issuer oidc.Issuer) bool { return issuer.Name == in.Issuer })
	if i < 0 {
		p.errorf(at.member("issuer"), "%q is not the name of an entry in issuers", in.Issuer)
		return
	}
	m := &mapping{principal: principal, line: at.node.Line}
	for _, claim := range slices.Sorted(maps.Keys(in.Claims)) {
		at := at.member("claims").member(claim)
		switch pattern, ok := in.Claims[claim].(string); {
		case slices.Contains([]string{"iss", "aud", "exp", "nbf", "iat"}, claim):
			p.errorf(at, "the entry in issuers already checks this claim; remove it here")
		case !ok:
			p.errorf(at, "write a single value in quotes; it matches only if the token's claim is a string, not a list, boolean, number or object")
		case !claimPattern.MatchString(pattern):
			p.errorf(at, "%q must be an exact value, or a prefix that ends with :* or /*", pattern)
		default:
			m.conditions = append(m.conditions, condition{claim, pattern})
		}
	}
	if len(m.conditions) == len(in.Claims) {
		p.checkOwner(at, p.policy.issuers[i].Source, m.conditions)
		p.policy.mappings[in.Issuer] = append(p.policy.mappings[in.Issuer], m)
	}
}

// warnOfOverlaps warns about mappings that can never succeed, because every token that they match also matches
// a mapping of another principal.
func (p *parser) warnOfOverlaps() {
	for _, issuer := range p.policy.issuers {
		for _, m := range p.policy.mappings[issuer.Name] {
			claims := map[string]string{}
			for _, c := range m.conditions {
				claims[c.claim] = c.pattern
			}
			if _, err := p.policy.mappingOf(issuer.Name, &oidc.Token{Claims: claims}); err != nil {
				p.policy.warnings = append(p.policy.warnings, fmt.Sprintf("line %d: every token of this workload is rejected, because %v", m.line, err))
			}
		}
	}
}
