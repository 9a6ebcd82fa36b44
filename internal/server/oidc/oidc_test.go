package oidc_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"coordd.dev/internal/server/oidc"
	"coordd.dev/internal/server/oidc/oidctest"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/hraft/hrafttest"
)

const subject = "system:serviceaccount:shop:web"

// A fixture is an issuer on an in-memory network, and a verifier that trusts it.
type fixture struct {
	*oidctest.Issuer
	t        *testing.T
	dir      string
	network  *hrafttest.Network
	source   oidc.Source
	handler  atomic.Pointer[http.HandlerFunc]
	log      testenv.Log
	keyring  *oidc.Keyring
	verifier *oidc.Verifier
}

func inBubble(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{Issuer: oidctest.New("https://issuer"), t: t, dir: t.TempDir(), network: hrafttest.NewNetwork()}
		f.source = oidc.Source{URL: f.URL, CAFile: f.write("ca.crt", string(f.CA))}
		l, err := f.network.Listen("issuer:443")
		if err != nil {
			t.Fatal(err)
		}
		f.handle(f.ServeHTTP)
		t.Cleanup(f.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (*f.handler.Load())(w, r) })))
		test(t, f)
	})
}

func (f *fixture) handle(h http.HandlerFunc) { f.handler.Store(&h) }

func (f *fixture) write(name, content string) string {
	path := filepath.Join(f.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		f.t.Fatal(err)
	}
	return path
}

// start simulates a node start or restart.
func (f *fixture) start() {
	if f.keyring != nil {
		f.keyring.Close()
	}
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if address != "issuer:443" {
			f.t.Errorf("connected to %s", address)
		}
		return f.network.Dial(ctx, "node:0", address)
	}
	f.keyring = oidc.NewKeyring(oidc.Config{Dir: filepath.Join(f.dir, "keys"), Dial: dial, Logger: slog.New(slog.NewTextHandler(&f.log, nil))})
	f.t.Cleanup(f.keyring.Close)
	f.verifier = f.keyring.Trust([]oidc.Issuer{{Name: "test", Source: f.source, Audience: oidctest.Audience, MaxLifetime: time.Hour}})
	time.Sleep(time.Second)
}

func (f *fixture) token() string { return f.Token(subject, time.Hour, nil) }

// Results for want.
const accepted, unavailable, unpublished, unlisted = "<nil>", "not available yet", "does not publish", "does not list its issuer"

func (f *fixture) want(token, result string) {
	f.t.Helper()
	_, err := f.verifier.Verify(token)
	if !strings.Contains(fmt.Sprint(err), result) || errors.Is(err, oidc.ErrUnavailable) != (result == unavailable) {
		f.t.Fatalf("got %v, want %s; status %v", err, result, f.verifier.Status())
	}
}

func TestKeyRotation(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.start()
		old := f.token()
		verified, _ := f.verifier.Verify(old)
		f.RotateRSA()
		f.want(f.token(), accepted) // the initial fetch does not count against the rate limit
		time.Sleep(time.Second)
		f.Rotate()
		f.want(f.token(), unavailable)
		time.Sleep(10 * time.Second)
		f.want(f.token(), accepted)
		f.want(old, accepted)

		f.Retire()
		time.Sleep(5*time.Minute + time.Second)
		if _, err := f.verifier.IssuerOf(verified); err == nil || errors.Is(err, oidc.ErrUnavailable) {
			t.Errorf("a token with a removed key: %v", err)
		}
		f.want(old, unpublished)
		time.Sleep(time.Second)
		f.want(old, unpublished) // needs no fetch, because the keys are newer than the token
	})
}

func TestUnknownKeysAreRateLimited(t *testing.T) {
	for _, down := range []bool{false, true} {
		inBubble(t, func(t *testing.T, f *fixture) {
			f.start()
			f.Down.Store(down)
			fetches := make(chan time.Time, 10_000)
			f.handle(func(w http.ResponseWriter, r *http.Request) {
				if strings.Contains(r.URL.Path, "well-known") {
					fetches <- time.Now()
				}
				f.ServeHTTP(w, r)
			})
			const rounds = 100
			var callers sync.WaitGroup
			for caller := range testenv.Size(500, 10_000) / rounds {
				callers.Go(func() {
					key := f.Key()
					for round := range rounds {
						key.KeyID = fmt.Sprint(caller, "-", round)
						if _, err := f.verifier.Verify(f.TokenWithKey(key, subject, time.Hour, nil)); err == nil {
							t.Error("accepted an unknown key ID")
						}
						time.Sleep(450 * time.Millisecond)
					}
				})
			}
			callers.Wait()
			f.want(f.token(), accepted)
			if len(fetches) != 5 {
				t.Fatalf("%d fetches in 45 s, want 5", len(fetches))
			}
			for last := <-fetches; len(fetches) > 0; {
				next := <-fetches
				if next.Sub(last) < 10*time.Second {
					t.Errorf("two fetches within %v", next.Sub(last))
				}
				last = next
			}
		})
	}
}

func TestOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.Down.Store(true)
		f.start()
		f.want(f.token(), unavailable)
		f.Down.Store(false)
		time.Sleep(11 * time.Second)
		fetched := f.verifier.Status()[0].Fetched

		f.Down.Store(true)
		time.Sleep(6 * time.Minute)
		f.start()
		f.want(f.token(), accepted)
		if s := f.verifier.Status()[0]; fetched.IsZero() || !s.Fetched.Equal(fetched) || s.Err == nil {
			t.Errorf("status %v, want an error and keys from %v", s, fetched)
		}

		stored, _ := filepath.Glob(filepath.Join(f.dir, "keys", "*"))
		f.write(filepath.Join("keys", filepath.Base(stored[0])), "corrupt")
		f.start()
		f.want(f.token(), unavailable)

		f.keyring.Trust(nil)
		before := f.Fetches.Load()
		if time.Sleep(time.Hour); f.Fetches.Load() != before {
			t.Error("a removed issuer was contacted")
		}
		if _, err := os.Stat(stored[0]); err == nil {
			t.Error("the keys of a removed issuer are still stored")
		}
	})
}

func TestFailedFetchesKeepTheKeys(t *testing.T) {
	reply := func(body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }
	}
	for want, handler := range map[string]http.HandlerFunc{
		"invalid character":      reply("<html>"),
		"up to 1 MiB":            reply(`{"issuer": "` + strings.Repeat("x", 1<<20) + `"}`),
		"must be identical":      reply(`{"issuer": "https://issuer/", "jwks_uri": "https://issuer", "keys": []}`),
		"not an HTTPS URL":       reply(`{"issuer": "https://issuer", "jwks_uri": "http://issuer"}`),
		"not a JSON Web Key Set": reply(`{"issuer": "https://issuer", "jwks_uri": "https://issuer"}`),
		"status 302":             http.RedirectHandler("http://issuer", http.StatusFound).ServeHTTP,
		"status 307":             http.RedirectHandler("/loop", http.StatusTemporaryRedirect).ServeHTTP,
		"deadline exceeded":      func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		inBubble(t, func(t *testing.T, f *fixture) {
			f.start()
			old, start := f.token(), time.Now()
			f.handle(handler)
			f.Rotate()
			f.want(f.token(), unavailable)
			f.want(f.token(), unavailable)
			if waited := time.Since(start); waited > 2*time.Second {
				t.Errorf("%s: the callers waited %v", want, waited)
			}
			f.keyring.AwaitFetches(t.Context())
			f.want(old, accepted)
			if err := f.verifier.Status()[0].Err; !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		})
	}
}

// The fixture's dialer fails the test if another host is contacted.
func TestKeysAndURLsInTokensAreIgnored(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.start()
		options := (&jose.SignerOptions{EmbedJWK: true}).WithHeader("jku", "https://elsewhere").WithHeader("x5u", "https://elsewhere")
		signer, _ := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: oidctest.New(f.URL).Key()}, options)
		token, err := jwt.Signed(signer).Claims(oidctest.Claims{"iss": f.URL, "sub": subject, "aud": oidctest.Audience, "exp": time.Now().Unix() + 60}).Serialize()
		if err != nil {
			t.Fatal(err)
		}
		f.want(token, unpublished)
		f.want(f.Token(subject, time.Hour, oidctest.Claims{"iss": "https://elsewhere"}), unlisted)
	})
}

func TestCAFileIsReread(t *testing.T) {
	inBubble(t, func(_ *testing.T, f *fixture) {
		f.write("ca.crt", string(oidctest.New(f.URL).CA))
		f.start()
		f.want(f.token(), unavailable)
		f.write("ca.crt", string(f.CA))
		time.Sleep(11 * time.Second)
		f.want(f.token(), accepted)
	})
}

func TestKeyFile(t *testing.T) {
	inBubble(t, func(_ *testing.T, f *fixture) {
		keys := strings.Replace(string(f.JWKS()), "[", `[{"kty": "future"}, {"kty": "oct", "k": "c2VjcmV0"},`, 1)
		f.source = oidc.Source{URL: f.URL, JWKSFile: f.write("jwks", "\ufeff"+keys)}
		f.start()
		withoutID := f.Key()
		withoutID.KeyID = ""
		f.want(f.TokenWithKey(withoutID, subject, time.Hour, nil), accepted)
		f.write("jwks", strings.Replace(keys, `"sig"`, `"enc"`, 1))
		time.Sleep(10 * time.Second)
		f.want(f.token(), unpublished)
	})
}

// The fixture's dialer fails the test if the pod's token could go to another host.
func TestKubernetes(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "issuer")
	t.Setenv("KUBERNETES_SERVICE_PORT", "443")
	inBubble(t, func(_ *testing.T, f *fixture) {
		f.URL, f.source = "https://elsewhere", oidc.Source{ServiceAccount: f.dir}
		f.handle(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Authorization") != "Bearer rotated" {
				http.Redirect(w, r, f.URL, http.StatusFound)
				return
			}
			f.ServeHTTP(w, r)
		})
		f.write("token", "initial")
		f.start()
		f.want(f.token(), unavailable)
		f.write("token", "rotated\n")
		time.Sleep(11 * time.Second)
		f.want(f.token(), accepted)
		f.Down.Store(true)
		f.start()
		f.want(f.token(), accepted)
		f.want(f.Token(subject, time.Hour, oidctest.Claims{"iss": "https://issuer"}), unlisted)
	})
}
