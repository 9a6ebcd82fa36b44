package rights

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/platform/input"
	"coordd.dev/internal/server/oidc"
)

// Limits of a credentials file.
const (
	maxRules      = 10_000
	maxPrincipals = 10_000
	maxNameLength = 256 // bytes
	maxErrors     = 20  // maximum number of errors reported for one file
)

// The content of a credentials file.
type fileJSON struct {
	Issuers      []issuerJSON    `json:"issuers"`
	Principals   []principalJSON `json:"principals"`
	DefaultQuota quotaJSON       `json:"default_quota"`
	ClusterQuota quotaJSON       `json:"cluster_quota"`
}

type principalJSON struct {
	Name         string        `json:"name"`
	Tokens       []tokenJSON   `json:"tokens"`
	Certificates []string      `json:"certificates"`
	Workloads    []mappingJSON `json:"workloads"`
	Rules        []ruleJSON    `json:"rules"`
	Quota        quotaJSON     `json:"quota"`
}

type tokenJSON struct {
	SHA256  string `json:"sha256"`
	Expires string `json:"expires"`
}

type ruleJSON struct {
	Kind  string   `json:"kind"`
	Name  string   `json:"name"`
	Verbs []string `json:"verbs"`
	Deny  bool     `json:"deny"`
}

// A hash is the SHA-256 of a token.
type hash [sha256.Size]byte

// A policy is a credentials file indexed for lookups. Once it is in use, only its cache changes.
type policy struct {
	principals   map[string]*ruleSet
	tokens       map[hash]tokenOwner
	certificates map[string]string // maps the name in a certificate to its principal
	numRules     int
	quotas       map[quota.Client]quota.Quota // omits clients whose quota is the zero value
	warnings     []string
	fingerprint  string
	cronUsers    []*ruleSet // rules of each principal that has a rule for names with cronPrefix

	issuers   []oidc.Issuer
	mappings  map[string][]*mapping // by issuer name
	verifier  *oidc.Verifier        // nil if the Rights have no keyring
	workloads workloadCache
}

type tokenOwner struct {
	principal string
	expires   time.Time // zero if the token does not expire
}

// ownerOf returns the principal that a token belongs to.
func (p *policy) ownerOf(token hash) (string, error) {
	owner, ok := p.tokens[token]
	switch {
	case !ok:
		return "", fmt.Errorf("token: %w", ErrUnknown)
	case !owner.expires.IsZero() && !time.Now().Before(owner.expires):
		return "", fmt.Errorf("token of %s: %w", owner.principal, ErrExpired)
	}
	return owner.principal, nil
}

// parse parses the content of a credentials file. Relative paths in the file are resolved against dir. The error
// lists up to maxErrors problems.
func parse(data []byte, dir string) (*policy, error) {
	doc, err := input.ParseJSON(data)
	if err != nil {
		return nil, err
	}
	var in fileJSON
	if err := doc.Decode(&in); err != nil {
		return nil, err
	}
	p := &parser{dir: dir, policy: &policy{
		principals: make(map[string]*ruleSet), tokens: make(map[hash]tokenOwner), certificates: make(map[string]string),
		mappings: make(map[string][]*mapping), fingerprint: in.fingerprint(),
	}}
	p.file(place{node: doc.Root}, &in)
	return p.policy, p.err()
}

// A place is the location of a value in the file.
type place struct {
	path string // such as principals[2].rules[0]
	node *input.Node
}

func (at place) String() string {
	return fmt.Sprintf("line %d: %s", at.node.Line, cmp.Or(at.path, "the file"))
}

func (at place) member(key string) place {
	return place{strings.TrimPrefix(at.path+"."+key, "."), at.node.Member(key)}
}

// item returns the location of element i in the list that is stored under the given key.
func (at place) item(key string, i int) place {
	list := at.member(key)
	return place{fmt.Sprintf("%s[%d]", list.path, i), list.node.Children[i]}
}

// A parser converts a fileJSON to a policy and collects all errors.
type parser struct {
	policy      *policy
	dir         string // the base for relative paths
	numMappings int
	errs        []error
	unreported  int // errors beyond maxErrors
}

func (p *parser) errorf(at place, format string, args ...any) {
	if len(p.errs) == maxErrors {
		p.unreported++
		return
	}
	p.errs = append(p.errs, fmt.Errorf("%s: %s", at, fmt.Sprintf(format, args...)))
}

