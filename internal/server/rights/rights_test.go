package rights

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/core"
)

// The kinds of objects that these tests use.
const (
	Lock    = Kind(core.Lock)
	Map     = Kind(core.Map)
	Channel = Kind(core.Channel)
)

func hashOf(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}

// newRights returns the rights of a file with one principal, p, who has the given rules.
func newRights(t testing.TB, rules string) *Rights {
	t.Helper()
	policy, err := parse([]byte(`{"principals":[{"name":"p","certificates":["p"],"rules":[`+rules+`]}]}`), "")
	if err != nil {
		t.Fatal(err)
	}
	r := &Rights{path: filepath.Join(t.TempDir(), "missing"), logger: slog.New(slog.DiscardHandler), opened: time.Now()}
	r.current.Store(policy)
	return r
}

func TestAuthorize(t *testing.T) {
	const (
		wide   = `{"kind":"lock","name":"team/*","verbs":["read","acquire"]}`
		narrow = `{"kind":"lock","name":"team/prod","verbs":["read"]}`
		deny   = `{"kind":"*","name":"team/*","verbs":["acquire"],"deny":true}`
		root   = `{"kind":"*","name":"*","verbs":["admin"]}`
	)
	one := func(k Kind, name string) Resource { return Resource{Kind: k, Name: name} }
	prefix := func(k Kind, name string) Resource { return Resource{Kind: k, Name: name, Prefix: true} }
	for _, c := range []struct {
		name, rules string
		verb        Verb
		on          Resource
		want        bool
	}{
		{"no rules", "", Read, one(Lock, "a"), false},
		{"name with the prefix", wide, Acquire, one(Lock, "team/a"), true},
		{"name equal to the prefix", wide, Acquire, one(Lock, "team/"), true},
		{"name shorter than the prefix", wide, Read, one(Lock, "team"), false},
		{"rule for another kind", wide, Read, one(Map, "team/a"), false},
		{"acquire does not include read", `{"kind":"lock","name":"a","verbs":["acquire"]}`, Read, one(Lock, "a"), false},
		{"acquire does not include admin", wide, Admin, one(Lock, "team/a"), false},
		{"admin includes acquire", root, Acquire, one(Channel, "x"), true},
		{"admin of all kinds includes the cluster", root, Admin, one(Cluster, ""), true},
		{"full name is not a prefix", `{"kind":"lock","name":"a","verbs":["read"]}`, Read, one(Lock, "ab"), false},
		{"full name before prefix: acquire is taken away", wide + "," + narrow, Acquire, one(Lock, "team/prod"), false},
		{"full name before prefix: read stays", wide + "," + narrow, Read, one(Lock, "team/prod"), true},
		{"prefix applies to other names", wide + "," + narrow, Acquire, one(Lock, "team/prod2"), true},
		{"longer prefix before shorter", wide + `,{"kind":"lock","name":"team/x/*","verbs":["read"]}`, Acquire, one(Lock, "team/x/1"), false},
		{"one kind before all kinds", root + `,{"kind":"lock","name":"*","verbs":["read"]}`, Acquire, one(Lock, "a"), false},
		{"longer name for all kinds before shorter for one kind", `{"kind":"lock","name":"*","verbs":["read"]},{"kind":"*","name":"a","verbs":["acquire"]}`, Acquire, one(Lock, "a"), true},
		{"prefix denies, full name allows", `{"kind":"lock","name":"team/a","verbs":["acquire"]},` + deny, Acquire, one(Lock, "team/a"), false},
		{"deny applies to its verbs only", wide + "," + deny, Read, one(Lock, "team/a"), true},
		{"deny acquire, ask for admin", root + "," + deny, Admin, one(Lock, "team/a"), true},
		{"deny acquire, allow admin", root + "," + deny, Acquire, one(Lock, "team/a"), false},

		{"list the prefix of the rule", wide, Read, prefix(Lock, "team/"), true},
		{"list a longer prefix", wide, Read, prefix(Lock, "team/x"), true},
		{"list a shorter prefix", wide, Read, prefix(Lock, "tea"), false},
		{"narrower rule takes acquire away", wide + "," + narrow, Acquire, prefix(Lock, "team/"), false},
		{"narrower rule leaves read", wide + "," + narrow, Read, prefix(Lock, "team/"), true},
		{"one name is denied", wide + `,{"kind":"lock","name":"team/s","verbs":["read"],"deny":true}`, Read, prefix(Lock, "team/"), false},
		{"name outside the listed prefix is denied", wide + `,{"kind":"lock","name":"team/s","verbs":["read"],"deny":true}`, Read, prefix(Lock, "team/t"), true},
		{"list all kinds", root, Read, All(AnyKind), true},
		{"one kind is denied", root + `,{"kind":"map","name":"*","verbs":["read"],"deny":true}`, Read, All(AnyKind), false},
		{"list all kinds, one is allowed", `{"kind":"lock","name":"*","verbs":["read"]}`, Read, All(AnyKind), false},
		{"unknown kind", root, Read, one(200, "a"), false},
	} {
		r := newRights(t, c.rules)
		if got, reason := r.Authorize("p", c.verb, c.on); got != c.want || got == (reason != "") {
			t.Errorf("%s: %s of %s: allowed is %t (%s), want %t", c.name, c.verb, c.on, got, reason, c.want)
		}
	}
	if ok, reason := newRights(t, root).Authorize("q", Read, one(Lock, "a")); ok || reason != "q is not a known principal" {
		t.Errorf("unknown principal: allowed is %t (%s)", ok, reason)
	}
}

