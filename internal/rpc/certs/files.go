package certs

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"coordd.dev/internal/platform/input"
)

const createHint = "create certificates for a new cluster with: coordctl cert init"

func (f Files) stat() (infos fileInfos) {
	for i, path := range []string{f.Cert, f.Key, f.CA} {
		if path == "" {
			continue
		}
		if info, err := os.Stat(path); err == nil { // ignore the error here; Files.load reports it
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

// load reads the files. If both the key pair and the CA file are invalid, the error reports both problems.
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
	return l, nil
}

func loadCert(certFile, keyFile string) (*tls.Certificate, []byte, error) {
	cert, encoded, err := readKeyPair(certFile, keyFile)
	if err != nil {
		return nil, nil, fmt.Errorf("read certificate %s and its key %s: %w; %s", certFile, keyFile, err, input.FileHint(err, createHint))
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
	// Either file may contain other PEM blocks, so encode only the certificate chain and the key that are in use.
	der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	encoded := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	for _, der := range pair.Certificate {
		encoded = append(encoded, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return pair, encoded, err
}

// loadCAs reads a file of CA certificates, at least one of which must currently be valid. It returns the certificates
// both as a pool and as PEM. The PEM omits any blocks that loadCAs skipped.
func loadCAs(file string) (*x509.CertPool, []byte, error) {
	data, err := input.ReadFile(file)
	if err != nil {
		return nil, nil, fmt.Errorf("read CA certificates: %w; %s", err, input.FileHint(err, createHint))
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
	return nil, nil, fmt.Errorf("read CA certificates from %s: the file contains no PEM certificate; use the CA's certificate, such as the ca.pem from coordctl cert init", file)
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
