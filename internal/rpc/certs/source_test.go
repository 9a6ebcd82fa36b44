package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

// A certDir is a directory with a CA and certificates that it has issued. They are valid now, which
// in a synctest bubble is the time of the bubble.
type certDir struct {
	t    *testing.T
	dir  string
	ca   *Authority
	logs bytes.Buffer
}

func newCertDir(t *testing.T) *certDir {
	t.Helper()
	s := &certDir{t: t, dir: t.TempDir()}
	s.ca = s.newCA("ca")
	return s
}

func (s *certDir) path(name string) string { return filepath.Join(s.dir, name) }

// newCA creates a CA in name.pem and name-key.pem.
func (s *certDir) newCA(name string) *Authority {
	s.t.Helper()
	ca, err := NewAuthority(name, time.Now().Add(-time.Hour), time.Now().Add(1000*time.Hour))
	if err != nil {
		s.t.Fatal(err)
	}
	if err := ca.Write(s.path(name+".pem"), s.path(name+"-key.pem")); err != nil {
		s.t.Fatal(err)
	}
	return ca
}

// issue writes a certificate to name.pem and its key to name-key.pem. Existing files are replaced.
func (s *certDir) issue(name string, by *Authority, subject Subject) Files {
	s.t.Helper()
	if subject.Name == "" {
		subject.Name = name
	}
	if subject.NotAfter.IsZero() {
		subject.NotBefore, subject.NotAfter = time.Now().Add(-time.Minute), time.Now().Add(24*time.Hour)
	}
	pair, err := by.Issue(subject)
	if err != nil {
		s.t.Fatal(err)
	}
	f := Files{Cert: s.path(name + ".pem"), Key: s.path(name + "-key.pem"), CA: s.path("ca.pem")}
	s.replace(f.Key, pair.Key)
	s.replace(f.Cert, pair.Cert)
	return f
}

// replace writes a file and renames it to path, as programs that renew certificates do.
func (s *certDir) replace(path string, data []byte) {
	s.t.Helper()
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		s.t.Fatal(err)
	}
}

func (s *certDir) open(f Files) *Source {
	s.t.Helper()
	source, err := Open(f, slog.New(slog.NewTextHandler(&s.logs, nil)))
	if err != nil {
		s.t.Fatal(err)
	}
	return source
}

// connect makes a connection and sends a byte to the client, which knows only then that the server
// has accepted its certificate. It returns the server's state and the errors of both sides.
func connect(t *testing.T, server, client *tls.Config) (state tls.ConnectionState, serverErr, clientErr error) {
	t.Helper()
	near, far := pipe(t)
	s := tls.Server(far, server)
	done := make(chan error, 1)
	go func() {
		_, err := s.Write([]byte{1})
		_ = far.Close()
		done <- err
	}()
	c := tls.Client(near, client)
	_, clientErr = io.ReadFull(c, make([]byte, 1))
	_ = near.Close()
	serverErr = <-done
	return s.ConnectionState(), serverErr, clientErr
}

// pipe returns both ends of a connection with buffers. With net.Pipe, two sides that write at the
// same time would block each other, for example if one sends an alert.
func pipe(t *testing.T) (near, far net.Conn) {
	t.Helper()
	l := bufconn.Listen(64 << 10)
	accepted := make(chan net.Conn, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			t.Error(err)
		}
		accepted <- c
	}()
	near, err := l.DialContext(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return near, <-accepted
}

// nodeHosts are the hosts in the certificate of node n1.
var nodeHosts = []string{"n1.example", "10.0.0.1", "::1"}

