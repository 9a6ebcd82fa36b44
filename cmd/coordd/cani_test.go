package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/server/oidc/oidctest"
	"coordd.dev/internal/testenv"
)

func TestCanI(t *testing.T) {
	const deny = `{"kind": "lock", "name": "apps/prod ", "verbs": ["acquire"], "deny": true}`
	file := filepath.Join(t.TempDir(), "next.json")
	text := `{"principals": [{"name": "ci", "certificates": ["ci"], "rules": [{"kind": "*", "name": "apps/*", "verbs": ["admin"]},` + "\n" + deny + "]}]}"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"--as ci acquire lock apps/test", 0, "yes\na rule for ci allows acquire on lock/apps/test\nline 1: "},
		{"--as ci acquire lock/apps/prod", exitFailed, "no\na rule for ci denies acquire on lock/apps/prod\nline 2: " + deny},
		{"--as ci admin cluster", exitFailed, `also denies "apps/prod"`},
		{"--as cl admin cluster", exitUsage, `no principal "cl"`},
		{"--as ci write map", exitUsage, `"write" is not a verb`},
		{"read map", exitUsage, "needs --credentials-file, either --as"},
	} {
		var out testenv.Log
		code := execute(nil, append([]string{"coordd", "can-i", "--credentials-file", file}, strings.Fields(c.args)...), nil, &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit %d: %s", c.args, code, &out)
		}
	}
}

func TestCanIAndCheckWithWorkloads(t *testing.T) {
	t.Chdir(t.TempDir())
	issuer := oidctest.New("https://gitlab.example.com")
	const file = `{"issuers": [{"name": "gitlab", "url": "https://gitlab.example.com", "jwks_file": "keys", "audience": "coordd"}], "principals": [
		{"name": "ci", "workloads": [{"issuer": "gitlab", "claims": {"project_id": "7"}}], "rules": [{"kind": "*", "name": "*", "verbs": ["read"]}]}]}`
	own := issuer.Token("job", time.Hour, oidctest.Claims{"project_id": "7"})
	for name, content := range map[string]string{
		"keys": string(issuer.JWKS()), "own": own + "\r\n", "other": issuer.Token("job", time.Hour, oidctest.Claims{"project_id": "8"}),
		"some-keys": strings.Replace(string(issuer.JWKS()), "[", `[{"kty": "OKP", "kid": "new"},`, 1), "partial": strings.Replace(file, "keys", "some-keys", 1),
		"no-keys": strings.Replace(string(issuer.JWKS()), "ES256", "ES384", 1), "unusable": strings.Replace(file, "keys", "no-keys", 1),
		"valid": file, "unsafe": strings.Replace(file, "project_id", "ref", 1), "keyless": strings.Replace(file, "keys", "missing", 1),
	} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		args, file string
		code       int
		want       string
	}{
		{"can-i read map --token-file own", "valid", 0, "yes\nworkload gitlab:job matches line 2 [project_id=\"7\"]; a rule for ci allows"},
		{"can-i read map --token-file other", "valid", exitFailed, `and the claims [project_id="8"]`},
		{"can-i read map --token-file own", "keyless", exitUsage, "issuer gitlab: open missing"},
		{"can-i read map --token-file " + own, "valid", exitUsage, "read --token-file"},
		{"check --strict", "valid", 0, "no faults"},
		{"check", "partial", 0, `issuer gitlab: some-keys: skipped key "new": its type is "OKP"`},
		{"check", "unusable", exitUsage, `its algorithm is "ES384", not ES256`},
		{"can-i read map --token-file own", "unusable", exitFailed, `its algorithm is "ES384", not ES256`},
		{"check", "unsafe", exitUsage, "unsafe mapping: any GitLab user"},
		{"check", "keyless", exitUsage, "issuer gitlab: open missing"},
	} {
		var out testenv.Log
		code := execute(nil, strings.Fields("coordd "+c.args+" --credentials-file "+c.file), nil, &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.want) || strings.Contains(out.String(), own) {
			t.Errorf("%s with %s: exit %d: %s", c.args, c.file, code, &out)
		}
	}
}
