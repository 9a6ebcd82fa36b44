package signin

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/server/rights"
)

// newGuard returns a guard with the principals a and b, whose tokens are their names. That of b expires in
// an hour.
func newGuard(t *testing.T) *Guard {
	path := filepath.Join(t.TempDir(), "credentials.json")
	file := fmt.Sprintf(`{"principals": [{"name": "a", "tokens": [{"sha256": "%x"}], "certificates": ["a"]},
		{"name": "b", "tokens": [{"sha256": "%x", "expires": %q}], "certificates": ["b"]}]}`,
		sha256.Sum256([]byte("a")), sha256.Sum256([]byte("b")), time.Now().Add(time.Hour).Format(time.RFC3339))
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := rights.Open(path, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return New(Config{Rights: r, CookieName: "c"})
}

// signIn signs in with a new browser, and returns the user of its next request.
func signIn(t *testing.T, g *Guard, token string) *User {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", http.NoBody)
	if err := g.Identify(w, r).SignIn(w, r, token); err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Cookie", "c="+w.Result().Cookies()[0].Value)
	return g.Identify(w, r)
}

// withCertificate returns a user with a certificate that is valid for an hour.
func withCertificate(g *Guard, name string) *User {
	r := httptest.NewRequest(http.MethodGet, "/", http.NoBody)
	r.Header.Set("Cookie", "c=same")
	chain := []*x509.Certificate{{Subject: pkix.Name{CommonName: name}}}
	r.TLS = &tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
	return g.Identify(httptest.NewRecorder(), r)
}

func TestUsersEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuard(t)
		lasting, expiring, certified := signIn(t, g, "a"), signIn(t, g, "b"), withCertificate(g, "a")
		want := func(u *User, want error) {
			t.Helper()
			if err := u.Check(); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", u.Principal, err, want)
			}
		}
		time.Sleep(59 * time.Minute)
		want(expiring, nil)
		want(certified, nil)
		time.Sleep(2 * time.Minute)
		want(expiring, rights.ErrExpired)
		want(lasting, nil)
		time.Sleep(lifetime)
		want(lasting, ErrSignedOut)
		if len(g.sessions) != 0 {
			t.Errorf("%d sessions are left", len(g.sessions))
		}
	})
}

func TestSigningInEndsOnlyOwnSessions(t *testing.T) {
	g := newGuard(t)
	other, oldest, second := signIn(t, g, "b"), signIn(t, g, "a"), signIn(t, g, "a")
	for range sessionsPerPrincipal - 1 {
		signIn(t, g, "a")
	}
	if other.Check() != nil || oldest.Check() == nil || second.Check() != nil {
		t.Errorf("another principal: %v; the oldest: %v; the second: %v", other.Check(), oldest.Check(), second.Check())
	}
}

func TestSigningInTwiceStartsOneSession(t *testing.T) {
	g := newGuard(t)
	newCookie := func(old, token string) string {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", http.NoBody)
		r.Header.Set("Cookie", "c="+old)
		if err := g.Identify(w, r).SignIn(w, r, token); err != nil {
			t.Fatal(err)
		}
		return w.Result().Cookies()[0].Value
	}
	first := newCookie("x", "a")
	if newCookie("x", "a") != first || newCookie("y", "a") == first || newCookie("x", "b") == first || len(g.sessions) != 3 {
		t.Errorf("%d sessions, want one for each browser and token", len(g.sessions))
	}
}

// Whoever can plant a cookie must not thereby know the CSRF token of a user with a certificate.
func TestCSRFTokenBelongsToTheCertificate(t *testing.T) {
	g := newGuard(t)
	a := withCertificate(g, "a")
	if !withCertificate(g, "a").HasCSRFToken(a.CSRFToken()) || withCertificate(g, "b").HasCSRFToken(a.CSRFToken()) {
		t.Error("the token does not count for exactly its owner")
	}
}
