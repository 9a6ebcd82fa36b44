package app

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/endpoint"
)

const (
	envAudience = "COORD_TOKEN_AUDIENCE"

	// GitHub Actions sets these in jobs that may request ID tokens.
	envRequestURL   = "ACTIONS_ID_TOKEN_REQUEST_URL"
	envRequestToken = "ACTIONS_ID_TOKEN_REQUEST_TOKEN"

	permissionHint = `run coordctl in a GitHub Actions job that has the permission "id-token: write"`

	fetchTimeout     = 10 * time.Second
	minFetchBackoff  = 250 * time.Millisecond
	maxFetchBackoff  = 5 * time.Second
	maxResponseBytes = 64 << 10
)

var (
	errRequestRejected = errors.New("the request was rejected")
	errNoIDToken       = errors.New("the response does not contain a JWT with an expiry time")
)

// githubTokens fetches the ID tokens of a GitHub Actions job. It keeps them in memory only, and its
// errors include neither tokens nor response bodies.
type githubTokens struct {
	transport    http.RoundTripper // unlike http.Client, it never follows a redirect
	url          string
	requestToken string
	latest       atomic.Pointer[idToken]
}

type idToken struct {
	value        string
	refreshAfter time.Duration // measured from when the token was received
}

func newGitHubTokens(getenv func(string) string, transport http.RoundTripper) (*githubTokens, error) {
	for _, name := range []string{envRequestURL, envRequestToken} {
		if getenv(name) == "" {
			return nil, fmt.Errorf("%s is set, but %s is not", envAudience, name)
		}
	}
	u, err := url.Parse(getenv(envRequestURL))
	if err != nil || u.Scheme != "https" && (u.Scheme != "http" || !endpoint.IsLoopback(u.Hostname())) {
		return nil, errors.New(envRequestURL + " is not an HTTPS URL")
	}
	query := u.Query()
	query.Set("audience", getenv(envAudience))
	u.RawQuery = query.Encode()
	return &githubTokens{transport: transport, url: u.String(), requestToken: getenv(envRequestToken)}, nil
}

// token returns the latest token, even if it has expired. The node then rejects the call and says why.
func (g *githubTokens) token() string { return g.latest.Load().value }

// fetchFirst retries until it has a token, GitHub rejects the request, or the timeout expires.
func (g *githubTokens) fetchFirst(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, ErrNoAnswer)
	defer cancel()
	for backoff := minFetchBackoff; ; backoff = min(2*backoff, maxFetchBackoff) {
		err := g.fetch(ctx)
		if err == nil || errors.Is(err, errRequestRejected) || !sleep.For(ctx, backoff) {
			return err
		}
	}
}

// refresh replaces each token halfway through its lifetime, until ctx is done. It retries after any
// error, and reports the first error of each outage.
func (g *githubTokens) refresh(ctx context.Context, report func(error)) {
	var backoff time.Duration
	for sleep.For(ctx, cmp.Or(backoff, g.latest.Load().refreshAfter)) {
		switch err := g.fetch(ctx); {
		case err == nil, ctx.Err() != nil:
			backoff = 0
		case backoff == 0:
			report(err)
			backoff = minFetchBackoff
		default:
			backoff = min(2*backoff, maxFetchBackoff)
		}
	}
}

// fetch makes one attempt to replace the latest token.
func (g *githubTokens) fetch(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, fetchTimeout, ErrNoAnswer)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, g.url, nil)
	if err != nil {
		return err
	}
	req.Close = true // a retry must not reuse a connection that has stopped responding
	req.Header.Set("Authorization", "Bearer "+g.requestToken)
	req.Header.Set("Accept", "application/json")
	resp, err := g.transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch code := resp.StatusCode; {
	case code >= http.StatusInternalServerError, code == http.StatusTooManyRequests, code == http.StatusRequestTimeout:
		return fmt.Errorf("HTTP status %d", code)
	case code != http.StatusOK:
		return fmt.Errorf("%w with HTTP status %d", errRequestRejected, code)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return fmt.Errorf("read response: %w", err)
	}
	token, err := parseIDToken(body)
	if err == nil {
		g.latest.Store(token)
	}
	return err
}

// parseIDToken decodes GitHub's response. It leaves the verification of the token to the nodes.
func parseIDToken(body []byte) (*idToken, error) {
	var response struct {
		Value string `json:"value"`
	}
	if json.Unmarshal(body, &response) != nil || strings.Count(response.Value, ".") != 2 {
		return nil, errNoIDToken
	}
	value, err := endpoint.ParseToken("the response", response.Value)
	if err != nil {
		return nil, err
	}
	claims := struct {
		IssuedAt float64 `json:"iat"`
		Expiry   float64 `json:"exp"`
	}{IssuedAt: float64(time.Now().Unix())}
	payload, err := base64.RawURLEncoding.DecodeString(strings.Split(value, ".")[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil || claims.Expiry <= claims.IssuedAt {
		return nil, errNoIDToken
	}
	// The remaining time depends on the local clock, which might be wrong. Keep the refresh delay between a
	// tenth and half of the token's lifetime.
	expiry := time.Unix(int64(claims.Expiry), 0)
	lifetime := expiry.Sub(time.Unix(int64(claims.IssuedAt), 0))
	return &idToken{value, max(min(time.Until(expiry), lifetime)/2, lifetime/10, minFetchBackoff)}, nil
}
