package app

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A fakeGitHub returns the status and body for a request. Status 0 makes the request hang.
type fakeGitHub func() (int, string)

func (f fakeGitHub) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get("Authorization") != "Bearer secret" || r.URL.RawQuery != "api-version=2.0&audience=a%26b" {
		return nil, fmt.Errorf("unexpected request for %v", r.URL)
	}
	code, body := f()
	if code == 0 {
		<-r.Context().Done()
		return nil, context.Cause(r.Context())
	}
	return &http.Response{StatusCode: code, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func (f fakeGitHub) tokens(t *testing.T) *githubTokens {
	a := App{Environ: []string{envAudience + "=a&b", envRequestToken + "=secret", envRequestURL + "=https://github.test/?api-version=2.0"}}
	g, err := newGitHubTokens(a.Getenv, f)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// tokenResponse returns a response with a token that lasts five minutes.
func tokenResponse(issued time.Time) string {
	claims := fmt.Appendf(nil, `{"iat": %d, "exp": %d}`, issued.Unix(), issued.Unix()+300)
	return `{"value": "e30.` + base64.RawURLEncoding.EncodeToString(claims) + `.secret"}`
}

func TestGitHubRefresh(t *testing.T) {
	for name, c := range map[string]struct {
		skew    time.Duration // of GitHub's clock
		outage  int           // the status between 100 s and 280 s
		want    []int         // when the first tokens are issued, in seconds
		reports int
	}{
		"healthy":    {0, 200, []int{0, 150, 300}, 0},
		"slow clock": {time.Hour, 200, []int{0, 150, 300}, 0},
		"fast clock": {-time.Hour, 200, []int{0, 30, 60}, 0},
		"outage":     {0, 503, []int{0, 282, 432}, 1},
		"rejections": {0, 403, []int{0, 282, 432}, 1},
		"silence":    {0, 0, []int{0, 282, 432}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var issued []int
			var latest string
			began, reports := time.Now(), 0
			g := fakeGitHub(func() (int, string) {
				now := int(time.Since(began).Seconds())
				if now > 100 && now < 280 && c.outage != 200 {
					return c.outage, ""
				}
				issued, latest = append(issued, now), tokenResponse(time.Now().Add(c.skew))
				return 200, latest
			}).tokens(t)
			checkToken := func() {
				if !strings.Contains(latest, `"`+g.token()+`"`) {
					t.Errorf("%s: the token is %q, want the one in %s", name, g.token(), latest)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Second)
			defer cancel()
			if err := g.fetchFirst(ctx, time.Second); err != nil {
				t.Fatal(err)
			}
			g.refresh(ctx, func(error) {
				reports++
				checkToken()
			})
			checkToken()
			if !slices.Equal(issued[:3], c.want) || reports != c.reports {
				t.Errorf("%s: got tokens at %v s and %d reports, want %v and %d", name, issued, reports, c.want, c.reports)
			}
		})
	}
}

func TestGitHubErrors(t *testing.T) {
	for _, c := range []struct {
		code       int
		body, want string
		retried    bool
	}{
		{403, "secret", "rejected with HTTP status 403", false},
		{302, "secret", "rejected with HTTP status 302", false},
		{429, "secret", "HTTP status 429", true},
		{502, "secret", "HTTP status 502", true},
		{0, "", "no response in time", false},
		{200, "<html>secret", "does not contain a JWT", true},
		{200, `{"value": "secret"}`, "does not contain a JWT", true},
		{200, `{"value": "e30.e30.secret"}`, "does not contain a JWT", true},
		{200, `{"value": "e30.e30.\nsecret"}`, "does not contain a token", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			requests := 0
			got := fmt.Sprint(fakeGitHub(func() (int, string) {
				requests++
				return c.code, c.body
			}).tokens(t).fetchFirst(t.Context(), 5*time.Second))
			if !strings.Contains(got, c.want) || strings.Contains(got, "secret") || requests > 1 != c.retried {
				t.Errorf("got %q after %d requests, want %+v", got, requests, c)
			}
		})
	}
}
