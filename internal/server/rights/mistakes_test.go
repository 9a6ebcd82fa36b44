package rights

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func withRules(rules ...string) string {
	return `{"principals":[{"name":"p","certificates":["p"],"rules":[` + strings.Join(rules, ",\n") + `]}]}`
}

func allowRule(kind, name, verbs string) string {
	return fmt.Sprintf(`{"kind":%q,"name":%q,"verbs":["%s"]}`, kind, name, strings.ReplaceAll(verbs, " ", `","`))
}

func TestMisreadRulesAreErrors(t *testing.T) {
	apps := allowRule("*", "apps/*", "read acquire")
	for _, c := range []struct{ broad, rule, want string }{
		{allowAll, denyRule("lock", "^prod/.*"), "regular expression"},
		{allowAll, denyRule("lock", "apps/.*/prod"), "regular expression"},
		{allowAll, denyRule("lock", "prod/db,prod/web"), "a list"},
		{allowAll, denyRule("lock", "${TEAM}/*"), "a variable"},
		{allowAll, denyRule("lock", "{{ .Team }}/*"), "a variable"},
		{allowAll, denyRule("lock", "lock/prod/*"), `write "kind": "lock", "name": "prod/*", or write "lock[/]prod/*"`},
		{apps, denyRule("*", "map/apps/prod"), `write "kind": "map", "name": "apps/prod"`},
		{allowAll, denyRule("session", "42"), "matches no session"},
		{allowAll, `{"kind":"session","name":"*","verbs":["acquire"],"deny":true}`, "replace the verb acquire with admin"},
		{allowAll, `{"kind":"cluster","name":"*","verbs":["read","acquire"],"deny":true}`, "replace the verb acquire with admin"},
		{apps, denyRule("lock", "Apps/prod"), "differs from the allow rule for */apps/*"},
		{apps, denyRule("lock", "/apps/*/prod"), "leading slash"},
		{apps, allowRule("lock", "apps/*/prod", "read"), "replace it with a deny rule"},
		{apps, allowRule("lock", "apps/prod/", "read"), `write "apps/prod/*" instead`},
		{allowAll, allowRule("lock", "prod ", "read acquire"), `write "prod" instead`},

		// These rules mean what they say, or cannot grant more than was meant.
		{allowRule("lock", "lock/*", "read"), denyRule("lock", "lock/prod/*"), ""},
		{allowAll, denyRule("lock", "map/tiles"), ""},
		{allowAll, denyRule("lock", "lock:prod:*"), ""},
		{allowAll, denyRule("*", "cluster/*"), ""},
		{allowAll, denyRule("lock", "{user}.*"), ""},
		{allowAll, denyRule("lock", "Prod/*"), ""},
		{allowAll, `{"kind":"cluster","name":"*","verbs":["read"],"deny":true}`, ""},
		{apps, denyRule("lock", "secrets/*"), ""},
		{apps, allowRule("lock", "apps/prod", "read"), ""},
		{apps, allowRule("lock", "db/*/prod", "read"), ""},
		{apps, allowRule("lock", "apps/*/prod", "admin"), ""},
		{allowRule("*", "*", "read"), allowRule("lock", "apps/*/test", "acquire"), ""},
	} {
		_, err := parse([]byte(withRules(c.broad, c.rule)), "")
		if got := fmt.Sprint(err); (err != nil) != (c.want != "") || !strings.Contains(got, c.want) || err != nil && !strings.HasPrefix(got, "line 2: ") {
			t.Errorf("%s after %s: got %v, want %q", c.rule, c.broad, err, c.want)
		}
	}
}

func TestReloadKeepsTheRulesIfOneIsMisread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "credentials.json")
		write(t, path, withRules(allowAll, denyRule("lock", "prod/*")))
		r, err := Open(path, nil, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			denied  string
			allowed bool
		}{{"prod/*,live/*", false}, {"live/*", true}} {
			write(t, path, withRules(allowAll, denyRule("lock", step.denied)))
			time.Sleep(checkInterval)
			if d := explain(t, r, "p", "read lock/prod/db"); d.Allowed != step.allowed {
				t.Errorf("with a deny rule for %s: %+v", step.denied, d)
			}
		}
	})
}
