package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"coordd.dev/internal/input"
	"coordd.dev/internal/shell"
)

// Files names the PEM files for the TLS connections of a port or a client. An empty name stands for
// no file.
type Files struct {
	// Cert has the certificate, followed by intermediate ones, and Key its private key. A server
	// needs both. A client has both or neither.
	Cert, Key string
	// CA has the CAs that may have signed the certificate of the other side. Without it, a server
	// accepts no client certificate, and a client trusts the CAs of the operating system.
	CA string

	// Host is the name or address at which others reach the port. If it is set, a certificate is used
	// only if it is valid for this host. With ForPeers, the certificate must also be one that other
	// nodes with the same CA accept, both as a server's and as a client's.
	Host     string
	ForPeers bool
}

// A Source provides TLS configurations from files, and reads the files again when they change.
// Several goroutines may use it at once. Create it with Open.
type Source struct {
	files  Files
	logger *slog.Logger

	mu      sync.Mutex
	infos   fileInfos // of the files that were read last, even if they could not be used
	current loaded    // the last content that could be used
}

// fileInfos are those of the certificate, the key and the CA. An element is nil if there is no file.
type fileInfos [3]os.FileInfo

// loaded is the content of the files.
type loaded struct {
	cert *tls.Certificate // nil if there is none
	cas  *x509.CertPool   // nil if there is none

	keyPairPEM, casPEM []byte    // see Source.PEM
	expires            time.Time // see Source.Expires
}

// Open reads the files and returns an error if they cannot be used. logger receives a message each
// time they change.
func Open(files Files, logger *slog.Logger) (*Source, error) {
	s := &Source{files: files, logger: logger}
	s.infos = files.stat()
	var err error
	s.current, err = files.load()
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
		SessionTicketsDisabled: true, // a resumed session would ignore that a CA was removed
	}
	conf := base.Clone()
	conf.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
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
		return conf, nil
	}
	return conf
}

// ClientConfig returns the configuration for a connection to a server with a certificate for
// serverName. If serverName is empty, the code that dials has to set it. The CAs are those that the
// file has now, so get a new configuration for each connection.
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

// Check returns an error if others would refuse the certificate of this port. It checks what the
// fields Host and ForPeers of [Files] ask for.
func (s *Source) Check() error { return s.files.check(s.load()) }

// Expires returns when the certificate expires, or one of the CAs above it if that is earlier. It is
// zero if there is no certificate.
func (s *Source) Expires() time.Time { return s.load().expires }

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
		if c, err := x509.ParseCertificate(der); err == nil { // others cannot use a malformed one either
			intermediates.AddCert(c)
		}
	}
	return l.cert.Leaf.Verify(x509.VerifyOptions{Roots: l.cas, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage}})
}

// findExpiry returns when the last chain from the certificate to a CA expires. If the files do not
// have the CA that signed the certificate, only the certificate counts.
func (l loaded) findExpiry() (last time.Time) {
	if l.cert == nil {
		return last
	}
	chains := [][]*x509.Certificate{{l.cert.Leaf}}
	if l.cas != nil {
		if verified, err := l.chains(x509.ExtKeyUsageAny); err == nil {
			chains = verified
		}
	}
	for _, chain := range chains {
		first := chain[0].NotAfter
		for _, c := range chain {
			if c.NotAfter.Before(first) {
				first = c.NotAfter
			}
		}
		if first.After(last) {
			last = first
		}
	}
	return last
}

// load returns the content of the files. If they have changed and cannot be used, it returns their
// last usable content.
func (s *Source) load() loaded {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Files that are written while they are read have other infos the next time, and are read again.
	infos := s.files.stat()
	if infos.equal(s.infos) {
		return s.current
	}
	s.infos = infos
	level := slog.LevelWarn // perhaps not all files have been replaced yet
	l, err := s.files.load()
	if err == nil && s.files.check(s.current) == nil {
		level, err = slog.LevelError, s.files.check(l)
	}
	if err != nil {
		s.logger.Log(context.Background(), level, "cannot reload certificates; continuing to use the previous certificates", "err", err)
		return s.current
	}
	s.logger.Info("certificates have changed; new connections will use the updated certificates", "cert", s.files.Cert, "ca", s.files.CA)
	s.current = l
	return l
}

func (f Files) stat() (infos fileInfos) {
	for i, path := range []string{f.Cert, f.Key, f.CA} {
		if path == "" {
			continue
		}
		if info, err := os.Stat(path); err == nil { // load reports the error
			infos[i] = info
		}
	}
	return infos
}

func (a fileInfos) equal(b fileInfos) bool {
	for i := range a {
		switch {
		case a[i] == nil && b[i] == nil:
		case a[i] == nil || b[i] == nil,
			!os.SameFile(a[i], b[i]), !a[i].ModTime().Equal(b[i].ModTime()), a[i].Size() != b[i].Size():
			return false
		}
	}
	return true
}

