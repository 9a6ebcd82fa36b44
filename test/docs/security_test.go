package docs

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// The sample credentials file in docs/security.md works with the certificates that docs/install.md creates.
func TestSampleCredentials(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testLimit)
	defer cancel()
	coordd := daemons.BuildForTest(t, daemons.CoorddPackage)
	env := []string{"PATH=" + filepath.Dir(daemons.BuildForTest(t, daemons.CoordctlPackage)) + ":" + os.Getenv("PATH")}
	install, security, identity := read(t, "docs/install.md"), read(t, "docs/security.md"), readPage(t, "docs/identity.md").First(t, "json")
	credentials := readPage(t, "docs/security.md").Section(t, "Access control (RBAC)").First(t, "json")
	line := func(page, pattern string) string {
		t.Helper()
		match := regexp.MustCompile(`(?m)^(?:\$ )?(` + pattern + `)$`).FindStringSubmatch(page)
		if match == nil {
			t.Fatalf("the manual has no line that matches %s", pattern)
		}
		return match[1]
	}
	run := func(lines ...string) string {
		t.Helper()
		outputs, err := runExamples(ctx, []example{{script: strings.Join(lines, "\n")}}, env...)
		testenv.Must(t, err)
		return outputs[0]
	}

	t.Chdir(t.TempDir())
	run(line(install, `coordctl cert init .*`), line(security, `coordctl cert client .*`))
	var token struct{ SHA256 string }
	testenv.Must(t, json.Unmarshal([]byte(run(line(security, `coordctl token new .*`))), &token))
	credentials = regexp.MustCompile(`, "expires": "[^"]*"`).ReplaceAllString(credentials, "") // the test must outlive the sample's date
	testenv.Must(t, os.WriteFile("credentials.json", []byte(strings.Replace(credentials, "6b7d...c1", token.SHA256, 1)), 0o600))
	testenv.Must(t, os.WriteFile("workloads.json", []byte(identity), 0o600))
	for _, file := range []string{"credentials.json", "workloads.json"} {
		run(coordd + " check --strict --credentials-file " + file)
	}

	c := daemons.NewForTest(t, coordd, 1, "--credentials-file", "credentials.json",
		"--cert-file", "certs/node.pem", "--key-file", "certs/node-key.pem", "--trusted-ca-file", "certs/ca.pem", "--client-cert-auth")
	c.UseTLS(adminTLS(t))
	testenv.Must(t, c.Start(ctx))
	env = append(env, "COORD_ENDPOINTS="+c.Target())
	admin := line(install, `export COORD_CACERT=.*`)
	for _, connect := range []string{admin, strings.ReplaceAll(admin, "client-admin", "client-alice")} {
		for view, want := range map[string]string{"top --once": "orders", "get all": "orders", "get --graph lock orders": "nobody is waiting"} {
			if out := run(connect, "coordctl lock --ttl 60 orders -- coordctl --timeout 60 "+view); !strings.Contains(out, want) {
				t.Errorf("%s\ncoordctl %s does not print %q:\n%s", connect, view, want, out)
			}
		}
	}

	// A token takes precedence over the certificate.
	for name, denial := range map[string]string{"test": "", "prod": line(security, `coordctl: lock deploy/prod: .*`), "eu/db": "denies acquire"} {
		out := run(admin, "coordctl --token-file deployer.token lock deploy/"+name+" -- echo done 2>&1 || true")
		if want := cmp.Or(denial, "done\n"); !strings.Contains(out, want) {
			t.Errorf("locking deploy/%s prints %q, want %q", name, out, want)
		}
	}
}

// adminTLS returns the configuration for the client certificate of "coordctl cert init --dir certs".
func adminTLS(t *testing.T) *tls.Config {
	t.Helper()
	cert, err := tls.LoadX509KeyPair("certs/client-admin.pem", "certs/client-admin-key.pem")
	testenv.Must(t, err)
	ca, err := os.ReadFile("certs/ca.pem")
	testenv.Must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots, ServerName: "localhost"}
}
