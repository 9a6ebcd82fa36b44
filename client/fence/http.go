package fence

import (
	"fmt"
	"net/http"

	"coordd.dev/client"
	"coordd.dev/client/fence/internal/tokenheader"
)

// Header is the HTTP header in which [Transport] sends a fencing token, as a decimal number.
// Package fence/grpcfence uses metadata with the same name in lower case.
//
// Accept the header only from callers that you trust. A forged token with a great number would lock
// everybody else out of the resource.
const Header = "Fencing-Token"

// Transport is an http.RoundTripper that sends the fencing token of the request's context in
// [Header]. It uses the token that [client.TokenFrom] returns. Requests without a token are sent
// unchanged.
//
// If the server redirects the request, the new target receives the token too.
type Transport struct {
	Base http.RoundTripper // sends the requests; nil stands for http.DefaultTransport
}

// RoundTrip implements http.RoundTripper. If r already has a [Header], the token of its context
// replaces it.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	if token, _ := client.TokenFrom(r.Context()); token != 0 {
		r = r.Clone(r.Context()) // a RoundTripper must not change the request of its caller
		if r.Header == nil {
			r.Header = make(http.Header)
		}
		r.Header.Set(Header, token.String())
	}
	return base.RoundTrip(r)
}

// Handler returns a handler that reads the fencing token of each request from [Header] and calls
// next. There, [client.TokenFrom] returns the token from the request's context.
//
// Handler does not check whether the token is stale; next must do that where it writes, and where a
// holder reads. A request without the header has no token, which every check refuses. If the header is
// malformed or occurs twice, Handler answers with status 400.
func Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, ok, err := tokenheader.Parse(r.Header.Values(Header))
		if err != nil {
			http.Error(w, fmt.Sprintf("header %s: %v", Header, err), http.StatusBadRequest)
			return
		}
		if ok {
			r = r.WithContext(client.ContextWithToken(r.Context(), token))
		}
		next.ServeHTTP(w, r)
	})
}
