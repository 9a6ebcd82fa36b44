package rights

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// People write hashes, times, kinds and verbs in several ways.
func TestUnambiguousSpellingsAreAccepted(t *testing.T) {
	sum := strings.Repeat("ab", 32)
	for _, hash := range []string{sum, strings.ToUpper(sum), " sha256:" + sum, strings.TrimSuffix(strings.Repeat("AB:", 32), ":")} {
		for _, expires := range []string{
			"2027-01-31T12:00:00Z", "2027-01-31 12:00:00Z", "2027-01-31t12:00z", "2027-01-31 12:00:00 UTC",
			"2027-1-31 13:00 +01:00", "2027-01-31 13:00:00.0+0100", "31 Jan 2027 12:00:00 GMT", "Sun, 31 Jan 2027 12:00:00 +0000",
		} {
			policy, err := parse([]byte(`{"Principals": [{"name": "a", "Tokens": [{"sha256": "`+hash+`", "expires": "`+expires+`"}],
				"rules": [{"kind": "Wait Group", "name": "x", "verbs": ["Read ", "ADMIN"]}, {"kind": "Lock", "name": "x", "verbs": ["acquire"]}]}]}`), "")

			if err != nil {
				t.Errorf("hash %s, expires %s: %v", hash, expires, err)
				continue
			}
			for _, token := range policy.tokens {
				if want := time.Date(2027, 1, 31, 12, 0, 0, 0, time.UTC); !token.expires.Equal(want) {
					t.Errorf("%q was parsed as %v, want %v", expires, token.expires, want)
				}
			}
		}
	}
}

func TestAmbiguousSpellingsAreRefused(t *testing.T) {
	for _, expires := range []string{"01/02/2027 12:00Z", "2027-01-31", "2027-01-31 12:00:00", "2027-01-31 12:00 CET", "2027-13-01 12:00Z", "never"} {
		if got, ok := parseTime(expires); ok {
			t.Errorf("%q was parsed as the time %v, want an error", expires, got)
		}
	}
	if _, err := parse([]byte(`{"principals": [], "Principals": []}`), ""); err == nil || !strings.Contains(err.Error(), "duplicate key") {
		t.Errorf("one key in two spellings: parse returned %v", err)
	}
	for _, word := range []string{"locks", "", "lock*"} {
		if kind, ok := parseKind(word); ok {
			t.Errorf("%q was parsed as the kind %v, want an error", word, kind)
		}
	}
}

func TestByteOrderMarkAndComments(t *testing.T) {
	if _, err := parse([]byte("\ufeff{\"principals\": [], // none yet\r\n}\r\n"), ""); err != nil {
		t.Error(err)
	}
}

