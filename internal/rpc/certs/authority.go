package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"coordd.dev/internal/platform/durable"
	"coordd.dev/internal/platform/input"
)

// An Authority is a CA for development. Its private key is stored in a file next to its certificate.
type Authority struct {
	KeyPair
	cert *x509.Certificate
	key  crypto.Signer
}

// A KeyPair is a certificate and its private key, both in PEM.
type KeyPair struct{ Cert, Key []byte }

// A Subject describes a certificate to be issued.
type Subject struct {
	Name  string   // the common name
	URI   string   // such as spiffe://example.org/billing; if set, it is the principal instead of Name
	Hosts []string // DNS names and IP addresses of a node; empty for a client

	NotBefore, NotAfter time.Time
}

// NewAuthority creates a CA with a new key.
func NewAuthority(name string, notBefore, notAfter time.Time) (*Authority, error) {
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: notBefore, NotAfter: notAfter}
	template.IsCA, template.BasicConstraintsValid, template.MaxPathLenZero = true, true, true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	pair, err := sign(template, template, key, key)
	if err != nil {
		return nil, err
	}
	return newAuthority(pair)
}

// ReadAuthority reads a CA from the files that [KeyPair.Write] wrote.
func ReadAuthority(certFile, keyFile string) (*Authority, error) {
	cert, err := input.ReadFile(certFile)
	if err != nil {
		return nil, fmt.Errorf("read CA: %w", err)
	}
	key, err := input.ReadFile(keyFile)
	if err != nil {
		return nil, fmt.Errorf("read CA key: %w", err)
	}
	a, err := newAuthority(KeyPair{cert, key})
	if err != nil {
		return nil, fmt.Errorf("read CA %s: %w", certFile, err)
	}
	return a, nil
}

func newAuthority(p KeyPair) (*Authority, error) {
	pair, err := tls.X509KeyPair(p.Cert, p.Key)
	if err != nil {
		return nil, err
	}
	key, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA {
		return nil, errors.New("not a CA certificate")
	}
	return &Authority{KeyPair: p, cert: pair.Leaf, key: key}, nil
}

// Issue generates a key and signs a certificate for it. If the subject has hosts, the result is a node
// certificate, valid for both server and client authentication. Otherwise it is a client certificate.
func (a *Authority) Issue(s Subject) (KeyPair, error) {
	if err := checkPrincipal(s.Name); err != nil {
		return KeyPair{}, fmt.Errorf("issue certificate: %w", err)
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: s.Name}, NotBefore: s.NotBefore, NotAfter: s.NotAfter}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if len(s.Hosts) > 0 {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, host := range s.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
			continue
		}
		template.DNSNames = append(template.DNSNames, host)
	}
	if s.URI != "" {
		uri, err := url.Parse(s.URI)
		if err != nil || uri.Scheme == "" || uri.Host == "" {
			return KeyPair{}, fmt.Errorf("issue certificate: %q is not a URI with a scheme and a host", s.URI)
		}
		template.URIs = []*url.URL{uri}
	}
	key, err := newKey()
	if err != nil {
		return KeyPair{}, err
	}
	return sign(template, a.cert, key, a.key)
}

// newKey returns a P-256 key, which every implementation of TLS 1.3 supports.
func newKey() (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("create key: %w", err)
	}
	return key, nil
}

// sign returns a certificate for key, signed by the CA whose certificate and key are parent and parentKey.
// Package x509 chooses a random serial number.
func sign(template, parent *x509.Certificate, key, parentKey crypto.Signer) (KeyPair, error) {
	cert, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), parentKey)
	if err != nil {
		return KeyPair{}, fmt.Errorf("sign certificate: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return KeyPair{}, fmt.Errorf("encode key: %w", err)
	}
	return KeyPair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}),
	}, nil
}

// Write writes the certificate and the key to new files, creating any missing directories. It returns an
// error if either file exists. On error, it leaves no new file behind.
func (p KeyPair) Write(certFile, keyFile string) error {
	if err := createFile(keyFile, p.Key); err != nil {
		return fmt.Errorf("write key: %w", err)
	}
	if err := createFile(certFile, p.Cert); err != nil {
		return errors.Join(fmt.Errorf("write certificate: %w", err), os.Remove(keyFile))
	}
	return nil
}

func createFile(path string, data []byte) error {
	if err := durable.MakeDir(filepath.Dir(path)); err != nil {
		return err
	}
	return durable.CreateFile(path, data)
}
