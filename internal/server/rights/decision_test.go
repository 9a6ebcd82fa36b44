package rights

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
)

const allowAll = `{"kind":"*","name":"*","verbs":["admin"]}`

func denyRule(kind, name string) string {
	return fmt.Sprintf(`{"kind":%q,"name":%q,"verbs":["read","admin"],"deny":true}`, kind, name)
}

func explain(t *testing.T, r *Rights, principal, right string) Decision {
	t.Helper()
	verb, resource, _ := strings.Cut(right, " ")
	v, on, err := ParseRight(verb, resource)
	if err != nil {
		t.Fatal(err)
	}
	return r.Explain(principal, v, on)
}

func TestDenyRulesDenyWhatWasMeant(t *testing.T) {
	for _, c := range []struct{ name, denied, allowed string }{
		{"apps/*/prod", "apps/web/prod|apps/a/b/prod|apps/*/prod|apps/*|apps/web/*|*", "apps/web/test|apps/web/prod2|db/*"},
		{"apps/*/prod*", "apps/web/prod2", "apps/web/test"},
		{"apps/**/prod", "apps/prod|apps/a/b/prod", "apps/preprod"},
		{"*.key", "a.key|db/*", "a-key"},
		{"db-?", "db-1|db-é", "db-12"},
		{"db[0-3]/[!a]", "db2/b|db[0-3]/[!a]", "db4/b|db2/a"},
		{"db[9-0]/*/x", "db[9-0]/a/x", "db9/a/x"},
		{"{prod, live*}/db", "prod/db|live2/db", "test/db"},
		{"{user}:lock", "{user}:lock", "user:lock"},
		{"prod ", "prod|prod |pro*", "prod2|prod/*"},
		{" prod/* ", "prod/db|prod/db/*", "prod"},
		{"apps / prod/ *", "apps/prod/db", "apps/test"},
		{"\ufeffmy\u00a0pr\u200bod\u00a0", "my prod", "myprod"},
		{"prod/", "prod/|prod/db", "prod2"},
		{"a[,]b[$]", "a,b$", "a|b"},
		{"lock[/]prod/*", "lock/prod/db", "prod/db"},
	} {
		for _, kind := range []string{"lock", "*"} {
			r := newRights(t, allowAll+","+denyRule(kind, c.name))
			for names, want := range map[string]bool{c.denied: false, c.allowed: true} {
				for name := range strings.SplitSeq(names, "|") {
					if d := explain(t, r, "p", "read lock/"+name); d.Allowed != want || !explain(t, r, "p", "acquire lock/"+name).Allowed {
						t.Errorf("deny %s %q: %+v", kind, c.name, d)
					}
				}
			}
		}
	}
	if d := explain(t, newRights(t, allowAll+","+denyRule("cluster", "prod")), "p", "admin cluster"); d.Allowed {
		t.Errorf("a cluster with a name: %+v", d)
	}
}

func TestCompanionHasThePermissionsOfItsOriginal(t *testing.T) {
	rule := func(name, verb string) string { return fmt.Sprintf(`{"kind":"*","name":%q,"verbs":[%q]}`, name, verb) }
	long := strings.Repeat("n", core.MaxName-1)
	semaphore := func(name string) string { return "semaphore/" + core.SemaphoreCompanion(name, 2) }
	limiter := func(rate float64) string { return "limiter/" + core.LimiterCompanion("a@b", rate, math.MaxInt64) }
	for _, c := range []struct {
		rules           string
		allowed, denied []string
	}{
		{
			rule("a@b", "read"),
			[]string{"semaphore/a@b@limit=2", "limiter/a@b@rate=0.5,burst=3", limiter(1.0 / 3e9), limiter(math.MaxFloat64), limiter(math.Inf(1))},
			[]string{
				"lock/a@b@limit=2", "limiter/a@b@limit=2", "semaphore/a@limit=2", "semaphore/a@b@limit=", "semaphore/a@b@limit=2/x",
				"semaphore/a@b@limit=2@limit=2", "limiter/a@b@rate=1", "semaphore/a@b@*",
			},
		},
		{rule("gpus", "acquire"), nil, []string{semaphore("gpus")}},
		{rule(long+"a", "read"), []string{semaphore(long + "a")}, []string{semaphore(long + "b")}},
		{allowAll + "," + rule("gpus", "acquire"), []string{semaphore("cpus")}, []string{semaphore("gpus")}},
		{allowAll + "," + denyRule("*", long+"a"), []string{semaphore(long + "b")}, []string{semaphore(long + "a")}},
		{rule("gpus", "read") + "," + denyRule("*", "*=2"), []string{"semaphore/gpus@limit=3"}, []string{semaphore("gpus")}},
		{rule("gpus@*", "read") + "," + rule("cpus@limit=2", "read"), []string{semaphore("gpus"), semaphore("cpus")}, nil},
	} {
		r := newRights(t, c.rules)
		for _, resource := range slices.Concat(c.allowed, c.denied) {
			if d := explain(t, r, "p", "read "+resource); d.Allowed != slices.Contains(c.allowed, resource) {
				t.Errorf("rules %s, resource %s: %+v", c.rules, resource, d)
			}
		}
	}
}

