package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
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
		var out logBuffer
		code := execute(nil, append([]string{"coordd", "can-i", "--credentials-file", file}, strings.Fields(c.args)...), nil, &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit %d: %s", c.args, code, &out)
		}
	}
}