// The port of node n1 requires client certificates. The cases differ in the client.
func TestConnections(t *testing.T) {
	hour := func(n int) time.Time { return time.Now().Add(time.Duration(n) * time.Hour) }
	tests := map[string]struct {
		client func(s *certDir) *tls.Config
		want   string // part of the client's error; empty if the connection succeeds
	}{
		"DNS name": {func(s *certDir) *tls.Config {
			return s.open(s.issue("alice", s.ca, Subject{})).ClientConfig("n1.example")
		}, ""},
		"IPv6 address": {func(s *certDir) *tls.Config {
			return s.open(s.issue("alice", s.ca, Subject{})).ClientConfig("::1")
		}, ""},
		"client is another node": {func(s *certDir) *tls.Config {
			return s.open(s.issue("n2", s.ca, Subject{Hosts: []string{"n2.example"}})).ClientConfig("10.0.0.1")
		}, ""},
		"TLS 1.2": {func(s *certDir) *tls.Config {
			conf := s.open(s.issue("alice", s.ca, Subject{})).ClientConfig("n1.example")
			conf.MinVersion, conf.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
			return conf
		}, "protocol version not supported"},
		"client without certificate": {func(s *certDir) *tls.Config {
			return s.open(Files{CA: s.path("ca.pem")}).ClientConfig("n1.example")
		}, "certificate required"},
		"client certificate of another CA": {func(s *certDir) *tls.Config {
			return s.open(s.issue("alice", s.newCA("other"), Subject{})).ClientConfig("n1.example")
		}, "unknown certificate authority"},
		"client certificate has expired": {func(s *certDir) *tls.Config {
			conf := s.open(s.issue("alice", s.ca, Subject{NotBefore: hour(-2), NotAfter: hour(1)})).ClientConfig("n1.example")
			time.Sleep(2 * time.Hour)
			return conf
		}, "expired certificate"},
		"certificate is for another host": {func(s *certDir) *tls.Config {
			return s.open(s.issue("alice", s.ca, Subject{})).ClientConfig("n2.example")
		}, "not n2.example"},
		"client does not trust the CA": {func(s *certDir) *tls.Config {
			f := s.issue("alice", s.ca, Subject{})
			s.newCA("other")
			f.CA = s.path("other.pem")
			return s.open(f).ClientConfig("n1.example")
		}, "signed by unknown authority"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newCertDir(t)
				server := s.open(s.issue("n1", s.ca, Subject{Hosts: nodeHosts})).ServerConfig(tls.RequireAndVerifyClientCert)
				state, serverErr, clientErr := connect(t, server, tt.client(s))
				switch {
				case tt.want == "" && (serverErr != nil || clientErr != nil):
					t.Errorf("connection failed: server: %v, client: %v", serverErr, clientErr)
				case tt.want == "" && state.Version != tls.VersionTLS13:
					t.Errorf("TLS version is %x, want TLS 1.3", state.Version)
				case tt.want != "" && (clientErr == nil || !strings.Contains(clientErr.Error(), tt.want)):
					t.Errorf("error of the client is %v, want %q", clientErr, tt.want)
				}
			})
		})
	}
}

// The certificate of a server expires while the server runs.
func TestServerCertificateExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCertDir(t)
		server := s.open(s.issue("n1", s.ca, Subject{Hosts: nodeHosts, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)})).ServerConfig(tls.NoClientCert)
		client := s.open(Files{CA: s.path("ca.pem")}).ClientConfig("n1.example")
		if _, _, err := connect(t, server, client); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Hour)
		if _, _, err := connect(t, server, client); err == nil || !strings.Contains(err.Error(), "expired") {
			t.Errorf("error is %v, want one about the expired certificate", err)
		}
	})
}

