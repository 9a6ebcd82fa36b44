package rights

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Limits of a credentials file.
const (
	maxFileSize   = 8 << 20 // bytes
	maxRules      = 10_000
	maxPrincipals = 10_000
	maxNameLength = 256 // bytes
	maxErrors     = 20  // that are reported
)

// The content of a credentials file.
type fileJSON struct {
	Principals []principalJSON `json:"principals"`
}

type principalJSON struct {
	Name         string      `json:"name"`
	Tokens       []tokenJSON `json:"tokens"`
	Certificates []string    `json:"certificates"`
	Rules        []ruleJSON  `json:"rules"`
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

// A policy is a credentials file arranged for lookups. It never changes.
type policy struct {
	principals   map[string]*ruleSet
	tokens       map[hash]tokenOwner
	certificates map[string]string // principals by the name in their certificates
	numRules     int
}

type tokenOwner struct {
	principal string
	expires   time.Time // zero if the token does not expire
}

// ownerOf returns the principal that has a token.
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

// parse reads the content of a credentials file. The error lists all faults, up to maxErrors.
func parse(data []byte) (*policy, error) {
	if len(data) > maxFileSize {
		return nil, fmt.Errorf("the file has %d bytes, more than %d", len(data), maxFileSize)
	}
	data = bytes.TrimPrefix(data, []byte("\ufeff")) // some editors write a byte order mark
	if err := checkKeys(data); err != nil {
		return nil, err
	}
	var in fileJSON
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(&in); err != nil {
		return nil, syntaxError(data, d, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("line %d: the file continues after the end of the object", lineAt(data, d.InputOffset()))
	}
	p := &parser{policy: &policy{
		principals: make(map[string]*ruleSet), tokens: make(map[hash]tokenOwner), certificates: make(map[string]string),
	}}
	p.file(&in)
	return p.policy, p.err()
}

// checkKeys refuses files that encoding/json accepts although their meaning is unclear: it takes the
// last of several equal keys, ignores case in keys, and replaces bytes that are not UTF-8.
func checkKeys(data []byte) error {
	if !utf8.Valid(data) {
		return errors.New("the file is not UTF-8")
	}
	d := json.NewDecoder(bytes.NewReader(data))
	var nesting []map[string]bool // the keys of each object around the present token; nil for an array
	isKey := false                // the next string is a key
	for {
		t, err := d.Token()
		if errors.Is(err, io.EOF) && len(nesting) == 0 {
			return nil
		}
		if err != nil {
			return syntaxError(data, d, err)
		}
		switch t := t.(type) {
		case json.Delim:
			switch t {
			case '{':
				nesting = append(nesting, make(map[string]bool))
			case '[':
				nesting = append(nesting, nil)
			default:
				nesting = nesting[:len(nesting)-1]
			}
		case string:
			if !isKey {
				break
			}
			keys, folded := nesting[len(nesting)-1], strings.ToLower(strings.ToUpper(t)) // as encoding/json compares keys
			if keys[folded] {
				return fmt.Errorf("line %d: the object has the key %q twice", lineAt(data, d.InputOffset()), t)
			}
			keys[folded], isKey = true, false
			continue
		}
		isKey = len(nesting) > 0 && nesting[len(nesting)-1] != nil
	}
}

// syntaxError adds the line to an error of encoding/json, and replaces texts that name Go types or
// EOF.
func syntaxError(data []byte, d *json.Decoder, err error) error {
	offset := d.InputOffset()
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		offset = syntax.Offset
	}
	wrongType, ok := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case ok && wrongType.Field != "":
		offset, err = wrongType.Offset, fmt.Errorf("%s cannot be a JSON %s", wrongType.Field, wrongType.Value)
	case ok:
		offset, err = wrongType.Offset, fmt.Errorf("the file has a JSON %s where an object with principals is expected", wrongType.Value)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("the file ends too early")
	}
	return fmt.Errorf("line %d: %w", lineAt(data, offset), err)
}

func lineAt(data []byte, offset int64) int {
	return 1 + bytes.Count(data[:min(max(offset, 0), int64(len(data)))], []byte("\n"))
}

// A parser turns a fileJSON into a policy and collects all faults. The parameter path of its methods
// says where in the file a fault is, for example principals[2].rules[0].
type parser struct {
	policy     *policy
	errs       []error
	unreported int // faults beyond maxErrors
}

func (p *parser) errorf(path, format string, args ...any) {
	if len(p.errs) == maxErrors {
		p.unreported++
		return
	}
	p.errs = append(p.errs, fmt.Errorf("%s: %s", path, fmt.Sprintf(format, args...)))
}

func (p *parser) err() error {
	if p.unreported > 0 {
		p.errs = append(p.errs, fmt.Errorf("and %d more", p.unreported))
	}
	return errors.Join(p.errs...)
}