// checkKeys reports an error for each unknown key in an object.
func (p *parser) checkKeys(at place, known ...string) {
	for _, m := range at.node.Children {
		if !slices.ContainsFunc(known, func(key string) bool { return strings.EqualFold(key, m.Key) }) {
			p.errorf(place{at.path, m}, "unknown field %q; use %s", m.Key, strings.Join(known, ", "))
		}
	}
}

func (p *parser) err() error {
	if p.unreported > 0 {
		p.errs = append(p.errs, fmt.Errorf("and %d more", p.unreported))
	}
	return errors.Join(p.errs...)
}

func (p *parser) file(at place, in *fileJSON) {
	p.checkKeys(at, "principals", "default_quota", "cluster_quota", "issuers")
	p.issuers(at, in.Issuers)
	if n := len(in.Principals); n > maxPrincipals {
		p.errorf(at.member("principals"), "there are %d principals, more than the allowed %d", n, maxPrincipals)
		return
	}
	for i := range in.Principals {
		p.principal(at.item("principals", i), &in.Principals[i])
	}
	p.quotas(at, in)
	p.warnOfOverlaps()
	if p.numMappings > maxMappings {
		p.errorf(at.member("principals"), "there are %d workloads in total, more than the allowed %d", p.numMappings, maxMappings)
	}
	if p.policy.numRules > maxRules {
		p.errorf(at.member("principals"), "there are %d rules in total, more than the allowed %d", p.policy.numRules, maxRules)
	}
}

func (p *parser) principal(at place, in *principalJSON) {
	p.checkKeys(at, "name", "tokens", "certificates", "workloads", "rules", "quota")
	if fault := nameFault(in.Name); fault != "" {
		p.errorf(at.member("name"), "%s", fault)
		return
	}
	at.path += " (" + in.Name + ")"
	if _, exists := p.policy.principals[in.Name]; exists {
		p.errorf(at, "another principal has the same name")
		return
	}
	if len(in.Tokens)+len(in.Certificates)+len(in.Workloads) == 0 {
		p.errorf(at, "the principal has no tokens, certificates or workloads, so nobody could authenticate as it")
	}
	for i, t := range in.Tokens {
		p.token(at.item("tokens", i), in.Name, t)
	}
	for i, m := range in.Workloads {
		p.mapping(at.item("workloads", i), in.Name, m)
	}
	for i, name := range in.Certificates {
		fault := nameFault(name)
		if owner, exists := p.policy.certificates[name]; exists {
			fault = fmt.Sprintf("%q already belongs to %s", name, owner)
		}
		if fault != "" {
			p.errorf(at.item("certificates", i), "%s", fault)
			continue
		}
		p.policy.certificates[name] = in.Name
	}
	rules := newRuleSet(p.rules(at, in.Rules))
	p.policy.principals[in.Name] = rules
	if slices.ContainsFunc(rules.list, func(r rule) bool { return r.isForCron() }) {
		p.policy.cronUsers = append(p.policy.cronUsers, rules)
	}
}

func (p *parser) token(at place, principal string, in tokenJSON) {
	p.checkKeys(at, "sha256", "expires")
	h, ok := parseHash(in.SHA256)
	if !ok {
		p.errorf(at.member("sha256"), "the hash must be %d hexadecimal digits, as printed by coordctl token new", 2*len(h))
		return
	}
	if h == sha256.Sum256(nil) {
		p.errorf(at.member("sha256"), "this is the hash of an empty token")
		return
	}
	if owner, exists := p.policy.tokens[h]; exists {
		p.errorf(at.member("sha256"), "%s already has the same token", owner.principal)
		return
	}
	t := tokenOwner{principal: principal}
	if in.Expires != "" {
		if t.expires, ok = parseTime(in.Expires); !ok {
			p.errorf(at.member("expires"), "%q is not a time with a time zone; write it as 2027-01-31T12:00:00Z", in.Expires)
			return
		}
	}
	p.policy.tokens[h] = t
}

