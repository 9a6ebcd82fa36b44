package clients_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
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
	testenv.Must(t, os.WriteFile(file("credentials.json"), credentials, 0o600))

	ca, cert, key := file("own/ca.pem"), file("own/client-alice.pem"), file("own/client-alice-key.pem")
	cluster := daemons.NewForTest(t, daemons.BuildForTest(t, daemons.CoorddPackage), 1, "--cert-file", file("own/node.pem"), "--key-file", file("own/node-key.pem"),
		"--trusted-ca-file", ca, "--client-cert-auth", "--credentials-file", file("credentials.json"))
	source, err := certs.Open(certs.Files{Cert: cert, Key: key, CA: ca}, slog.New(slog.DiscardHandler))
	testenv.Must(t, err)
	cluster.UseTLS(source.ClientConfig("localhost"))
	testenv.Must(t, cluster.Start(testContext(t)))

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

// The CA file contains only the intermediate CA that issued the node's certificate (rule K1).
func TestIntermediateCA(t *testing.T) {
	needFull(t)
	t.Parallel()
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	coordctl(t, dir, "cert", "init", "--dir", ".")
	issuer, err := tls.LoadX509KeyPair(file("ca.pem"), file("ca-key.pem"))
	testenv.Must(t, err)
	authority, err := certs.NewAuthority("root", issuer.Leaf.NotBefore, issuer.Leaf.NotAfter)
	testenv.Must(t, err)
	parent, err := tls.X509KeyPair(authority.Cert, authority.Key)
	testenv.Must(t, err)
	signed, err := x509.CreateCertificate(rand.Reader, issuer.Leaf, parent.Leaf, issuer.Leaf.PublicKey, parent.PrivateKey)
	testenv.Must(t, err)
	ca := file("intermediate.pem")
	testenv.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}), 0o600))

	cluster := daemons.NewForTest(t, daemons.BuildForTest(t, daemons.CoorddPackage), 1, "--cert-file", file("node.pem"), "--key-file", file("node-key.pem"))
	source, err := certs.Open(certs.Files{CA: ca}, slog.New(slog.DiscardHandler))
	testenv.Must(t, err)
	cluster.UseTLS(source.ClientConfig("localhost"))
	testenv.Must(t, cluster.Start(testContext(t)))

	forEachLanguage(t, func(t *testing.T, l language) {
		l.connect(testContext(t), t, cluster.Target(), nil, "COORD_CACERT="+ca).must(lock(l.name), "held")
	})
}

// The node closes a connection when its client certificate expires. Two clients have received a new certificate by then.
func TestCertificateExpires(t *testing.T) {
	needFull(t)
	t.Parallel()
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	coordctl(t, dir, "cert", "init", "--dir", ".")
	ca, err := certs.ReadAuthority(file("ca.pem"), file("ca-key.pem"))
	testenv.Must(t, err)
	cluster := daemons.NewForTest(t, daemons.BuildForTest(t, daemons.CoorddPackage), 1, "--cert-file", file("node.pem"), "--key-file", file("node-key.pem"),
		"--trusted-ca-file", file("ca.pem"), "--client-cert-auth")
	source, err := certs.Open(certs.Files{Cert: file("client-admin.pem"), Key: file("client-admin-key.pem"), CA: file("ca.pem")}, slog.New(slog.DiscardHandler))
	testenv.Must(t, err)
	cluster.UseTLS(source.ClientConfig("localhost"))
	testenv.Must(t, cluster.Start(testContext(t)))

	forEachLanguage(t, func(t *testing.T, l language) {
		issue := func(path string, lifetime time.Duration) {
			pair, err := ca.Issue(certs.Subject{Name: "app", NotBefore: time.Now(), NotAfter: time.Now().Add(lifetime)})
			testenv.Must(t, err)
			testenv.Must(t, os.WriteFile(path, append(pair.Cert, pair.Key...), 0o600))
		}
		connect := func(path string) *driver {
			issue(path, time.Hour)
			return l.connect(testContext(t), t, cluster.Target(), nil, "COORD_CACERT="+file("ca.pem"), "COORD_CERT="+path, "COORD_KEY="+path)
		}
		renewed, expiring := file(l.name+"-renewed.pem"), file(l.name+"-expiring.pem")
		holder, waiter, loser := connect(renewed), connect(renewed), connect(expiring)
		issue(renewed, 10*time.Second)  // the clients connect on first use
		issue(expiring, 14*time.Second) // one renewal interval later, so that the holder would lose its lock first
		kept, lost := l.name+"/kept", l.name+"/lost"
		holder.must(lock(kept), "held")
		waiter.must(merge(lock(kept), object{"timeout": 0}), "busy")
		testenv.Must(t, waiter.send(lock(kept)))
		loser.must(lock(lost), "held")
		issue(renewed, time.Hour)

		loser.expect(lost, "cancelled")
		if r := loser.must(release(lost), "lost"); !strings.Contains(r.String(), "certificate expired") {
			t.Errorf("got %v, want a message about the expired certificate", r)
		}
		holder.must(release(kept), "ok")
		waiter.expect(kept, "held")
	})
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	text, err := os.ReadFile(from)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(to, text, 0o600))
}
