package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/input"
)

// Files names the PEM files for the TLS connections of a port or a client. An empty name means that there
// is no such file.
type Files struct {
	// Cert contains the certificate, followed by any intermediate certificates. Key contains the private key.
	// A server needs both. A client needs both or neither.
	Cert, Key string
	// CA contains the CAs that are trusted to sign the peer's certificate. If it is empty, a server accepts
	// no client certificates, and a client trusts the operating system's CAs.
	CA string

	// Host is the name or address at which others reach the port. If it is set, a certificate is used only if
	// it is valid for this host. If ForPeers is also set, other nodes that trust the same CAs must accept the
	// certificate for both server and client authentication.
	Host     string
	ForPeers bool
}

// A Source provides TLS configurations from files, and reloads the files when they change. It is safe for
// concurrent use. Use [Open] to create one.
type Source struct {
	files  Files // as the user named them
	paths  Files // the same files, with absolute paths
	logger *slog.Logger

	validity atomic.Pointer[Validity] // validity of current.cert; readable even while a slow read holds mu

	mu      sync.Mutex
	infos   fileInfos // metadata of the files last read, even if they were unusable
	current loaded    // the last usable content
	retryAt time.Time // when to reread unusable files even if they are unchanged; zero if the files are usable
	err     error     // why the files are unusable
}

// retryInterval is the minimum time between attempts to load the same unusable files.
const retryInterval = time.Second

// fileInfos holds the metadata of the certificate, key and CA files. An element is nil if there is no such
// file.
type fileInfos [3]os.FileInfo

// A loaded value holds the parsed content of the certificate, key and CA files.
type loaded struct {
	cert *tls.Certificate // nil if there is none
	cas  *x509.CertPool   // nil if there is none

	keyPairPEM, casPEM []byte // see Source.PEM
}

// Open reads the files and returns an error if they cannot be used. The Source logs a message each time
// the files change. Relative paths keep referring to the same files if the working directory changes.
func Open(files Files, logger *slog.Logger) (*Source, error) {
	s := &Source{files: files, paths: files, logger: logger}
	s.paths.Cert, s.paths.Key, s.paths.CA = input.AbsPath(files.Cert), input.AbsPath(files.Key), input.AbsPath(files.CA)
	s.infos = files.stat()
	var err error
	s.current, err = files.load()
	s.validity.Store(new(s.current.findValidity()))
	return s, err
}

// ServerConfig returns a port's TLS configuration. The auth argument specifies whether clients need a
// certificate, and protocols lists the ALPN protocols to offer. Each handshake uses the current
// certificate files.
func (s *Source) ServerConfig(auth tls.ClientAuthType, protocols ...string) *tls.Config {
	base := tls.Config{
		MinVersion:             tls.VersionTLS13,
		ClientAuth:             auth,
		NextProtos:             protocols,
		SessionTicketsDisabled: true, // a resumed session would still be accepted after its CA was removed
	}
	conf := base.Clone()
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		l := s.load()
		if l.cert == nil {
			return nil, errors.New("no certificate")
		}
		conf := base.Clone()
		conf.Certificates = []tls.Certificate{*l.cert}
		conf.ClientCAs = l.cas
		if l.cas == nil {
			conf.ClientCAs = x509.NewCertPool() // nil would mean the CAs of the operating system
		}
		if conn, ok := hello.Conn.(*expiringConn); ok {
			conf.VerifyConnection = conn.verified
		}
		return conf, nil
	}
	return conf
}

// ClientConfig returns the configuration for connecting to a server whose certificate is valid for
// serverName. If serverName is empty, the dialer must set it. The configuration contains a snapshot of the
// CA file, so call ClientConfig again for each connection.
func (s *Source) ClientConfig(serverName string) *tls.Config {
	l := s.load()
	conf := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: serverName, RootCAs: l.cas}
	if l.cert != nil {
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return s.load().cert, nil
		}
	}
	return conf
}

// PEM returns the last usable content of the files, for libraries that do not accept a tls.Config. keyPair
// contains both the certificate and its private key. The caller must not modify the results.
func (s *Source) PEM() (keyPair, cas []byte) {
	l := s.load()
	return l.keyPairPEM, l.casPEM
}

// Check returns an error if peers would reject this port's certificate. The Host and ForPeers fields of
// [Files] determine what is checked.
func (s *Source) Check() error { return s.files.check(s.load()) }