// Node n1 runs while its files are replaced, also by some that cannot be used. Each connection uses
// the last valid ones.
func TestReload(t *testing.T) {
	s := newCertDir(t)
	files := s.issue("n1", s.ca, Subject{Hosts: nodeHosts})
	source := s.open(files)
	server := source.ServerConfig(tls.RequireAndVerifyClientCert)
	alice := s.open(s.issue("alice", s.ca, Subject{}))
	cache := tls.NewLRUClientSessionCache(1)
	serverCert := func() (*x509.Certificate, error) {
		conf := alice.ClientConfig("n1.example")
		conf.ClientSessionCache = cache
		var seen *x509.Certificate
		conf.VerifyConnection = func(c tls.ConnectionState) error {
			seen = c.PeerCertificates[0]
			if c.DidResume {
				t.Error("a session was resumed")
			}
			return nil
		}
		_, _, err := connect(t, server, conf)
		return seen, err
	}
	mustConnect := func(situation string) *x509.Certificate {
		t.Helper()
		c, err := serverCert()
		if err != nil {
			t.Fatalf("connection %s failed: %v", situation, err)
		}
		return c
	}
	first := mustConnect("at the start")

	s.issue("n1", s.ca, Subject{Hosts: nodeHosts})
	second := mustConnect("after a renewal")
	if second.Equal(first) {
		t.Error("the new certificate is not used")
	}

	// These files cannot be used: garbage, a certificate whose key is not there yet, an expired
	// certificate, and none.
	s.replace(files.Cert, []byte("garbage"))
	pair, err := s.ca.Issue(Subject{Name: "n1", Hosts: nodeHosts, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	if !mustConnect("with garbage in the file").Equal(second) {
		t.Error("the server does not use its last valid certificate")
	}
	s.replace(files.Cert, pair.Cert)
	if !mustConnect("before the new key is there").Equal(second) {
		t.Error("the server does not use its last valid certificate")
	}
	s.replace(files.Key, pair.Key)
	third := mustConnect("with the new key")
	if third.Equal(second) {
		t.Error("the new certificate is not used once its key is there")
	}
	s.issue("n1", s.ca, Subject{Hosts: nodeHosts, NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour)})
	if !mustConnect("with an expired file").Equal(third) {
		t.Error("the server does not use its last valid certificate")
	}
	if err := os.Remove(files.Cert); err != nil {
		t.Fatal(err)
	}
	if !mustConnect("without a file").Equal(third) {
		t.Error("the server does not use its last valid certificate")
	}
	for _, want := range []string{"failed to find any PEM data", "does not match", "certificate expired on", "no such file"} {
		if n := strings.Count(s.logs.String(), want); n != 1 {
			t.Errorf("%d warnings with %q, want 1:\n%s", n, want, &s.logs)
		}
	}

	// The server's CA is replaced. It refuses certificates of the old CA and accepts those of the
	// new one.
	s.issue("n1", s.ca, Subject{Hosts: nodeHosts})
	other := s.newCA("other")
	s.replace(files.CA, other.Cert)
	aliceOld := alice
	s.replace(s.path("old.pem"), s.ca.Cert)
	alice = s.open(Files{Cert: s.path("alice.pem"), Key: s.path("alice-key.pem"), CA: s.path("old.pem")})
	if _, err := serverCert(); err == nil || !strings.Contains(err.Error(), "unknown certificate authority") {
		t.Errorf("client certificate of the removed CA: error is %v", err)
	}
	s.issue("n1", other, Subject{Hosts: nodeHosts})
	s.issue("alice", other, Subject{})
	alice = aliceOld // its CA file is the one that was replaced
	mustConnect("with certificates of the new CA")
}

// The new certificate is valid, but other nodes would refuse it. The old one, which they accept,
// stays in use.
func TestReloadOfCertificateThatOthersRefuse(t *testing.T) {
	s := newCertDir(t)
	other := s.newCA("other")
	files := s.issue("n1", s.ca, Subject{Hosts: nodeHosts})
	files.Host, files.ForPeers = "n1.example", true
	source := s.open(files)
	before := source.load().cert.Leaf
	for fault, issue := range map[string]func(){
		"is not valid for n1.example": func() { s.issue("n1", s.ca, Subject{Hosts: []string{"n2.example"}}) },
		"would be rejected by nodes":  func() { s.issue("n1", other, Subject{Hosts: nodeHosts}) },
	} {
		issue()
		if !source.load().cert.Leaf.Equal(before) {
			t.Errorf("a certificate that %s is in use", fault)
		}
		if log := s.logs.String(); !strings.Contains(log, fault) || !strings.Contains(log, "level=ERROR") {
			t.Errorf("log has no error with %q:\n%s", fault, log)
		}
	}
	s.issue("n1", s.ca, Subject{Hosts: []string{"n1.example", "n2.example"}})
	if source.load().cert.Leaf.Equal(before) || source.Check() != nil {
		t.Errorf("the valid certificate is not in use: %v", source.Check())
	}
}

// A port without a CA file accepts no client certificate, not even one of a CA that the operating
// system trusts.
func TestServerWithoutCA(t *testing.T) {
	s := newCertDir(t)
	files := s.issue("n1", s.ca, Subject{Hosts: nodeHosts})
	files.CA = ""
	server := s.open(files).ServerConfig(tls.VerifyClientCertIfGiven)
	if conf, err := server.GetConfigForClient(&tls.ClientHelloInfo{}); err != nil || conf.ClientCAs == nil {
		t.Errorf("the configuration has no ClientCAs, which stands for those of the system: %v", err)
	}
	_, _, err := connect(t, server, s.open(s.issue("alice", s.ca, Subject{})).ClientConfig("n1.example"))
	if err == nil || !strings.Contains(err.Error(), "unknown certificate authority") {
		t.Errorf("error is %v, want one about the unknown CA", err)
	}
}

func TestOpenReportsFaults(t *testing.T) {
	s := newCertDir(t)
	good := s.issue("n1", s.ca, Subject{Hosts: nodeHosts})
	past := s.issue("past", s.ca, Subject{Hosts: nodeHosts, NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour)})
	future := s.issue("future", s.ca, Subject{Hosts: nodeHosts, NotBefore: time.Now().Add(time.Hour), NotAfter: time.Now().Add(2 * time.Hour)})
	old, err := NewAuthority("old", time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	s.replace(s.path("old.pem"), old.Cert)
	s.replace(s.path("empty.pem"), nil)
	for name, tt := range map[string]struct {
		files Files
		want  []string
	}{
		"missing":     {Files{Cert: s.path("x.pem"), Key: good.Key}, []string{"x.pem", "no such file", "coordctl cert init"}},
		"mixed up":    {Files{Cert: good.Cert, Key: past.Key}, []string{"n1.pem", "past-key.pem", "does not match"}},
		"expired":     {past, []string{"past.pem", "certificate expired on", "coordctl cert node"}},
		"too early":   {future, []string{"future.pem", "not valid before"}},
		"no CA":       {Files{CA: s.path("empty.pem")}, []string{"empty.pem", "no PEM certificate", "coordctl cert init"}},
		"missing CA":  {Files{CA: s.path("y.pem")}, []string{"y.pem", "no such file", "coordctl cert init"}},
		"expired CA":  {Files{CA: s.path("old.pem")}, []string{"old.pem", "certificate expired on"}},
		"all of them": {Files{Cert: past.Cert, Key: past.Key, CA: s.path("y.pem")}, []string{"past.pem", "y.pem"}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Open(tt.files, slog.New(slog.DiscardHandler))
			for _, want := range tt.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("Open returned %v, want %q", err, want)
				}
			}
		})
	}
}

