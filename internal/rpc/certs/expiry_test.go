package certs

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// validFor returns the subject of a node certificate that is valid between two offsets from now.
func validFor(from, until time.Duration) Subject {
	return Subject{Hosts: nodeHosts, NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(until)}
}

// reissue returns a CA with the same name and key, and the validity of subject.
func (s *certDir) reissue(ca *Authority, subject Subject) *Authority {
	s.t.Helper()
	template := *ca.cert
	template.NotBefore, template.NotAfter = subject.NotBefore, subject.NotAfter
	pair, err := sign(&template, &template, ca.key, ca.key)
	if err != nil {
		s.t.Fatal(err)
	}
	return &Authority{KeyPair: pair, cert: &template, key: ca.key}
}

func TestCloseOnExpiry(t *testing.T) {
	const h, never = time.Hour, 10 * time.Hour
	for name, tt := range map[string]struct {
		leaf time.Duration // 0: no certificate
		cas  []time.Duration
		want time.Duration
	}{
		"leaf expires first": {h, []time.Duration{2 * h}, h},
		"CA expires first":   {3 * h, []time.Duration{2 * h}, 2 * h},
		"CA was renewed":     {3 * h, []time.Duration{h, 2 * h}, 2 * h},
		"no certificate":     {0, []time.Duration{h}, never},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, began := newCertDir(t), time.Now()
				var bundle []byte
				for _, lifetime := range tt.cas {
					bundle = append(bundle, s.reissue(s.ca, validFor(0, lifetime)).Cert...)
				}
				client := Files{CA: s.path("ca.pem")}
				s.replace(client.CA, bundle)
				if tt.leaf > 0 {
					client = s.issue("alice", s.ca, validFor(0, tt.leaf))
				}
				near, far := pipe(t)
				conf := s.open(s.issue("n1", s.ca, validFor(0, never))).ServerConfig(tls.VerifyClientCertIfGiven)
				go func() { _, _ = io.Copy(io.Discard, tls.Server(&expiringConn{Conn: far}, conf)) }()
				defer time.AfterFunc(never, func() { _ = far.Close() }).Stop()
				_, err := tls.Client(near, s.open(client).ClientConfig("n1.example")).Read(make([]byte, 1))
				if got := time.Since(began).Truncate(time.Millisecond); got != tt.want {
					t.Errorf("the connection was closed after %v (%v), want %v", got, err, tt.want)
				}
			})
		})
	}
}

func TestRenewalOverdue(t *testing.T) {
	const day = 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		for _, tt := range []struct {
			lifetime, left time.Duration
			want           bool
		}{
			{time.Hour, 11 * time.Minute, false},
			{time.Hour, 9 * time.Minute, true},
			{time.Hour, -day, true},
			{365 * day, 15 * day, false},
			{365 * day, 13 * day, true},
		} {
			end := time.Now().Add(tt.left)
			leaf := &x509.Certificate{NotBefore: end.Add(-tt.lifetime), NotAfter: end}
			ca := &x509.Certificate{NotBefore: end.Add(-1000 * day), NotAfter: end} // it has capped the leaf
			if got := validityOf([][]*x509.Certificate{{leaf, ca}}).RenewalOverdue(); got != tt.want {
				t.Errorf("%v of %v left: got %t", tt.left, tt.lifetime, got)
			}
		}
	})
}

func TestValidityOfBundledIssuer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCertDir(t)
		files := s.issue("n1", s.ca, validFor(0, 2*time.Hour))
		leaf, _ := s.open(files).PEM()
		s.replace(files.Cert, slices.Concat(leaf, s.reissue(s.ca, validFor(0, time.Hour)).Cert))
		files.CA = ""
		if got := time.Until(s.open(files).Validity().NotAfter); got != time.Hour {
			t.Errorf("the chain expires in %v, want the issuer's hour", got)
		}
	})
}

func TestValidityFollowsPostdatedCA(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCertDir(t)
		files := s.issue("n1", s.ca, validFor(0, 5*time.Hour))
		s.replace(files.CA, slices.Concat(s.reissue(s.ca, validFor(0, time.Hour)).Cert, s.reissue(s.ca, validFor(time.Minute, 3*time.Hour)).Cert))
		source := s.open(files)
		for _, want := range []bool{false, true} {
			time.Sleep(2 * time.Hour)
			if source.Reload(); source.Validity().Expired() != want {
				t.Errorf("at %v, the validity is %v", time.Now(), source.Validity())
			}
		}
	})
}

// The CA's clock is ahead. Embedded etcd gets its certificates from PEM.
func TestFilesAreRetried(t *testing.T) {
	for name, renew := range map[string]func(*certDir){
		"certificate": func(s *certDir) { s.issue("n1", s.ca, validFor(time.Minute, time.Hour)) },
		"CA":          func(s *certDir) { s.replace(s.path("ca.pem"), s.reissue(s.ca, validFor(time.Minute, time.Hour)).Cert) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newCertDir(t)
				source := s.open(s.issue("n1", s.ca, validFor(0, time.Hour)))
				content := func() string { return string(slices.Concat(source.PEM())) }
				before := content()
				renew(s)
				for range 3 {
					if content() != before {
						t.Fatal("the file is in use before it is valid")
					}
					time.Sleep(20 * time.Second)
				}
				if content() == before || strings.Count(s.logs.String(), "cannot reload") != 1 {
					t.Errorf("want the new file in use after one warning:\n%s", &s.logs)
				}
			})
		})
	}
}

func TestRelativePathsSurviveChdir(t *testing.T) {
	s := newCertDir(t)
	s.issue("n1", s.ca, validFor(-time.Hour, time.Hour))
	link := t.TempDir() + "/link"
	if err := os.Mkdir(s.path("work"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(s.path("work"), link); err != nil {
		t.Fatal(err)
	}
	t.Chdir(link)
	source := s.open(Files{Cert: "../n1.pem", Key: "../n1-key.pem", CA: "../ca.pem"})
	before := source.Validity()
	t.Chdir(t.TempDir())
	s.issue("n1", s.ca, validFor(-time.Hour, 2*time.Hour))
	if source.Reload(); source.Validity() == before {
		t.Errorf("the renewed certificate is not in use:\n%s", &s.logs)
	}
}
