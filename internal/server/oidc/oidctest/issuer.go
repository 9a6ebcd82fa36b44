package oidctest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"coordd.dev/internal/rpc/certs"
)

// Audience is the default "aud" claim.
const Audience = "coordd"

const keysPath = "/openid/v1/jwks"

// Claims override a token's default claims. A nil value removes the claim.
type Claims = map[string]any

// An Issuer signs tokens and serves its keys. It is safe for concurrent use, and panics on errors.
type Issuer struct {
	URL string // the "iss" claim
	CA  []byte // the PEM certificate that clients of Serve must trust

	Down    atomic.Bool  // makes every request fail with status 503
	Fetches atomic.Int64 // counts discovery requests, including failed ones

	certificate tls.Certificate

	mu   sync.Mutex
	keys []jose.JSONWebKey // the last key is used to sign tokens
}

// New returns an issuer with one ES256 key. Its URL has the form https://host or https://host:port.
func New(issuerURL string) *Issuer {
	from, until := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	ca := must(certs.NewAuthority("issuer CA", from, until))
	pair := must(ca.Issue(certs.Subject{Name: "issuer", Hosts: []string{must(url.Parse(issuerURL)).Hostname()}, NotBefore: from, NotAfter: until}))
	i := &Issuer{URL: issuerURL, CA: ca.Cert, certificate: must(tls.X509KeyPair(pair.Cert, pair.Key))}
	i.Rotate()
	return i
}

// Rotate publishes a new ES256 key and immediately starts signing with it. Older keys remain published.
func (i *Issuer) Rotate() { i.add(jose.ES256, must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))) }

// RotateRSA is like Rotate, but for an RS256 key.
func (i *Issuer) RotateRSA() { i.add(jose.RS256, must(rsa.GenerateKey(rand.Reader, 2048))) }

func (i *Issuer) add(alg jose.SignatureAlgorithm, key crypto.Signer) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys = append(i.keys, jose.JSONWebKey{Key: key, KeyID: rand.Text(), Algorithm: string(alg), Use: "sig"})
}

// Retire stops publishing all keys except the newest.
func (i *Issuer) Retire() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys = i.keys[len(i.keys)-1:]
}

// Key returns the private key that currently signs tokens.
func (i *Issuer) Key() jose.JSONWebKey {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.keys[len(i.keys)-1]
}

// Token returns a JWT that is valid from now on. Its expiry time is rounded down to a second.
func (i *Issuer) Token(subject string, lifetime time.Duration, overrides Claims) string {
	return i.TokenWithKey(i.Key(), subject, lifetime, overrides)
}

// TokenWithKey is like Token, but signs with any key.
func (i *Issuer) TokenWithKey(key jose.JSONWebKey, subject string, lifetime time.Duration, overrides Claims) string {
	now := time.Now()
	claims := Claims{"iss": i.URL, "sub": subject, "aud": []string{Audience}, "iat": now.Unix(), "nbf": now.Unix(), "exp": now.Add(lifetime).Unix()}
	maps.Copy(claims, overrides)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(key.Algorithm), Key: key}, nil))
	return must(jwt.Signed(signer).Claims(claims).Serialize())
}

// JWKS returns the published keys as a JSON Web Key Set.
func (i *Issuer) JWKS() []byte {
	i.mu.Lock()
	defer i.mu.Unlock()
	var set jose.JSONWebKeySet
	for _, key := range i.keys {
		set.Keys = append(set.Keys, key.Public())
	}
	return must(json.Marshal(set))
}

// ServeHTTP serves the discovery metadata and the keys.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	discovery := r.URL.Path == "/.well-known/openid-configuration"
	if discovery {
		i.Fetches.Add(1)
	}
	switch {
	case i.Down.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case discovery:
		_, _ = w.Write(must(json.Marshal(map[string]string{"issuer": i.URL, "jwks_uri": i.URL + keysPath})))
	case r.URL.Path == keysPath:
		_, _ = w.Write(i.JWKS())
	default:
		http.NotFound(w, r)
	}
}

// Serve serves HTTPS with the issuer's certificate until stop is called. The handler is usually the issuer itself.
func (i *Issuer) Serve(l net.Listener, handler http.Handler) (stop func()) {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)}
	var running sync.WaitGroup
	running.Go(func() {
		_ = server.Serve(tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{i.certificate}}))
	})
	return func() {
		_ = server.Close()
		running.Wait()
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
