package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
)

// A certDir is a directory with certificates that one CA has signed.
type certDir struct {
	t   *testing.T
	dir string
	ca  *certs.Authority
}

func newCertDir(t *testing.T) *certDir {
	t.Helper()
	w := &certDir{t: t, dir: t.TempDir()}
	var err error
	if w.ca, err = certs.NewAuthority("ca", time.Now().Add(-time.Hour), time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	w.writeFile("ca.pem", w.ca.Cert)
	return w
}

func (w *certDir) path(name string) string { return filepath.Join(w.dir, name) }

func (w *certDir) writeFile(name string, data []byte) {
	w.t.Helper()
	if err := os.WriteFile(w.path(name)+".new", data, 0o600); err != nil {
		w.t.Fatal(err)
	}
	if err := os.Rename(w.path(name)+".new", w.path(name)); err != nil {
		w.t.Fatal(err)
	}
}

// issue creates name.pem and name-key.pem.
func (w *certDir) issue(by *certs.Authority, name string, valid time.Duration, hosts ...string) tls.Certificate {
	w.t.Helper()
	p, err := by.Issue(certs.Subject{Name: name, Hosts: hosts, NotBefore: time.Now().Add(-30 * time.Minute), NotAfter: time.Now().Add(valid)})
	if err != nil {
		w.t.Fatal(err)
	}
	w.writeFile(name+"-key.pem", p.Key)
	w.writeFile(name+".pem", p.Cert)
	pair, err := tls.X509KeyPair(p.Cert, p.Key)
	if err != nil {
		w.t.Fatal(err)
	}
	return pair
}

// useTLS sets the certificate for all ports of a node.
func (w *certDir) useTLS(c *Config, name string) {
	c.CertFile, c.KeyFile, c.TrustedCAFile, c.ClientCertAuth = w.path(name+".pem"), w.path(name+"-key.pem"), w.path("ca.pem"), true
	c.PeerCertFile, c.PeerKeyFile, c.PeerTrustedCAFile = c.CertFile, c.KeyFile, c.TrustedCAFile
}

// clientConfig returns the TLS settings of a client with the given certificate, if any.
func (w *certDir) clientConfig(pairs ...tls.Certificate) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(w.ca.Cert)
	conf := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots, ServerName: "127.0.0.1"}
	if len(pairs) > 0 { // shows the certificate even if the server does not ask for its CA
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pairs[0], nil }
	}
	return conf
}

const validFor, expired = 20 * time.Minute, -time.Minute

func TestTLSFaults(t *testing.T) {
	peers := []string{"--peer-cert-file", "c", "--peer-key-file", "k", "--peer-trusted-ca-file", "a"}
	for _, tt := range []struct {
		args []string
		want string // empty if the settings are valid
	}{
		{[]string{"--cert-file", "c"}, "--cert-file without --key-file: these flags must be set together; to create a certificate and key, run: coordctl cert init"},
		{[]string{"--key-file", "k"}, "--key-file without --cert-file"},
		{[]string{"--cert-file", "c", "--key-file", "k"}, ""},
		{[]string{"--trusted-ca-file", "a"}, "--trusted-ca-file without --cert-file and --key-file"},
		{[]string{"--client-cert-auth"}, "--client-cert-auth without --cert-file and --key-file"},
		{[]string{"--client-cert-auth"}, "--client-cert-auth without --trusted-ca-file"},
		{[]string{"--cert-file", "c", "--key-file", "k", "--client-cert-auth"}, "--client-cert-auth without --trusted-ca-file: specify the CA"},
		{[]string{"--cert-file", "c", "--key-file", "k", "--client-cert-auth", "--trusted-ca-file", "a"}, ""},
		{peers[:4], "--peer-cert-file, --peer-key-file without --peer-trusted-ca-file"},
		{peers[4:], "--peer-trusted-ca-file without --peer-cert-file and --peer-key-file"},
		{peers, ""},
		{append([]string{"--listen-peer", "10.0.0.1:7601"}, peers...), ""},
		{append([]string{"--listen-client", "10.0.0.1:7600"}, peers...), "Set --cert-file and --key-file, and either"},
		{[]string{"--listen-peer", "10.0.0.1:1", "--cert-file", "c", "--key-file", "k"}, "Set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file"},
		{[]string{"--listen-client", "10.0.0.1:1", "--listen-admin", "10.0.0.1:2", "--cert-file", "c", "--key-file", "k", "--credentials-file", "r"}, ""},
	} {
		t.Run(strings.Join(tt.args, " "), func(t *testing.T) { wantConfigError(t, tt.args, tt.want) })
	}
}

