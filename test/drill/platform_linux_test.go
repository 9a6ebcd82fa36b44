package drill

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server/oidc/oidctest"
	"coordd.dev/internal/testenv"
)

const (
	tokenLifetime       = 10 * time.Second
	certificateLifetime = 45 * time.Second
	subject             = "jobs:drill"
	requestToken        = "secret-of-the-github-job"
)

// A platform gives the programs short-lived credentials. It replaces their files as the kubelet does,
// and serves a token endpoint like that of GitHub Actions. Both keep working while the issuer is down.
type platform struct {
	issuer   *oidctest.Issuer
	github   *httptest.Server
	requests atomic.Int64 // to github
	stopped  atomic.Bool  // no more tokens are issued

	mu     sync.Mutex
	tokens []string // all that were issued
}

// startPlatform also makes the site's credentials file trust the issuer.
func startPlatform(s *site) *platform {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(s.t, err)
	p := &platform{issuer: oidctest.New("https://" + listener.Addr().String())}
	s.t.Cleanup(p.issuer.Serve(listener, p.issuer))
	p.github = httptest.NewServer(http.HandlerFunc(p.serveToken))
	s.t.Cleanup(p.github.Close)
	s.write("issuer.pem", string(p.issuer.CA))
	s.write("credentials.json", fmt.Sprintf(`{
		"issuers": [{"name": "ci", "url": %q, "audience": %q, "ca_file": %q, "clock_skew": "0s"}],
		"principals": [
			{"name": "operator", "tokens": [%s], "rules": [{"kind": "*", "name": "*", "verbs": ["admin"]}]},
			{"name": "app", "workloads": [{"issuer": "ci", "claims": {"sub": %q}}],
			 "rules": [{"kind": "*", "name": "app/*", "verbs": ["read", "acquire"]}]}
		]}`, p.issuer.URL, oidctest.Audience, s.path("issuer.pem"), s.hashes["operator"], subject))

	ca, err := certs.ReadAuthority(s.path("first/ca.pem"), s.path("first/ca-key.pem"))
	testenv.Must(s.t, err)
	s.repeat(certificateLifetime/2, func() error {
		pair, err := ca.Issue(certs.Subject{Name: "app", NotBefore: time.Now(), NotAfter: time.Now().Add(certificateLifetime)})
		return errors.Join(err, replaceFile(s.path("app.pem"), string(pair.Cert)+string(pair.Key)))
	})
	s.repeat(time.Second, func() error { // often, so that the drill tolerates a stall of almost a lifetime
		if p.stopped.Load() {
			return nil
		}
		return replaceFile(s.path("app.token"), p.token(oidctest.Audience))
	})
	return p
}

// repeat calls f now, and then periodically until the test ends.
func (s *site) repeat(interval time.Duration, f func() error) {
	testenv.Must(s.t, f())
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	running.Go(func() {
		for {
			select {
			case <-s.t.Context().Done():
				return
			case <-time.After(interval):
			}
			if err := f(); err != nil {
				s.t.Error(err)
			}
		}
	})
}

// token issues a token that is close to the size limit of 8 KiB.
func (p *platform) token(audience string) string {
	token := p.issuer.Token(subject, tokenLifetime, oidctest.Claims{"aud": audience, "padding": strings.Repeat("x", 5700)})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tokens = append(p.tokens, token)
	return token
}

// serveToken fails every fifth request.
func (p *platform) serveToken(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Header.Get("Authorization") != "Bearer "+requestToken:
		w.WriteHeader(http.StatusUnauthorized)
	case p.stopped.Load(), p.requests.Add(1)%5 == 0:
		w.WriteHeader(http.StatusServiceUnavailable)
	default:
		fmt.Fprintf(w, `{"value": %q}`, p.token(r.URL.Query().Get("audience")))
	}
}

// githubEnvironment returns the variables that make coordctl fetch its own tokens.
func (p *platform) githubEnvironment() []string {
	return []string{
		"COORD_TOKEN_FILE=", "COORD_TOKEN=", "COORD_TOKEN_AUDIENCE=" + oidctest.Audience,
		"ACTIONS_ID_TOKEN_REQUEST_URL=" + p.github.URL + "/?api-version=2.0", "ACTIONS_ID_TOKEN_REQUEST_TOKEN=" + requestToken,
	}
}

// secrets returns the strings that must never be printed. They include each token's header and signature, to
// detect truncated tokens too.
func (p *platform) secrets() map[string]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	secrets := map[string]bool{requestToken: true}
	for _, token := range p.tokens {
		parts := strings.Split(token, ".")
		secrets[parts[0]], secrets[parts[2]] = true, true
	}
	return secrets
}