// Validity returns the validity of the certificate in use, or of one of its CAs if that expires earlier. It
// is zero if there is no certificate. Validity does not access the files; see [Source.Reload].
func (s *Source) Validity() Validity { return *s.validity.Load() }

// Reload picks up changed files without waiting for the next handshake.
func (s *Source) Reload() { s.load() }

// Rejection picks up changed files, and returns an error if they are unusable, so that their previous content is still
// in use.
func (s *Source) Rejection() error {
	s.load()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

func (f Files) check(l loaded) error {
	if f.Host == "" {
		return nil
	}
	if l.cert == nil {
		return errors.New("there is no certificate")
	}
	if err := l.cert.Leaf.VerifyHostname(f.Host); err != nil {
		return fmt.Errorf("certificate %s is not valid for %s: %w; to issue a new certificate, run: coordctl cert node %s", f.Cert, f.Host, err, shell.Operand(f.Host))
	}
	if !f.ForPeers {
		return nil
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		_, err := l.chains(usage)
		if err != nil {
			return fmt.Errorf("certificate %s would be rejected by nodes that trust the CAs in %s: %w; a node "+
				"certificate must allow both server and client authentication. To issue such a certificate, run: coordctl cert node %s", f.Cert, f.CA, err, shell.Operand(f.Host))
		}
	}
	return nil
}

// chains returns the chains from the certificate to the CAs in the files.
func (l loaded) chains(usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	intermediates := x509.NewCertPool()
	for _, der := range l.cert.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil { // peers cannot use a malformed certificate either
			intermediates.AddCert(c)
		}
	}
	return l.cert.Leaf.Verify(x509.VerifyOptions{Roots: l.cas, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage}})
}

// findValidity returns the validity period of the certificate's chain. If the certificate cannot be verified against
// the CA file, findValidity considers only the certificate and its direct issuer, if the certificate file includes
// the issuer. It skips the rest of the certificate file, such as an expired cross-signature, because clients might
// ignore it too.
func (l loaded) findValidity() Validity {
	if l.cert == nil {
		return Validity{}
	}
	if v, ok := l.verifiedValidity(); ok {
		return v
	}
	chain := []*x509.Certificate{l.cert.Leaf}
	if len(l.cert.Certificate) > 1 {
		if issuer, err := x509.ParseCertificate(l.cert.Certificate[1]); err == nil && l.cert.Leaf.CheckSignatureFrom(issuer) == nil {
			chain = append(chain, issuer)
		}
	}
	return validityOf([][]*x509.Certificate{chain})
}

// verifiedValidity returns the validity of the certificate's chains to the CA file. ok is false if no
// chain currently verifies.
func (l loaded) verifiedValidity() (_ Validity, ok bool) {
	if l.cert == nil || l.cas == nil {
		return Validity{}, false
	}
	chains, err := l.chains(x509.ExtKeyUsageAny)
	return validityOf(chains), err == nil
}

// load returns the content of the files. If they have changed and cannot be used, it returns their
// last usable content.
func (s *Source) load() loaded {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Stat the files before reading them. If one is modified during the read, its metadata will differ on the
	// next call, which reads it again.
	infos := s.paths.stat()
	// Unchanged files can become usable, for example when a certificate's validity period begins or file
	// permissions are fixed.
	if changed := !infos.equal(s.infos); changed || !s.retryAt.IsZero() && !time.Now().Before(s.retryAt) {
		s.infos = infos
		s.read(changed)
	}
	if s.Validity().Expired() {
		if v, ok := s.current.verifiedValidity(); ok { // a renewed CA may have become valid since the files were read
			s.validity.Store(&v)
		}
	}
	return s.current
}

// read replaces the current content if the files are usable. The caller holds mu.
func (s *Source) read(logFailure bool) {
	level := slog.LevelWarn // only a warning, because a rotation may not have replaced all files yet
	l, err := s.paths.load()
	if err == nil && s.files.check(s.current) == nil {
		level, err = slog.LevelError, s.files.check(l)
	}
	if s.err = err; err != nil {
		s.retryAt = time.Now().Add(retryInterval)
		if logFailure {
			s.logger.Log(context.Background(), level, "cannot reload certificates; continuing to use the previous certificates", "err", err)
		}
		return
	}
	s.logger.Info("certificates have changed; new connections will use the updated certificates", "cert", s.files.Cert, "ca", s.files.CA)
	s.current, s.retryAt = l, time.Time{}
	s.validity.Store(new(l.findValidity())) // computed now, because no chain verifies once its CA has expired
}