// A certificate that others could not use is an error at the start.
func TestBadCertificates(t *testing.T) {
	w := newCertDir(t)
	other, err := certs.NewAuthority("other", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	w.issue(w.ca, "good", validFor, "127.0.0.1")
	w.issue(w.ca, "past", expired, "127.0.0.1")
	w.issue(w.ca, "elsewhere", validFor, "n1.example")
	w.issue(w.ca, "client", validFor)
	w.issue(other, "stranger", validFor, "127.0.0.1")
	for name, tt := range map[string]struct {
		change func(c *Config)
		want   []string
	}{
		"missing":            {func(c *Config) { c.CertFile = w.path("x.pem") }, []string{"--cert-file", "x.pem", "no such file", "coordctl cert init"}},
		"expired":            {func(c *Config) { w.useTLS(c, "past") }, []string{"--cert-file", "--peer-cert-file", "past.pem", "certificate expired on", "coordctl cert node"}},
		"another host":       {func(c *Config) { w.useTLS(c, "elsewhere") }, []string{"--peer-cert-file", "elsewhere.pem is not valid for 127.0.0.1"}},
		"a client's as peer": {func(c *Config) { w.useTLS(c, "client") }, []string{"--peer-cert-file", "client.pem"}},
		"another CA's":       {func(c *Config) { w.useTLS(c, "stranger") }, []string{"--peer-cert-file", "would be rejected by nodes", "ca.pem"}},
		"no CA":              {func(c *Config) { c.PeerTrustedCAFile = w.path("good-key.pem") }, []string{"--peer-cert-file", "good-key.pem: the file contains no PEM certificate"}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, ports := localConfig(t, "n1")
			closePorts(t, ports)
			w.useTLS(&cfg, "good")
			tt.change(&cfg)
			err := Serve(t.Context(), cfg, nil, io.Discard)
			for _, want := range tt.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %q", err, want)
				}
			}
		})
	}
}

// statusOver calls the client port over TLS.
func (p *process) statusOver(ctx context.Context, conf *tls.Config) error {
	conn, err := grpc.NewClient(p.clientAddress, grpc.WithTransportCredentials(credentials.NewTLS(conf)))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = coordv1.NewSessionServiceClient(conn).ListSessions(ctx, &coordv1.ListSessionsRequest{})
	return err
}

// tlsHandshake connects to a port and returns its certificate. It also reads an answer, because
// with TLS 1.3 a refusal arrives after the handshake.
func tlsHandshake(t *testing.T, address string, conf *tls.Config) (*x509.Certificate, error) {
	t.Helper()
	conf = conf.Clone()
	conf.NextProtos = []string{"h2"}
	conn, err := tls.Dial("tcp", address, conf)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\n\r\n"); err != nil {
		return nil, err
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return conn.ConnectionState().PeerCertificates[0], nil
}

// A cluster with TLS on all ports forms and forwards calls. Each port refuses clients without a
// valid certificate.
func TestThreeNodesWithTLS(t *testing.T) {
	w := newCertDir(t)
	cfgs, ports := threeConfigs(t)
	nodes := make([]*process, 3)
	for i := range nodes {
		w.issue(w.ca, cfgs[i].Name, validFor, "127.0.0.1")
		w.useTLS(&cfgs[i], cfgs[i].Name)
		nodes[i] = startNode(t, cfgs[i], ports[i])
	}
	for _, n := range nodes {
		n.awaitReady(t)
	}
	alice := w.issue(w.ca, "alice", validFor)
	for _, n := range nodes { // all but the leader forward the call
		testenv.Eventually(t, func() error { return n.statusOver(t.Context(), w.clientConfig(alice)) })
	}
	expired := w.issue(w.ca, "expired", expired)
	other, err := certs.NewAuthority("other", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	mallory := w.issue(other, "mallory", validFor, "127.0.0.1")
	old := w.clientConfig(alice)
	old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	for name, tt := range map[string]struct {
		conf *tls.Config
		want string
	}{
		"TLS 1.2":        {old, "protocol version not supported"},
		"no certificate": {w.clientConfig(), "certificate required"},
		"expired":        {w.clientConfig(expired), "expired certificate"},
		"another CA's":   {w.clientConfig(mallory), "unknown certificate authority"},
	} {
		for _, address := range []string{cfgs[0].ListenClient, cfgs[0].ListenPeer} {
			if _, err := tlsHandshake(t, address, tt.conf); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%s at %s: %v, want %q", name, address, err, tt.want)
			}
		}
	}
	for range 50 { // often, because gRPC writes before it can read the refusal
		err := nodes[0].statusOver(t.Context(), w.clientConfig())
		if err == nil || certs.ParseFault(err.Error()) != certs.FaultClientCertRequired {
			t.Fatalf("without a certificate: %v", err)
		}
	}
	checkAdmin(t, nodes[0], w, alice)
}

