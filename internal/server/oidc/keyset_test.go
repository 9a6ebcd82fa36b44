package oidc_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"coordd.dev/internal/server/oidc"
	"coordd.dev/internal/server/oidc/oidctest"
	"coordd.dev/internal/testenv"
)

// publish makes the issuer serve the given key set instead of its own.
func (f *fixture) publish(keys string) {
	f.handle(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/jwks") {
			fmt.Fprint(w, keys)
			return
		}
		f.ServeHTTP(w, r)
	})
}

// inPod is like inBubble, but the issuer is the pod's API server and advertises https://old.invalid.
func inPod(t *testing.T, test func(*testing.T, *fixture)) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "issuer") // on the in-memory network
	t.Setenv("KUBERNETES_SERVICE_PORT", "443")
	inBubble(t, func(t *testing.T, f *fixture) {
		f.URL, f.source = "https://old.invalid", oidc.Source{ServiceAccount: f.dir}
		f.write("token", "pod")
		test(t, f)
	})
}

func TestAcceptedKeyFormats(t *testing.T) {
	for _, members := range []string{`"use":"jwt-svid"`, `"x5c":["MAA="]`, `"x5t":"wrong"`, `"x5u":"%"`} {
		inBubble(t, func(_ *testing.T, f *fixture) {
			f.publish(strings.Replace(string(f.JWKS()), `"use":"sig"`, members, 1))
			f.start()
			f.want(f.token(), accepted)
		})
	}
}

func TestSkippedKeysAreLoggedOnce(t *testing.T) {
	for key, want := range map[string]string{
		`{"kty": "EC", "use": "x509-svid"}`:        `key 1: its use is \"x509-svid\"`,
		`{"kty": "OKP", "kid": "k"}`:               `key \"k\": its type is \"OKP\"`,
		`{"kty": "RSA", "alg": "PS256"}`:           `its algorithm is \"PS256\", not RS256`,
		`{"kty": "EC", "crv": "P-384"}`:            `its curve is \"P-384\"`,
		`{"kty": "RSA", "n": "gAAA", "e": "AQAB"}`: "it has 24 bits",
		`{"kty": "RSA"}`:                           "it is malformed",
		`7`:                                        "it is not a well-formed JSON Web Key",
	} {
		inBubble(t, func(t *testing.T, f *fixture) {
			f.publish(strings.Replace(string(f.JWKS()), "[", "["+key+",", 1))
			f.start()
			time.Sleep(11 * time.Minute)
			f.want(f.token(), accepted)
			if s := f.verifier.Status()[0]; f.log.Count(want) != 1 || s.Err != nil {
				t.Errorf("%s: status %v, want no error and one line with %s:\n%s", key, s, want, &f.log)
			}
		})
	}
}

func TestIssuerWithoutUsableKeys(t *testing.T) {
	for _, reason := range []string{"", `its use is "enc"`} {
		inBubble(t, func(t *testing.T, f *fixture) {
			f.start()
			old, keys := f.token(), `{"keys": []}`
			if reason != "" {
				keys = strings.Replace(string(f.JWKS()), `"sig"`, `"enc"`, 1)
			}
			f.publish(keys)
			for starts := 1; starts <= 2; starts++ {
				time.Sleep(11 * time.Minute)
				f.want(old, unpublished)
				f.want(old, reason)
				if s := f.verifier.Status()[0]; !s.Fetched.IsZero() || s.Err == nil || !strings.Contains(s.Err.Error(), reason) {
					t.Errorf("status %v, want no keys and an error with %q", s, reason)
				}
				if f.log.Count("all its tokens are rejected") != starts || f.log.Count("fetched the keys") != 1 {
					t.Errorf("after %d starts, the log is:\n%s", starts, &f.log)
				}
				f.start()
			}
			f.handle(f.ServeHTTP)
			f.want(old, accepted)
			if s := f.verifier.Status()[0]; s.Fetched.IsZero() || s.Err != nil {
				t.Errorf("status %v after the keys are back", s)
			}
		})
	}
}

func TestKeyIsReplacedUnderTheSameID(t *testing.T) {
	inBubble(t, func(_ *testing.T, f *fixture) {
		f.start()
		old, next := f.token(), oidctest.New(f.URL)
		key := next.Key()
		key.KeyID = f.Key().KeyID
		token := f.TokenWithKey(key, subject, time.Hour, nil)
		f.want(token, "signature is invalid")

		time.Sleep(time.Second)
		f.publish(strings.Replace(string(next.JWKS()), next.Key().KeyID, key.KeyID, 1))
		f.want(token, "signature is invalid") // the rate limit delays the fetch
		time.Sleep(9 * time.Second)
		f.want(token, accepted)
		f.want(old, "signature is invalid")
	})
}

