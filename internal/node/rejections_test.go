package node

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/pflag"

	"coordd.dev/internal/server/oidc/oidctest"
	"coordd.dev/internal/testenv"
)

// wantRejected waits, and then checks which kinds of file the node reports.
func wantRejected(t *testing.T, n *Node, after time.Duration, want ...string) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	if got := n.details().GetRejectedFiles(); !slices.Equal(got, want) {
		t.Errorf("after %v, the rejected files are %q, want %q", after, got, want)
	}
}

// startWithFiles runs a node that has separate files for each purpose. get returns a page to an administrator.
func startWithFiles(t *testing.T) (w *certDir, p *process, get func(path string) string) {
	w = newCertDir(t)
	w.issue(w.ca, "peer", validFor, "127.0.0.1")
	w.writeFile("peer-ca.pem", w.ca.Cert)
	w.writeFile("keys.json", oidctest.New("https://issuer.test").JWKS())
	w.writeFile("rights.json", []byte(`{
		"issuers": [{"name": "ci", "url": "https://issuer.test", "audience": "test", "jwks_file": "keys.json"}],
		"principals": [{"name": "ops", "certificates": ["ops"], "rules": [{"kind": "*", "name": "*", "verbs": ["admin"]}]}]}`))
	p = w.startInBubble(func(c *Config) {
		c.CredentialsFile = w.path("rights.json")
		c.PeerCertFile, c.PeerKeyFile, c.PeerTrustedCAFile = w.path("peer.pem"), w.path("peer-key.pem"), w.path("peer-ca.pem")
	})
	ops := w.clientConfig(w.issue(w.ca, "ops", validFor))
	return w, p, func(path string) string {
		_, response := p.getOver(t, ops, path, "")
		return response
	}
}

func TestNodeReportsRejectedFiles(t *testing.T) {
	for _, tt := range []struct {
		file, kind, warning string
		reread              time.Duration // how long the node may take to read the file again
	}{
		{"rights.json", "credentials", "--credentials-file", time.Second},
		{"keys.json", "issuer", "jwks_file", 11 * time.Second},
		{"n1.pem", "client_tls", "--cert-file", time.Second},
		{"n1-key.pem", "client_tls", "--key-file", time.Second},
		{"ca.pem", "client_tls", "--trusted-ca-file", time.Second},
		{"peer.pem", "peer_tls", "--peer-cert-file", time.Second},
		{"peer-ca.pem", "peer_tls", "--peer-trusted-ca-file", time.Second},
	} {
		t.Run(tt.file, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, p, get := startWithFiles(t)
				good, err := os.ReadFile(w.path(tt.file))
				testenv.Must(t, err)
				wantShown := func(value int) {
					t.Helper()
					if metric := fmt.Sprintf("coord_file_rejected{coord_file=%q} %d\n", tt.kind, value); !strings.Contains(get("/metrics"), metric) {
						t.Errorf("the metrics lack %s", metric)
					}
					for path, text := range map[string]string{"/console/members": tt.warning, "/v1/status": `"` + tt.kind + `"`} {
						if page := get(path); strings.Contains(page, text) != (value == 1) || strings.Contains(page, "confidential") {
							t.Errorf("when the metric is %d, %s shows: %s", value, path, page)
						}
					}
				}
				for _, damage := range []func(){
					func() { w.writeFile(tt.file, []byte(`{"confidential": `)) },
					func() { testenv.Must(t, os.Remove(w.path(tt.file))) },
				} {
					damage()
					wantRejected(t, p.Node, 9*time.Second)
					wantRejected(t, p.Node, time.Second+tt.reread, tt.kind)
					wantShown(1)
					testenv.Must(t, p.health.ready())
					w.writeFile(tt.file, good)
					wantRejected(t, p.Node, time.Second)
					wantShown(0)
					time.Sleep(tt.reread)
				}
				if got := strings.Count(p.log.String(), "still unusable"); got != 2 {
					t.Errorf("two rejections were logged %d times", got)
				}
			})
		})
	}
}

// Each rotation replaces the key long before the certificate.
func TestSlowRotationsAreNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, p, _ := startWithFiles(t)
		for range 3 {
			w.issue(w.ca, "next", validFor, "127.0.0.1")
			testenv.Must(t, os.Rename(w.path("next-key.pem"), w.path("n1-key.pem")))
			wantRejected(t, p.Node, 9*time.Second)
			testenv.Must(t, os.Rename(w.path("next.pem"), w.path("n1.pem")))
			wantRejected(t, p.Node, 2*time.Second)
		}
	})
}

// A second mistake does not restart the delay, and neither does the return of a file that is still invalid.
func TestRejectionLastsUntilTheFileIsValid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, p, _ := startWithFiles(t)
		w.writeFile("rights.json", []byte("{"))
		wantRejected(t, p.Node, 6*time.Second)
		w.writeFile("rights.json", []byte("["))
		wantRejected(t, p.Node, 6*time.Second, "credentials")
		testenv.Must(t, os.Remove(w.path("rights.json")))
		wantRejected(t, p.Node, 2*time.Second, "credentials")
		w.writeFile("rights.json", []byte("["))
		wantRejected(t, p.Node, time.Minute, "credentials")
	})
}

// watchFilesOf runs only the part of a node that reloads files. hangup sends it a SIGHUP.
func watchFilesOf(t *testing.T, cfg Config) (n *Node, hangup func()) {
	hangups := make(chan os.Signal)
	n = &Node{cfg: cfg, ports: new(Ports), logger: slog.New(slog.DiscardHandler), hangups: hangups}
	a, err := n.openAccess()
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, a.close()) })
	return n, func() { hangups <- nil }
}

func TestNodeReportsRejectedConfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCertDir(t)
		w.writeFile("coordd.json", []byte(`{}`))
		var cfg Config
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		cfg.AddFlags(flags)
		testenv.Must(t, flags.Parse([]string{"--config", w.path("coordd.json")}), cfg.Load(flags, nil))
		n, hangup := watchFilesOf(t, cfg)

		w.writeFile("coordd.json", []byte(`{"log-level": "loud"}`))
		wantRejected(t, n, time.Minute) // the operator may still be editing it
		hangup()
		wantRejected(t, n, 11*time.Second, "config")
		w.writeFile("coordd.json", []byte(`{"log-level": "debug"}`))
		wantRejected(t, n, time.Second)
	})
}