func TestPrincipal(t *testing.T) {
	uri := func(s string) *url.URL {
		u, err := url.Parse(s)
		if err != nil {
			t.Fatal(err)
		}
		return u
	}
	named := func(cn string, uris ...*url.URL) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: cn}, URIs: uris}
	}
	for name, tt := range map[string]struct {
		leaf *x509.Certificate
		want string // empty if it has no principal
	}{
		"common name":          {named("alice"), "alice"},
		"URI and common name":  {named("alice", uri("spiffe://x/y")), "spiffe://x/y"},
		"URI only":             {named("", uri("spiffe://x/y")), "spiffe://x/y"},
		"DNS names only":       {&x509.Certificate{DNSNames: []string{"shop.prod.svc", "shop"}}, "shop.prod.svc"},
		"common and DNS name":  {&x509.Certificate{Subject: pkix.Name{CommonName: "alice"}, DNSNames: []string{"shop"}}, "alice"},
		"URI and DNS name":     {&x509.Certificate{URIs: []*url.URL{uri("spiffe://x/y")}, DNSNames: []string{"shop"}}, "spiffe://x/y"},
		"two URIs":             {named("alice", uri("spiffe://x/y"), uri("spiffe://x/z")), ""},
		"neither URI nor name": {named(""), ""},
		"control character":    {named("al\x00ice"), ""},
		"too long":             {named(strings.Repeat("a", 257)), ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Principal(&tls.ConnectionState{
				PeerCertificates: []*x509.Certificate{tt.leaf}, VerifiedChains: [][]*x509.Certificate{{tt.leaf}},
			})
			if got != tt.want || (tt.want == "") != errors.Is(err, ErrNoPrincipal) {
				t.Errorf("Principal returned %q, %v, want %q", got, err, tt.want)
			}
		})
	}
	for name, state := range map[string]*tls.ConnectionState{
		"no TLS": nil, "no certificate": {}, "certificate not verified": {PeerCertificates: []*x509.Certificate{named("alice")}},
	} {
		if got, err := Principal(state); got != "" || !errors.Is(err, ErrNoPrincipal) {
			t.Errorf("%s: Principal returned %q, %v, want ErrNoPrincipal", name, got, err)
		}
	}
}

// The expiry of a port's certificate follows the files, and counts that of the CA if it is earlier.
func TestExpires(t *testing.T) {
	s := newCertDir(t)
	soon, later := time.Now().Add(time.Hour).Truncate(time.Second), time.Now().Add(2000*time.Hour).Truncate(time.Second)
	s.issue("n1", s.ca, Subject{Hosts: nodeHosts, NotBefore: time.Now(), NotAfter: soon})
	source := s.open(Files{Cert: s.path("n1.pem"), Key: s.path("n1-key.pem")})
	if got := source.Validity().NotAfter; !got.Equal(soon) {
		t.Errorf("the certificate expires %v, want %v", got, soon)
	}
	s.issue("n1", s.ca, Subject{Hosts: nodeHosts, NotBefore: time.Now(), NotAfter: later})
	source.Reload()
	if got := source.Validity().NotAfter; !got.Equal(later) {
		t.Errorf("the new certificate expires %v, want %v", got, later)
	}
	withCA := s.open(Files{Cert: s.path("n1.pem"), Key: s.path("n1-key.pem"), CA: s.path("ca.pem")})
	if got := withCA.Validity().NotAfter; !got.Before(later) || !got.After(soon) {
		t.Errorf("a certificate whose CA expires in 1000 hours expires %v", got)
	}
	if got := s.open(Files{CA: s.path("ca.pem")}).Validity().NotAfter; !got.IsZero() {
		t.Errorf("without a certificate the expiry is %v", got)
	}
}
