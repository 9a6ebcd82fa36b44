package clients_test

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/internal/certs"
	"coordd.dev/test/daemons"
)

// coordctl runs coordctl in a directory, and returns its output.
func coordctl(t *testing.T, dir string, args ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), daemons.BuildForTest(t, daemons.CoordctlPackage), args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("coordctl %v: %v", args, err)
	}
	return out
}

// The node demands a client certificate, and only the token has the right to the lock. Both come from the environment.
func TestTLS(t *testing.T) {
	needFull(t)
	t.Parallel()
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	coordctl(t, dir, "cert", "init", "--dir", "own")
	coordctl(t, dir, "cert", "client", "alice", "--dir", "own")
	coordctl(t, dir, "cert", "init", "--dir", "other")
	credentials := fmt.Appendf(nil, `{"principals": [
		{"name": "alice", "certificates": ["alice", "admin"], "rules": []},
		{"name": "deployer", "tokens": [%s], "rules": [{"kind": "lock", "name": "*", "verbs": ["acquire"]}]}]}`,
		coordctl(t, dir, "token", "new", "token"))
	check(t, os.WriteFile(file("credentials.json"), credentials, 0o600))

	ca, cert, key := file("own/ca.pem"), file("own/client-alice.pem"), file("own/client-alice-key.pem")
	cluster := daemons.NewForTest(t, daemons.BuildForTest(t, daemons.CoorddPackage), 1, "--cert-file", file("own/node.pem"), "--key-file", file("own/node-key.pem"),
		"--trusted-ca-file", ca, "--client-cert-auth", "--credentials-file", file("credentials.json"))
	source, err := certs.Open(certs.Files{Cert: cert, Key: key, CA: ca}, slog.New(slog.DiscardHandler))
	check(t, err)
	cluster.UseTLS(source.ClientConfig("localhost"))
	check(t, cluster.Start(testContext(t)))

	forEachLanguage(t, func(t *testing.T, l language) {
		ctx := testContext(t)
		connect := func(settings object, ca string, env ...string) *driver {
			return l.connect(ctx, t, cluster.Target(), settings, append(env, "COORD_CACERT="+ca, "COORD_CERT="+cert, "COORD_KEY="+key)...)
		}
		d := connect(nil, ca, "COORD_TOKEN_FILE="+file("token"))
		d.must(lock(l.name), "held")
		d.must(release(l.name), "ok")

		if r := connect(nil, ca).must(lock(l.name), "refused"); r.fields["reason"] != "FORBIDDEN" {
			t.Errorf("without the token: got %v, want the reason FORBIDDEN", r)
		}

		// The client does not trust the node until the file of the CA changes.
		changing := filepath.Join(t.TempDir(), "ca.pem")
		copyFile(t, file("other/ca.pem"), changing)
		d = connect(object{"outage_limit": 3}, changing, "COORD_TOKEN_FILE="+file("token"))
		if r := d.must(lock(l.name), "unavailable"); !strings.Contains(fmt.Sprint(r.fields["message"]), "certificate") {
			t.Errorf("with the wrong CA: got %v, want a message about the certificate", r)
		}
		copyFile(t, ca, changing)
		d.must(lock(l.name), "held")
	})
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	text, err := os.ReadFile(from)
	check(t, err)
	check(t, os.WriteFile(to, text, 0o600))
}