func (p *parser) rules(at place, in []ruleJSON) []rule {
	if p.policy.numRules += len(in); p.policy.numRules > maxRules {
		return nil // parser.file reports this error
	}
	type key struct {
		kind         Kind
		name         string
		prefix, deny bool
	}
	seen := make(map[key]int, len(in))
	out := make([]rule, 0, len(in))
	for i := range in {
		at := at.item("rules", i)
		r, ok := p.rule(at, &in[i])
		if !ok {
			continue
		}
		k := key{r.kind, r.name, r.prefix, r.deny}
		if first, exists := seen[k]; exists {
			p.errorf(at, "rules[%d] has the same kind and name; merge their verbs into one rule", first)
			continue
		}
		seen[k] = i
		out = append(out, r)
	}
	if len(out) < len(in) {
		return nil // the file is invalid
	}
	for i := range out {
		r, name := &out[i], in[i].Name
		if meant := intended(r.kind, name); r.deny && (meant != name || hasWildcards(name)) {
			r.pattern = newPattern(meant)
		}
		if mistake := r.mistake(name, out); mistake != "" {
			p.errorf(at.item("rules", i), "%s", mistake)
		} else {
			p.warn(at.item("rules", i), r.doubt(name, out))
		}
	}
	return out
}

func (p *parser) rule(at place, in *ruleJSON) (_ rule, ok bool) {
	p.checkKeys(at, "kind", "name", "verbs", "deny")
	out := rule{deny: in.Deny, line: at.node.Line}
	before := len(p.errs) + p.unreported
	if out.kind, ok = parseKind(in.Kind); !ok {
		p.errorf(at.member("kind"), "%q is not a kind; use %s", in.Kind, kindNames)
	}
	if out.name, out.prefix = strings.CutSuffix(in.Name, "*"); !out.prefix || out.name != "" {
		if fault := nameFault(out.name); fault != "" {
			p.errorf(at.member("name"), "%s", fault)
		}
	}
	if strings.HasSuffix(out.name, "*") {
		p.errorf(at.member("name"), "%q ends with more than one star", in.Name)
	}
	if len(in.Verbs) == 0 {
		p.errorf(at.member("verbs"), "the rule has no verbs; use read, acquire or admin")
	}
	for i, text := range in.Verbs {
		v, ok := parseVerb(text)
		switch {
		case !ok:
			p.errorf(at.item("verbs", i), "%q is not a verb; use read, acquire or admin", text)
		case out.verbs.has(v):
			p.errorf(at.item("verbs", i), "the rule lists %s twice", v)
		default:
			out.verbs.add(v)
		}
	}
	return out, len(p.errs)+p.unreported == before
}

// nameFault returns what is wrong with a name, or "" if it is valid.
func nameFault(name string) string {
	switch {
	case name == "":
		return "the name is empty"
	case len(name) > maxNameLength:
		return fmt.Sprintf("the name has %d bytes, more than the allowed %d", len(name), maxNameLength)
	case !utf8.ValidString(name), strings.ContainsFunc(name, unicode.IsControl):
		return "the name has control characters, or is not UTF-8"
	default:
		return ""
	}
}

// parseHash parses a SHA-256 as the usual tools print it: in lower or upper case, with colons, or
// with the prefix "sha256:".
func parseHash(text string) (h hash, ok bool) {
	text = strings.TrimPrefix(strings.ToLower(strings.TrimSpace(text)), "sha256:")
	sum, err := hex.DecodeString(strings.ReplaceAll(text, ":", ""))
	if err != nil || len(sum) != len(h) {
		return h, false
	}
	return hash(sum), true
}

// parseTime parses a time in one of several common formats. To avoid ambiguity, the date must start with the year or
// spell out the month, and the time zone must be UTC, GMT, Z or an offset.
func parseTime(text string) (t time.Time, ok bool) {
	text = strings.Join(strings.Fields(strings.ToUpper(text)), " ")
	for _, zone := range []string{"UTC", "GMT"} {
		if before, found := strings.CutSuffix(text, zone); found {
			text = strings.TrimSpace(before) + "Z"
		}
	}
	for _, date := range []string{"2006-1-2T", "2006-1-2 ", "2 Jan 2006 ", "Mon, 2 Jan 2006 "} {
		for _, clock := range []string{"15:04:05", "15:04"} {
			for _, zone := range []string{"Z07:00", "Z0700", " Z07:00", " Z0700"} {
				if t, err := time.Parse(date+clock+zone, text); err == nil {
					return t, true
				}
			}
		}
	}
	return time.Time{}, false
}
