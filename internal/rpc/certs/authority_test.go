package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"
)

func TestWriteKeyPair(t *testing.T) {
	s := newCertDir(t)
	cert, key := s.path("sub/a.pem"), s.path("sub/a-key.pem")
	if err := s.ca.Write(cert, key); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]fs.FileMode{cert: 0o600, key: 0o600, s.path("sub"): 0o700 | fs.ModeDir} {
		info, err := os.Stat(path)
		if err != nil || info.Mode() != want {
			t.Errorf("%s has mode %v, want %v; %v", path, info.Mode(), want, err)
		}
	}
	if err := s.ca.Write(cert, key); !errors.Is(err, fs.ErrExist) {
		t.Errorf("both files exist: Write returned %v, want ErrExist", err)
	}
	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	if err := s.ca.Write(cert, key); !errors.Is(err, fs.ErrExist) {
		t.Errorf("the certificate exists: Write returned %v, want ErrExist", err)
	}
	if _, err := os.Stat(key); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Write left a key without a certificate: %v", err)
	}
	again, err := ReadAuthority(s.path("ca.pem"), s.path("ca-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	s.open(s.issue("n1", again, Subject{Hosts: nodeHosts}))
	n1 := s.issue("n1", again, Subject{Hosts: nodeHosts})
	if _, err := ReadAuthority(n1.Cert, n1.Key); err == nil || !strings.Contains(err.Error(), "not a CA certificate") {
		t.Errorf("ReadAuthority of a node's certificate returned %v", err)
	}
}

func TestIssueRefusesInvalidSubjects(t *testing.T) {
	s := newCertDir(t)
	for _, bad := range []Subject{{}, {Name: "a\nb"}, {Name: strings.Repeat("x", 257)}, {Name: "a", URI: "alice"}, {Name: "a", URI: "spiffe:"}} {
		if _, err := s.ca.Issue(bad); err == nil {
			t.Errorf("Issue accepted %+v", bad)
		}
	}
}

// A client must not be able to pose as a server with its certificate.
func TestClientCertificateIsNotValidForServer(t *testing.T) {
	s := newCertDir(t)
	pair, err := s.ca.Issue(Subject{Name: "n1.example", NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(s.ca.cert)
	if _, err := cert.Leaf.Verify(x509.VerifyOptions{Roots: roots}); err == nil || !strings.Contains(err.Error(), "incompatible key usage") {
		t.Errorf("Verify returned %v, want an error about the key usage", err)
	}
}

func TestIssuedPrincipal(t *testing.T) {
	s := newCertDir(t)
	server := s.open(s.issue("n1", s.ca, Subject{Hosts: nodeHosts})).ServerConfig(tls.VerifyClientCertIfGiven)
	for want, subject := range map[string]Subject{"alice": {Name: "alice"}, "spiffe://x/job": {Name: "bob", URI: "spiffe://x/job"}} {
		state, _, err := connect(t, server, s.open(s.issue("c", s.ca, subject)).ClientConfig("n1.example"))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Principal(&state); got != want || err != nil {
			t.Errorf("Principal returned %q, %v, want %q", got, err, want)
		}
	}
	state, _, err := connect(t, server, s.open(Files{CA: s.path("ca.pem")}).ClientConfig("n1.example"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Principal(&state); got != "" || !errors.Is(err, ErrNoPrincipal) {
		t.Errorf("client without certificate: Principal returned %q, %v, want ErrNoPrincipal", got, err)
	}
}