// For random rules, decideName gives the same answers as a model that follows the package
// documentation line by line. decidePrefix never allows a prefix if one of its names is refused.
func TestDecisionsMatchModel(t *testing.T) {
	names := []string{"", "a", "b", "aa", "ab", "aab", "aba", "abb"}
	rng := rand.New(rand.NewPCG(1, 2))
	allowed := 0
	for range 5_000 {
		var list []rule
		for range rng.IntN(6) {
			r := rule{kind: []Kind{Lock, Map, AnyKind}[rng.IntN(3)], name: names[rng.IntN(len(names))], prefix: rng.IntN(2) == 0, deny: rng.IntN(4) == 0}
			for v := Read; v <= Admin; v++ {
				if rng.IntN(2) == 0 {
					r.verbs.add(v)
				}
			}
			list = append(list, r)
		}
		rules := newRuleSet(list)
		v := Verb(1 + rng.IntN(3))
		for _, name := range names {
			got, _ := rules.decideName(v, Lock, name)
			if want := modelAllows(list, v, Lock, name); got != want {
				t.Fatalf("rules %v: %s of %q: allowed is %t, want %t", list, v, name, got, want)
			}
		}
		for _, prefix := range names {
			if all, _ := rules.decidePrefix(v, Lock, prefix); all {
				allowed++
				for _, name := range names {
					if ok, _ := rules.decideName(v, Lock, name); strings.HasPrefix(name, prefix) && !ok {
						t.Fatalf("rules %v allow %s of all names with prefix %q, but not of %q", list, v, prefix, name)
					}
				}
			}
		}
	}
	if allowed < 1_000 {
		t.Errorf("only %d prefixes were allowed, so the test checks too little", allowed)
	}
}

// modelAllows applies invariants 1 to 3 of the package documentation to a list of rules.
func modelAllows(list []rule, v Verb, k Kind, name string) bool {
	mostSpecific, verbs := -1, map[Verb]bool{}
	for _, r := range list {
		if r.kind != k && r.kind != AnyKind || r.name != name && (!r.prefix || !strings.HasPrefix(name, r.name)) {
			continue
		}
		if r.deny {
			if r.verbs.has(v) {
				return false
			}
			continue
		}
		if r.verbs == 0 {
			continue
		}
		specificity := len(r.name) * 10
		if !r.prefix {
			specificity = 1_000
		}
		if r.kind == k {
			specificity++
		}
		if specificity > mostSpecific {
			mostSpecific, verbs = specificity, map[Verb]bool{}
		}
		if specificity == mostSpecific {
			for _, w := range []Verb{Read, Acquire, Admin} {
				if r.verbs.has(w) || r.verbs.has(Admin) {
					verbs[w] = true
				}
			}
		}
	}
	return verbs[v]
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func principalWithToken(name, token, expires string) string {
	return fmt.Sprintf(`{"name":%q,"tokens":[{"sha256":%q,"expires":%q}],"rules":[{"kind":"lock","name":"*","verbs":["read"]}]}`,
		name, hashOf(token), expires)
}

func TestReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "credentials.json")
		var log bytes.Buffer
		write(t, path, `{"principals":[`+principalWithToken("p", "one", "")+`]}`)
		r, err := Open(path, nil, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		id, err := r.AuthenticateToken("one")
		if err != nil || id.Principal != "p" {
			t.Fatalf("first token: %+v, %v", id, err)
		}
		write(t, path, `{"principals":[`+principalWithToken("p", "two", "")+`]}`)
		if _, err := r.AuthenticateToken("two"); !errors.Is(err, ErrUnknown) {
			t.Errorf("new token, less than checkInterval after the last check: %v, want ErrUnknown", err)
		}
		time.Sleep(checkInterval)
		if id, err := r.AuthenticateToken("two"); err != nil || id.Principal != "p" {
			t.Errorf("new token: %+v, %v", id, err)
		}
		if _, err := r.AuthenticateToken("one"); !errors.Is(err, ErrUnknown) {
			t.Errorf("removed token: %v, want ErrUnknown", err)
		}
		if err := r.Revalidate(id); !errors.Is(err, ErrUnknown) {
			t.Errorf("identity of the removed token: %v, want ErrUnknown", err)
		}

		write(t, path, `{"principals":[{"name":"p"}]}`)
		for range 3 {
			time.Sleep(checkInterval)
			if _, err := r.AuthenticateToken("two"); err != nil {
				t.Errorf("after the file became faulty: %v", err)
			}
		}
		if n := strings.Count(log.String(), "level=ERROR"); n != 1 {
			t.Errorf("the faulty file was logged %d times, want once:\n%s", n, log.String())
		}
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			time.Sleep(checkInterval)
			if ok, reason := r.Authorize("p", Read, Resource{Kind: Lock, Name: "a"}); !ok {
				t.Errorf("after the file was removed: %s", reason)
			}
		}
		if n := strings.Count(log.String(), "level=ERROR"); n != 2 {
			t.Errorf("%d errors were logged, want one for the faulty file and one for the missing one:\n%s", n, log.String())
		}
		write(t, path, `{"principals":[]}`)
		time.Sleep(checkInterval)
		if ok, _ := r.Authorize("p", Read, Resource{Kind: Lock, Name: "a"}); ok {
			t.Error("the rules of the restored file are not in force")
		}
	})
}

func TestOpenRefusesFaultyFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "credentials.json")
	if _, err := Open(path, nil, slog.Default()); err == nil {
		t.Error("Open accepted a missing file")
	}
	write(t, path, `{"principals":[{"name":"p"}]}`)
	if _, err := Open(path, nil, slog.Default()); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("Open of a faulty file returned %v, want an error with its path", err)
	}
}

func TestFileModeIsChecked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "credentials.json")
	var log bytes.Buffer
	write(t, path, `{"principals":[]}`)
	if _, err := Open(path, nil, slog.New(slog.NewTextHandler(&log, nil))); err != nil || log.Len() > 0 {
		t.Errorf("mode 0600: error %v, log %q, want neither", err, log.String())
	}
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path, nil, slog.New(slog.NewTextHandler(&log, nil))); err != nil || !strings.Contains(log.String(), "chmod 600") {
		t.Errorf("mode 0644: error %v, log %q, want a warning", err, log.String())
	}
}

func TestExpiredToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "credentials.json")
		write(t, path, `{"principals":[`+principalWithToken("p", "one", time.Now().Add(time.Hour).Format(time.RFC3339))+`]}`)
		r, err := Open(path, nil, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		id, err := r.AuthenticateToken("one")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		if _, err := r.AuthenticateToken("one"); !errors.Is(err, ErrExpired) {
			t.Errorf("AuthenticateToken returned %v, want ErrExpired", err)
		}
		if err := r.Revalidate(id); !errors.Is(err, ErrExpired) {
			t.Errorf("Revalidate returned %v, want ErrExpired", err)
		}
		if err := r.Revalidate(Identity{Principal: "renamed"}); !errors.Is(err, ErrUnknown) {
			t.Errorf("Revalidate of a forwarded principal that no longer exists returned %v", err)
		}
		if err := r.Revalidate(Identity{Principal: "p"}); err != nil {
			t.Errorf("Revalidate of a caller that another node authenticated returned %v", err)
		}
	})
}

func BenchmarkAuthorize(b *testing.B) {
	for _, n := range []int{1, 10_000} {
		b.Run(fmt.Sprintf("rules=%d", n), func(b *testing.B) {
			file := fileJSON{Principals: []principalJSON{{Name: "p", Certificates: []string{"p"}}}}
			for i := range n {
				file.Principals[0].Rules = append(file.Principals[0].Rules, ruleJSON{
					Kind: "lock", Name: fmt.Sprintf("team-%05d/%s*", i, strings.Repeat("x", i%8)), Verbs: []string{"read", "acquire"},
				})
			}
			policy, err := parse(encode(b, file), "")
			if err != nil {
				b.Fatal(err)
			}
			r := newRights(b, "")
			r.current.Store(policy)
			on := Resource{Kind: Lock, Name: "team-00000/deploy"}
			for b.Loop() {
				if ok, reason := r.Authorize("p", Acquire, on); !ok {
					b.Fatal(reason)
				}
			}
		})
	}
}

func TestReadable(t *testing.T) {
	r := newRights(t, `{"kind":"lock","name":"team/a/*","verbs":["read"]}, {"kind":"*","name":"team/*","verbs":["admin"]},
		{"kind":"map","name":"team/","verbs":["admin"]}, {"kind":"lock","name":"db","verbs":["read"]}, {"kind":"lock","name":"blind/*","verbs":["acquire"]},
		{"kind":"map","name":"keys/*","verbs":["read"]}, {"kind":"map","name":"keys/root","verbs":["read"],"deny":true},
		{"kind":"map","name":"keys/public/*","verbs":["read"]}, {"kind":"session","name":"*","verbs":["read"]}`)
	for most, want := range map[int]string{10: "[lock/db map/keys/public/* */team/*]", 1: "[lock/db]"} {
		if got := fmt.Sprint(r.Readable("p", most)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got := r.Readable("stranger", 10); got != nil {
		t.Errorf("a stranger may read %v", got)
	}
}