// checkAdmin checks that health checks need no certificate, and everything else does.
func checkAdmin(t *testing.T, p *process, w *certDir, alice tls.Certificate) {
	t.Helper()
	get := func(path string, pairs ...tls.Certificate) (int, string) {
		t.Helper()
		transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: w.clientConfig(pairs...)}
		r, err := (&http.Client{Transport: transport}).Get("https://" + p.ports.Admin.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err != nil {
			t.Fatal(err)
		}
		return r.StatusCode, string(b)
	}
	// After a stall of the machine, these two fail until the cluster has a leader again.
	for path, pairs := range map[string][]tls.Certificate{"/readyz": nil, "/v1/sessions": {alice}} {
		testenv.Eventually(t, func() error {
			if code, body := get(path, pairs...); code != http.StatusOK {
				return fmt.Errorf("%s with %d certificates: %d %s", path, len(pairs), code, body)
			}
			return nil
		})
	}
	for path, want := range map[string]int{"/livez": 200, "/metrics": 401, "/v1/sessions": 401, "/": 401, "/livez/": 401} {
		if code, body := get(path); code != want || code == 401 && !strings.Contains(body, "client certificate") {
			t.Errorf("%s without a certificate: %d %s", path, code, body)
		}
	}
	if code, body := get("/metrics", alice); code != http.StatusOK {
		t.Errorf("/metrics with a certificate: %d %s", code, body)
	}
	if r, err := http.Get("http://" + p.ports.Admin.Addr().String() + "/livez"); err == nil {
		_ = r.Body.Close()
		if r.StatusCode != http.StatusBadRequest {
			t.Errorf("plain text: %s", r.Status)
		}
	}
}

// A running node uses the certificate that is in its file at present.
func TestNewCertificate(t *testing.T) {
	w := newCertDir(t)
	cfg, ports := localConfig(t, "n1")
	first := w.issue(w.ca, "n1", validFor, "127.0.0.1")
	w.useTLS(&cfg, "n1")
	p := startNode(t, cfg, ports)
	p.awaitReady(t)
	alice := w.issue(w.ca, "alice", validFor)
	shown := func() *x509.Certificate {
		t.Helper()
		c, err := tlsHandshake(t, cfg.ListenClient, w.clientConfig(alice))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	if !shown().Equal(first.Leaf) {
		t.Error("the port does not use the first certificate")
	}
	second := w.issue(w.ca, "n1", validFor, "127.0.0.1")
	if !shown().Equal(second.Leaf) {
		t.Error("the port does not use the second certificate")
	}
	w.writeFile("n1.pem", []byte("nothing"))
	if !shown().Equal(second.Leaf) {
		t.Error("the port does not use the last valid certificate")
	}
	if want := "cannot reload certificates"; !strings.Contains(p.log.String(), want) {
		t.Errorf("the log does not contain %q:\n%s", want, p.log)
	}
}

// A node without TLS cannot join a cluster with TLS.
func TestNodeWithoutTLSIsRefused(t *testing.T) {
	w := newCertDir(t)
	cfgs, ports := threeConfigs(t)
	nodes := make([]*process, 3)
	for i := range nodes {
		if i < 2 {
			w.issue(w.ca, cfgs[i].Name, validFor, "127.0.0.1")
			w.useTLS(&cfgs[i], cfgs[i].Name)
		}
		nodes[i] = startNode(t, cfgs[i], ports[i])
	}
	nodes[0].log.Await(t, cfgs[2].ListenPeer+": the remote end closed the connection: it does not use TLS")
	nodes[2].log.Await(t, cfgs[0].ListenPeer+": the remote end closed the connection: it requires TLS, has too many connections, or is not a coordd peer port")
}
