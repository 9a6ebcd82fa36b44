package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxPrincipalLength bounds the name of a principal, in bytes.
const maxPrincipalLength = 256

// ErrNoPrincipal is returned by Principal if the peer cannot be authenticated.
var ErrNoPrincipal = errors.New("no principal")

// Principal returns the principal that the peer's certificate identifies (see invariant 4 in the package
// documentation). state is nil if the connection does not use TLS.
func Principal(state *tls.ConnectionState) (name string, err error) {
	if state == nil || len(state.PeerCertificates) == 0 || len(state.VerifiedChains) == 0 {
		return "", fmt.Errorf("%w: there is no verified certificate", ErrNoPrincipal)
	}
	leaf := state.PeerCertificates[0]
	switch len(leaf.URIs) {
	case 0:
		name = leaf.Subject.CommonName
		if name == "" && len(leaf.DNSNames) > 0 {
			name = leaf.DNSNames[0]
		}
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
		return errors.New("the certificate has no URI, common name or DNS name")
	case len(name) > maxPrincipalLength:
		return fmt.Errorf("the name in the certificate is too long (%d bytes; the limit is %d)", len(name), maxPrincipalLength)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return errors.New("the name in the certificate contains control characters or is not valid UTF-8")
	}
	return nil
}