func FuzzPattern(f *testing.F) {
	f.Add(`a/**/{b,[!c]?}[\]*[^][:x:]`, "a/b")
	f.Fuzz(func(t *testing.T, text, name string) {
		if nameFault(text) != "" {
			return
		}
		if p := newPattern(text); !p.matches(text) || p.matches(name) && !p.mayBeginWith(name[:len(name)/2]) {
			t.Errorf("%q misses itself, or a prefix of %q", text, name)
		}
	})
}

func TestDoubtfulRulesAreReported(t *testing.T) {
	path := filepath.Join(t.TempDir(), "credentials.json")
	for rule, want := range map[string]string{
		`{"kind":"lock","name":"db/*/prod","verbs":["read"]}`:        "taken literally",
		`{"kind":"lock","name":"db/* ","verbs":["read"]}`:            `if you mean "db/*"`,
		`{"kind":"cluster","name":"*","verbs":["read"],"deny":true}`: "add the verb admin",

		denyRule("lock", "apps/prod "):   `also denies "apps/prod"`,
		denyRule("lock", "secrets/*"):    "denies nothing",
		denyRule("lock", "apps/*/{a,b}"): "",
		denyRule("lock", "cron/apps/x"):  "",
	} {
		var log bytes.Buffer
		write(t, path, `{"principals":[{"name":"p","certificates":["p"],"rules":[{"kind":"*","name":"apps/*","verbs":["admin"]},`+"\n"+rule+`]}]}`)
		r, err := Open(path, nil, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		got, logged := strings.Join(r.Warnings(), "\n"), strings.Contains(log.String(), "line 2: principals[0] (p).rules[1]: ")
		if !strings.Contains(got, want) || logged != (want != "") {
			t.Errorf("%s: the warning is %q and the log %q, want %q", rule, got, &log, want)
		}
		if explain(t, r, "p", "read lock/db/a/prod").Allowed {
			t.Errorf("%s allows more than it says", rule)
		}
	}
}

func TestExplainNamesTheDecidingRule(t *testing.T) {
	lines := []string{
		"",
		`{"kind": "*", "name": "a/*", "verbs": ["admin"]}`,
		`{"kind": "lock", "name": "a/prod", "verbs": ["read"]}`,
		`{"kind": "map", "name": "a/*/key", "verbs": ["read", "acquire"], "deny": true}`,
	}
	r := newRights(t, strings.Join(lines[1:], ",\n"))
	for right, line := range map[string]int{
		"read lock/b": 0, "admin cluster": 0, "acquire lock/a/x": 1, "acquire lock/a/prod": 2, "acquire lock/a/*": 2, "read map/a/b/key": 3, "read */a/*": 3,
	} {
		if d := explain(t, r, "p", right); d.Line != line || d.Rule != lines[line] || d.Allowed != (line == 1) {
			t.Errorf("%s: %+v, want line %d", right, d, line)
		}
	}
}

func TestRightsOfAPrefixCoverItsCronJobs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "credentials.json")
	write(t, path, `{"principals":[
		{"name":"a","certificates":["a"],"rules":[
			{"kind":"*","name":"*","verbs":["read"]}, {"kind":"*","name":"a/*","verbs":["read","acquire"]},
			{"kind":"lock","name":"locks/*","verbs":["acquire"]}, {"kind":"*","name":"backup","verbs":["acquire"]},
			{"kind":"*","name":"cron/a/watched","verbs":["read"]},
			{"kind":"map","name":"a/secret","verbs":["acquire"],"deny":true}, {"kind":"*","name":"cron/a/denied","verbs":["acquire"],"deny":true}]},
		{"name":"a2","certificates":["a2"],"rules":[{"kind":"*","name":"a/*","verbs":["admin"]}, {"kind":"*","name":"cron/a/*","verbs":["admin"]}]},
		{"name":"b","certificates":["b"],"rules":[{"kind":"*","name":"cron/a/of-b","verbs":["acquire"]}]}]}`)
	r, err := Open(path, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for right, want := range map[string]bool{
		"acquire lock/cron/a/job": true, "acquire map/cron/a/job": true, "admin map/cron/a/job": false, "acquire channel/cron/a/job": false,
		"acquire lock/cron/b/job": false, "acquire lock/cron/locks/x": false, "acquire lock/cron/backup": false, "acquire lock/cron/a/watched": false,
		"acquire lock/cron/a/secret": false, "acquire lock/cron/a/denied": false, "acquire lock/cron/a/of-b": false,
	} {
		if d := explain(t, r, "a", right); d.Allowed != want {
			t.Errorf("%s: %+v", right, d)
		}
	}
}