func (p *parser) file(in *fileJSON) {
	if n := len(in.Principals); n > maxPrincipals {
		p.errorf("principals", "there are %d, more than %d", n, maxPrincipals)
		return
	}
	for i := range in.Principals {
		p.principal(fmt.Sprintf("principals[%d]", i), &in.Principals[i])
	}
	if p.policy.numRules > maxRules {
		p.errorf("principals", "they have %d rules, more than %d", p.policy.numRules, maxRules)
	}
}

func (p *parser) principal(path string, in *principalJSON) {
	if fault := nameFault(in.Name); fault != "" {
		p.errorf(path+".name", "%s", fault)
		return
	}
	path += " (" + in.Name + ")"
	if _, exists := p.policy.principals[in.Name]; exists {
		p.errorf(path, "another principal has the same name")
		return
	}
	if len(in.Tokens)+len(in.Certificates) == 0 {
		p.errorf(path, "the principal has neither tokens nor certificates, so nobody could authenticate as it")
	}
	for i, t := range in.Tokens {
		p.token(fmt.Sprintf("%s.tokens[%d]", path, i), in.Name, t)
	}
	for i, name := range in.Certificates {
		fault := nameFault(name)
		if owner, exists := p.policy.certificates[name]; exists {
			fault = fmt.Sprintf("%q already belongs to %s", name, owner)
		}
		if fault != "" {
			p.errorf(fmt.Sprintf("%s.certificates[%d]", path, i), "%s", fault)
			continue
		}
		p.policy.certificates[name] = in.Name
	}
	p.policy.principals[in.Name] = newRuleSet(p.rules(path, in.Rules))
}

func (p *parser) token(path, principal string, in tokenJSON) {
	h, ok := parseHash(in.SHA256)
	if !ok {
		p.errorf(path+".sha256", "it must have %d hexadecimal digits, as coordctl token new prints them", 2*len(h))
		return
	}
	if h == sha256.Sum256(nil) {
		p.errorf(path+".sha256", "it is the hash of an empty token")
		return
	}
	if owner, exists := p.policy.tokens[h]; exists {
		p.errorf(path+".sha256", "%s already has the same token", owner.principal)
		return
	}
	t := tokenOwner{principal: principal}
	if in.Expires != "" {
		if t.expires, ok = parseTime(in.Expires); !ok {
			p.errorf(path+".expires", "%q is not a time with a time zone; write it as 2027-01-31T12:00:00Z", in.Expires)
			return
		}
	}
	p.policy.tokens[h] = t
}

func (p *parser) rules(path string, in []ruleJSON) []rule {
	if p.policy.numRules += len(in); p.policy.numRules > maxRules {
		return nil // file reports this
	}
	type key struct {
		kind         Kind
		name         string
		prefix, deny bool
	}
	seen := make(map[key]int, len(in))
	out := make([]rule, 0, len(in))
	for i := range in {
		path := fmt.Sprintf("%s.rules[%d]", path, i)
		r, ok := p.rule(path, &in[i])
		if !ok {
			continue
		}
		k := key{r.kind, r.name, r.prefix, r.deny}
		if first, exists := seen[k]; exists {
			p.errorf(path, "rules[%d] has the same kind and name; put the verbs of both into one rule", first)
			continue
		}
		seen[k] = i
		out = append(out, r)
	}
	return out
}

func (p *parser) rule(path string, in *ruleJSON) (_ rule, ok bool) {
	out := rule{deny: in.Deny}
	before := len(p.errs) + p.unreported
	if out.kind, ok = parseKind(in.Kind); !ok {
		p.errorf(path+".kind", "%q is not a kind; use lock, semaphore, election, waitgroup, once, cond, map, channel, limiter, session, cluster or *", in.Kind)
	}
	if out.name, out.prefix = strings.CutSuffix(in.Name, "*"); !out.prefix || out.name != "" {
		if fault := nameFault(out.name); fault != "" {
			p.errorf(path+".name", "%s", fault)
		}
	}
	if strings.HasSuffix(out.name, "*") {
		p.errorf(path+".name", "%q has more than one star at its end", in.Name)
	}
	if len(in.Verbs) == 0 {
		p.errorf(path+".verbs", "the rule has no verbs; use read, acquire or admin")
	}
	for i, text := range in.Verbs {
		v, ok := parseVerb(text)
		switch {
		case !ok:
			p.errorf(fmt.Sprintf("%s.verbs[%d]", path, i), "%q is not a verb; use read, acquire or admin", text)
		case out.verbs.has(v):
			p.errorf(fmt.Sprintf("%s.verbs[%d]", path, i), "the rule has %s twice", v)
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
		return fmt.Sprintf("the name has %d bytes, more than %d", len(name), maxNameLength)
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

// parseTime parses a time in one of several common formats. It accepts only unambiguous ones: the
// date begins with the year or has the name of the month, and there is a time zone, namely UTC,
// GMT, Z or an offset.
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