func TestBadTokensDoNotDelayKeyRotation(t *testing.T) {
	inPod(t, func(_ *testing.T, f *fixture) {
		f.start()
		next := oidctest.New(f.URL)
		wrongKey := next.Key()
		wrongKey.KeyID = f.Key().KeyID
		for range 3 {
			time.Sleep(time.Second)
			f.want(f.TokenWithKey(wrongKey, subject, time.Hour, nil), "signature is invalid")
			f.want(f.Token(subject, time.Hour, oidctest.Claims{"iss": "https://other.invalid"}), unlisted)
		}
		f.publish(string(next.JWKS()))
		f.want(next.Token(subject, time.Hour, nil), accepted)
	})
}

func TestKubernetesIssuerChange(t *testing.T) {
	inPod(t, func(t *testing.T, f *fixture) {
		from := func(iss string) string { return f.Token(subject, time.Hour, oidctest.Claims{"iss": iss}) }
		f.start()
		old := f.token()
		verified, _ := f.verifier.Verify(old)
		f.URL = "https://new.invalid"
		f.want(f.token(), accepted)
		f.want(old, accepted)
		if _, err := f.verifier.IssuerOf(verified); err != nil {
			t.Errorf("an open stream lost its token: %v", err)
		}
		f.want(from("https://never.invalid"), unlisted)
		f.want(oidctest.New("https://old.invalid").Token(subject, time.Hour, nil), unpublished)

		time.Sleep(59 * time.Minute)
		f.Down.Store(true)
		f.start()
		late := from("https://old.invalid") // from an API server that has not been reconfigured yet
		f.want(old, accepted)
		f.want(late, accepted)

		f.Down.Store(false)
		time.Sleep(2 * time.Minute)
		f.start() // must not extend the overlap
		f.want(late, accepted)
		f.want(from("https://old.invalid"), unlisted)
		f.want(f.Token(subject, time.Hour, oidctest.Claims{"iss": "https://old.invalid", "iat": nil}), unlisted)
	})
}

func TestIssuerChangesWhileTheNodeIsDown(t *testing.T) {
	inPod(t, func(t *testing.T, f *fixture) {
		f.start()
		old := f.token()
		f.keyring.Close()
		f.URL = "https://new.invalid"
		f.start()
		f.want(old, accepted)
		f.want(f.token(), accepted)

		// Release 0.5.0 decodes the stored keys into this type.
		var stored struct {
			Issuer  string            `json:"issuer"`
			Fetched time.Time         `json:"fetched"`
			Keys    []jose.JSONWebKey `json:"keys"`
		}
		files, _ := filepath.Glob(filepath.Join(f.dir, "keys", "*"))
		data, err := os.ReadFile(files[0])
		testenv.Must(t, err)
		if err := json.Unmarshal(data, &stored); err != nil || stored.Issuer != f.URL || stored.Fetched.IsZero() || len(stored.Keys) != 1 {
			t.Errorf("release 0.5.0 reads %s as %v, %v", data, stored, err)
		}
	})
}

// During a rollout, successive fetches can reach API servers with different issuers.
func TestIssuerAlternates(t *testing.T) {
	inPod(t, func(_ *testing.T, f *fixture) {
		f.start()
		first := f.token()
		f.URL = "https://middle.invalid"
		for i := range 12 {
			time.Sleep(10 * time.Second)
			f.start()
			f.want(first, accepted)
			f.keyring.Close()
			f.URL = fmt.Sprintf("https://%d.invalid", i%2)
		}
	})
}

func TestBadTokensAreRateLimited(t *testing.T) {
	inPod(t, func(t *testing.T, f *fixture) {
		f.start()
		wrongKey := oidctest.New(f.URL).Key()
		wrongKey.KeyID = f.Key().KeyID
		valid, before := f.token(), f.Fetches.Load()
		for i := range 100 {
			for _, token := range []string{
				f.Token(subject, time.Hour, oidctest.Claims{"iss": fmt.Sprint("https://", i, ".invalid")}),
				f.TokenWithKey(wrongKey, subject, time.Hour, nil),
			} {
				if _, err := f.verifier.Verify(token); err == nil {
					t.Fatal("accepted a bad token")
				}
			}
			f.want(valid, accepted)
			time.Sleep(450 * time.Millisecond)
		}
		if n := f.Fetches.Load() - before; n != 5 {
			t.Errorf("%d fetches in 45 s, want 5", n)
		}
	})
}

func TestSlowFetchDoesNotDelayValidTokens(t *testing.T) {
	inPod(t, func(t *testing.T, f *fixture) {
		f.start()
		f.handle(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		f.want(f.Token(subject, time.Hour, oidctest.Claims{"iss": "https://new.invalid"}), unlisted)
		start := time.Now()
		if f.want(f.token(), accepted); time.Since(start) > 0 {
			t.Errorf("a valid token waited %v", time.Since(start))
		}
	})
}