// load reads the files. The error has the faults of all of them.
func (f Files) load() (loaded, error) {
	var l loaded
	var certErr, caErr error
	if f.Cert != "" || f.Key != "" {
		l.cert, l.keyPairPEM, certErr = loadCert(f.Cert, f.Key)
	}
	if f.CA != "" {
		l.cas, l.casPEM, caErr = loadCAs(f.CA)
	}
	if err := errors.Join(certErr, caErr); err != nil {
		return loaded{}, err
	}
	l.expires = l.findExpiry() // now, because a CA that has expired is in no chain
	return l, nil
}

func loadCert(certFile, keyFile string) (*tls.Certificate, []byte, error) {
	cert, encoded, err := readKeyPair(certFile, keyFile)
	if err != nil {
		return nil, nil, fmt.Errorf("read certificate %s and its key %s: %w; to create both files, run: coordctl cert init", certFile, keyFile, err)
	}
	if err := checkValidity(cert.Leaf); err != nil {
		command := "coordctl cert client"
		if slices.Contains(cert.Leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth) {
			command = "coordctl cert node"
		}
		return nil, nil, fmt.Errorf("read certificate %s: %w; issue a new certificate, for example with: %s", certFile, err, command)
	}
	return &cert, encoded, nil
}

func readKeyPair(certFile, keyFile string) (tls.Certificate, []byte, error) {
	cert, err := input.ReadFile(certFile)
	if err != nil {
		return tls.Certificate{}, nil, err
	}
	key, err := input.ReadFile(keyFile)
	if err != nil {
		return tls.Certificate{}, nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return pair, nil, err
	}
	// Either file may contain further blocks, so encode only what is in use.
	der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	encoded := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	for _, der := range pair.Certificate {
		encoded = append(encoded, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return pair, encoded, err
}

// loadCAs reads a file of CA certificates. At least one of them must be valid now. It also returns
// them as PEM, without the blocks that it skipped.
func loadCAs(file string) (*x509.CertPool, []byte, error) {
	data, err := input.ReadFile(file)
	if err != nil {
		return nil, nil, fmt.Errorf("read CA certificates: %w; to create a CA, run: coordctl cert init", err)
	}
	pool, valid := x509.NewCertPool(), 0
	var encoded []byte
	var errs []error
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		ca, err := x509.ParseCertificate(block.Bytes)
		if err == nil {
			pool.AddCert(ca)
			encoded = append(encoded, pem.EncodeToMemory(block)...)
			err = checkValidity(ca)
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		valid++
	}
	switch {
	case valid > 0:
		return pool, encoded, nil
	case len(errs) > 0:
		return nil, nil, fmt.Errorf("read CA certificates from %s: %w", file, errors.Join(errs...))
	}
	return nil, nil, fmt.Errorf("read CA certificates from %s: the file contains no PEM certificate; to create a CA, run: coordctl cert init", file)
}

// checkValidity returns an error if the certificate has expired or is not valid yet.
func checkValidity(c *x509.Certificate) error {
	switch now := time.Now(); {
	case now.After(c.NotAfter):
		return fmt.Errorf("the certificate expired on %s", c.NotAfter.Format(time.RFC3339))
	case now.Before(c.NotBefore):
		return fmt.Errorf("the certificate is not valid before %s", c.NotBefore.Format(time.RFC3339))
	}
	return nil
}

// maxPrincipalLength bounds the name of a principal, in bytes.
const maxPrincipalLength = 256

// ErrNoPrincipal is returned by Principal if the other side cannot be authenticated.
var ErrNoPrincipal = errors.New("no principal")

// Principal returns the principal at the other side of a connection, according to its certificate
// (see invariant 4 of the package). state is nil if the connection has no TLS.
func Principal(state *tls.ConnectionState) (name string, err error) {
	if state == nil || len(state.PeerCertificates) == 0 || len(state.VerifiedChains) == 0 {
		return "", fmt.Errorf("%w: there is no verified certificate", ErrNoPrincipal)
	}
	leaf := state.PeerCertificates[0]
	switch len(leaf.URIs) {
	case 0:
		name = leaf.Subject.CommonName
	case 1:
		name = leaf.URIs[0].String()
	default:
		return "", fmt.Errorf("%w: the certificate has %d URIs, but only one is allowed", ErrNoPrincipal, len(leaf.URIs))
	}
	if err := checkPrincipal(name); err != nil {
		return "", fmt.Errorf("%w: %w", ErrNoPrincipal, err)
	}
	return name, nil
}

func checkPrincipal(name string) error {
	switch {
	case name == "":
		return errors.New("the certificate has neither a URI nor a common name")
	case len(name) > maxPrincipalLength:
		return fmt.Errorf("the name in the certificate is too long (%d bytes; the limit is %d)", len(name), maxPrincipalLength)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return errors.New("the name in the certificate contains control characters or is not valid UTF-8")
	}
	return nil
}
