package signin

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server/rights"
)

const (
	lifetime             = 12 * time.Hour // maximum duration of a console session; it ends sooner if its token expires
	sessionsPerPrincipal = 64
)

// ErrSignedOut means that the user has neither a console session nor a certificate.
var ErrSignedOut = errors.New("not signed in")

// Config configures a Guard.
type Config struct {
	Rights *rights.Rights // nil disables authentication
	Hosts  []string       // host names that browsers may use to reach the console; ports are ignored

	// InCertificate reports whether the node's certificate is valid for a host. Such hosts are allowed in addition to
	// Hosts. It is nil without TLS.
	InCertificate func(host string) bool

	// CookieName must differ between the nodes on one host, because cookies ignore the port.
	CookieName string
	CookiePath string
}

// A Guard identifies the users of the console. It is safe for concurrent use.
type Guard struct {
	cfg Config
	key []byte // HMAC key for CSRF tokens

	mu          sync.Mutex
	sessions    map[cookieHash]*session
	byPrincipal map[string][]cookieHash // each principal's sessions, oldest first
}

// A cookieHash is the key of a session. Hashing prevents timing attacks on the lookup.
type cookieHash [sha256.Size]byte

type session struct {
	token    string
	identity rights.Identity
	ends     time.Time

	cookie   string
	replaced cookieHash // the cookie that the browser had before it signed in
}

// New returns a Guard. It starts no goroutines and need not be closed.
func New(cfg Config) *Guard {
	return &Guard{cfg: cfg, key: []byte(rand.Text()), sessions: map[cookieHash]*session{}, byPrincipal: map[string][]cookieHash{}}
}

// A User is the sender of a request. Use [User.Check] to find out whether the user is signed in.
type User struct {
	Principal string // empty if the user has neither a token nor a recognized certificate
	Token     string // the token that the user signed in with, if any

	guard       *Guard
	cookie      string
	certificate string // the name in the client certificate, if any
}

// Identify returns the sender of a request. If the browser has no cookie yet, the response to a GET sets
// one. A token takes precedence over a certificate, as on the client port.
func (g *Guard) Identify(w http.ResponseWriter, r *http.Request) *User {
	u := &User{guard: g}
	if c, err := r.Cookie(g.cfg.CookieName); err == nil && c.Value != "" {
		u.cookie = c.Value
	} else if r.Method == http.MethodGet {
		u.cookie = rand.Text()
		g.setCookie(w, r, u.cookie)
	}
	if name, err := certs.Principal(r.TLS); err == nil {
		u.certificate = name
	}
	switch s := g.session(u.cookie); {
	case s != nil:
		u.Principal, u.Token = s.identity.Principal, s.token
	case g.cfg.Rights == nil:
		u.Principal = u.certificate
	case u.certificate != "":
		id, _ := g.cfg.Rights.AuthenticateCertificate(u.certificate) // Check reports the error
		u.Principal = id.Principal
	}
	return u
}

// Check returns nil if the user is currently signed in, or needs no credentials. Otherwise it returns
// ErrSignedOut, or an error that explains why the token or certificate was rejected.
func (u *User) Check() error {
	g := u.guard
	switch {
	case u.Token != "":
		return g.checkSession(u.cookie)
	case g.cfg.Rights == nil:
		return nil
	case u.certificate == "":
		return ErrSignedOut
	}
	id, err := g.cfg.Rights.AuthenticateCertificate(u.certificate)
	if err == nil && id.Principal != u.Principal {
		return ErrSignedOut
	}
	return err
}

// CSRFToken returns the CSRF token that the user's forms must include.
func (u *User) CSRFToken() string {
	mac := hmac.New(sha256.New, u.guard.key)
	fmt.Fprintf(mac, "%q %q", u.cookie, u.certificate)
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// HasCSRFToken reports whether value is the user's CSRF token, which proves that the form comes from a page that this
// process served to the user.
func (u *User) HasCSRFToken(value string) bool {
	return u.cookie != "" && hmac.Equal([]byte(value), []byte(u.CSRFToken()))
}

// SignIn starts a console session for the owner of a token, and ends the user's current session. It returns the errors
// of [rights.Rights.AuthenticateToken]. Config.Rights must not be nil. If the same request is sent twice, both
// responses set the cookie of the same session.
func (u *User) SignIn(w http.ResponseWriter, r *http.Request, token string) error {
	g := u.guard
	id, err := g.cfg.Rights.AuthenticateToken(token)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	replaced := hashOf(u.cookie)
	for _, key := range g.byPrincipal[id.Principal] {
		if s := g.sessions[key]; u.cookie != "" && s.replaced == replaced && s.token == token && time.Now().Before(s.ends) {
			g.setCookie(w, r, s.cookie)
			return nil
		}
	}
	g.end(replaced)
	if own := g.byPrincipal[id.Principal]; len(own) == sessionsPerPrincipal {
		g.end(own[0])
	}
	s := &session{token: token, identity: id, ends: time.Now().Add(lifetime), cookie: rand.Text(), replaced: replaced}
	g.setCookie(w, r, s.cookie)
	key := hashOf(s.cookie)
	g.sessions[key], g.byPrincipal[id.Principal] = s, append(g.byPrincipal[id.Principal], key)
	return nil
}

// SignedInWith reports whether the user's console session was started with a token.
func (u *User) SignedInWith(token string) bool {
	return u.Token != "" && hmac.Equal([]byte(u.Token), []byte(token))
}

// SignOut ends the user's console session, in all tabs.
func (u *User) SignOut(w http.ResponseWriter, r *http.Request) {
	u.guard.setCookie(w, r, rand.Text())
	u.guard.mu.Lock()
	defer u.guard.mu.Unlock()
	u.guard.end(hashOf(u.cookie))
}

// setCookie replaces the browser's cookie. The cookie uses SameSite=Lax, so that a user who follows a link in
// an alert is still signed in. This is safe because GET requests have no side effects.
func (g *Guard) setCookie(w http.ResponseWriter, r *http.Request, value string) {
	http.SetCookie(w, &http.Cookie{
		Name: g.cfg.CookieName, Value: value, Path: g.cfg.CookiePath,
		HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https",
	})
}

func hashOf(cookie string) cookieHash { return sha256.Sum256([]byte(cookie)) }

// session returns the console session for a cookie, or nil. The session may have expired.
func (g *Guard) session(cookie string) *session {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sessions[hashOf(cookie)]
}

// checkSession returns an error if a cookie's console session has ended. It also deletes the session, so
// that it cannot be resumed even if its token becomes valid again.
func (g *Guard) checkSession(cookie string) error {
	s := g.session(cookie)
	err := ErrSignedOut
	if s != nil && time.Now().Before(s.ends) {
		err = g.cfg.Rights.Revalidate(s.identity)
	}
	if err != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.end(hashOf(cookie))
	}
	return err
}

// end deletes a session, if it exists. The caller must hold g.mu.
func (g *Guard) end(key cookieHash) {
	s := g.sessions[key]
	if s == nil {
		return
	}
	delete(g.sessions, key)
	principal := s.identity.Principal
	g.byPrincipal[principal] = slices.DeleteFunc(g.byPrincipal[principal], func(k cookieHash) bool { return k == key })
}