func TestFaultsAreReported(t *testing.T) {
	good := hashOf("x")
	for _, c := range []struct{ file, want string }{
		{`{`, "line 1: unexpected end of file"},
		{``, "line 1: the file is empty"},
		{`[]`, "line 1: the file must contain an object, not a JSON array"},
		{`{"principals": [{"name": "a", "tokens": ["x"]}]}`, "line 1: principals.0.tokens.0 cannot be a JSON string"},
		{"{\n\"principals\": 5}", "line 2: "},
		{"{\n\n\"principal\": []}", `line 3: the file: unknown field "principal"; use principals`},
		{"{\"principals\": [{\"name\": \"a\", \"tokens\": [{\n\"name\": \"x\"}]}\n]}", `line 2: principals[0] (a).tokens[0]: unknown field "name"`},
		{"{\"principals\": [{\"name\": \"a\", \"rules\": [{\"verbs\": [\n\"read\",\n\"write\"]}]}\n]}", `line 3: principals[0] (a).rules[0].verbs[1]`},
		{`{"principals":[]} {}`, "unexpected data after the end of the object"},
		{`{"principals":[],"principals":[]}`, `duplicate key "principals"`},
		{`{"principals":[],"Principals":[]}`, `duplicate key "Principals"`},
		{"{\"principals\":[{\"name\":\"\xff\"}]}", "not UTF-8"},
		{`{"principals":[{"name":""}]}`, "principals[0].name: the name is empty"},
		{`{"principals":[{"name":"a\u0007"}]}`, "control characters"},
		{`{"principals":[{"name":"a"}]}`, "no tokens, certificates or workloads"},
		{`{"principals":[{"name":"a","certificates":["c"]},{"name":"a","certificates":["d"]}]}`, "principals[1] (a): another principal has the same name"},
		{`{"principals":[{"name":"a","certificates":["c"]},{"name":"b","certificates":["c"]}]}`, `principals[1] (b).certificates[0]: "c" already belongs to a`},
		{`{"principals":[{"name":"a","tokens":[{"sha256":"` + good + `"},{"sha256":"` + good + `"}]}]}`, "principals[0] (a).tokens[1].sha256: a already has the same token"},
		{`{"principals":[{"name":"a","tokens":[{"sha256":"abc"}]}]}`, "must be 64 hexadecimal digits"},
		{`{"principals":[{"name":"a","tokens":[{"sha256":"` + hashOf("") + `"}]}]}`, "empty token"},
		{`{"principals":[{"name":"a","tokens":[{"sha256":"` + good + `","expires":"tomorrow"}]}]}`, "not a time with a time zone"},
		{`{"principals":[{"name":"a","certificates":["c"],"rules":[{"kind":"lokc","name":"x","verbs":["read"]}]}]}`, `rules[0].kind: "lokc" is not a kind`},
		{`{"principals":[{"name":"a","certificates":["c"],"rules":[{"kind":"lock","name":"","verbs":["read"]}]}]}`, "rules[0].name: the name is empty"},
		{`{"principals":[{"name":"a","certificates":["c"],"rules":[{"kind":"lock","name":"x**","verbs":["read"]}]}]}`, "more than one star"},
		{`{"principals":[{"name":"a","certificates":["c"],"rules":[{"kind":"lock","name":"x","verbs":[]}]}]}`, "rules[0].verbs: the rule has no verbs"},
		{`{"principals":[{"name":"a","certificates":["c"],"rules":[{"kind":"lock","name":"x","verbs":["write"]}]}]}`, `verbs[0]: "write" is not a verb`},
		{`{"principals":[{"name":"a","certificates":["c"],"rules":[{"kind":"lock","name":"x","verbs":["read","read"]}]}]}`, "the rule lists read twice"},
		{`{"principals":[{"name":"a","certificates":["c"],"rules":[{"kind":"lock","name":"x","verbs":["read"]},{"kind":"lock","name":"x","verbs":["acquire"]}]}]}`, "rules[0] has the same kind and name"},
	} {
		if _, err := parse([]byte(c.file), ""); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("parse(%s) returned %v, want %s", c.file, err, c.want)
		}
	}
	_, err := parse([]byte(`{"principals":[{"name":""},{"name":"a"},{"name":"b","tokens":[{"sha256":"q"}]}]}`), "")
	if err == nil || strings.Count(err.Error(), "\n") != 2 {
		t.Errorf("parse returned %v, want three faults", err)
	}
}

func TestTooManyRules(t *testing.T) {
	file := fileJSON{Principals: []principalJSON{{Name: "a", Certificates: []string{"c"}}}}
	for i := range maxRules {
		file.Principals[0].Rules = append(file.Principals[0].Rules, ruleJSON{Kind: "lock", Name: fmt.Sprint(i), Verbs: []string{"read"}})
	}
	if _, err := parse(encode(t, file), ""); err != nil {
		t.Errorf("%d rules: %v", maxRules, err)
	}
	file.Principals[0].Rules = append(file.Principals[0].Rules, ruleJSON{Kind: "lock", Name: "x", Verbs: []string{"read"}})
	if _, err := parse(encode(t, file), ""); err == nil {
		t.Errorf("%d rules were accepted", maxRules+1)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"principals":[` + principalWithToken("p", "one", "2027-01-31T12:00:00Z") + `]}`))
	f.Add([]byte(`{"principals":[{"name":"a","certificates":["c"],"rules":[{"kind":"*","name":"*","verbs":["admin"],"deny":true}]}]}`))
	f.Add([]byte(`{"a":[{"b":null},[]],"a":1}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		policy, err := parse(data, "")
		if err != nil {
			return
		}
		for name, rules := range policy.principals {
			if nameFault(name) != "" {
				t.Errorf("parse accepted a principal named %q", name)
			}
			for _, v := range []Verb{Read, Acquire, Admin} {
				if all, _ := rules.decidePrefix(v, Lock, ""); all {
					if ok, _ := rules.decideName(v, Lock, "any"); !ok {
						t.Errorf("%q may %s all locks together, but not the lock \"any\"", name, v)
					}
				}
			}
		}
		for _, owner := range policy.tokens {
			if policy.principals[owner.principal] == nil {
				t.Errorf("a token belongs to %q, who is not a principal", owner.principal)
			}
		}
	})
}

func encode(t testing.TB, file fileJSON) []byte {
	t.Helper()
	data, err := json.Marshal(file)
	if err != nil {
		t.Fatal(err)
	}
	return data
}
