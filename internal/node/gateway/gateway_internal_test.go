package gateway

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http/httptest"
	"net/url"
	"testing"
)

// The server receives the principal in a verified certificate, and an empty one if it belongs to
// nobody.
func TestCertificateMetadata(t *testing.T) {
	id := &url.URL{Scheme: "spiffe", Host: "example.org", Path: "/p"}
	named := &x509.Certificate{Subject: pkix.Name{CommonName: "p q"}}
	for _, c := range []struct {
		name string
		tls  *tls.ConnectionState
		want []string
	}{
		{"plain text", nil, nil},
		{"no certificate", &tls.ConnectionState{}, nil},
		{"certificate not verified", &tls.ConnectionState{PeerCertificates: []*x509.Certificate{named}}, nil},
		{"common name", verified(named), []string{"p%20q"}},
		{"URI", verified(&x509.Certificate{URIs: []*url.URL{id}, Subject: named.Subject}), []string{"spiffe:%2F%2Fexample.org%2Fp"}},
		{"two URIs", verified(&x509.Certificate{URIs: []*url.URL{id, id}}), []string{""}},
	} {
		r := httptest.NewRequest("GET", "/v1/objects", nil)
		r.TLS = c.tls
		got := certificateMetadata(t.Context(), r).Get(certificateKey)
		if len(got) != len(c.want) || len(got) == 1 && got[0] != c.want[0] {
			t.Errorf("%s: metadata is %q, want %q", c.name, got, c.want)
		}
	}
	for _, header := range []string{"Coordd-Certificate", "Grpc-Metadata-Coordd-Certificate", "Coordd-Principal", "Grpc-Metadata-Coordd-Principal"} {
		if key, ok := forwardedHeader(header); ok {
			t.Errorf("the header %s becomes the metadata %s", header, key)
		}
	}
}

func verified(c *x509.Certificate) *tls.ConnectionState {
	return &tls.ConnectionState{PeerCertificates: []*x509.Certificate{c}, VerifiedChains: [][]*x509.Certificate{{c}}}
}
