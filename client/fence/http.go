package fence

import (
	"fmt"
	"net/http"

	"coordd.dev/client"
	"coordd.dev/client/fence/internal/tokenheader"
)

// Header is the HTTP header in which [Transport] sends the fencing token as a decimal number. Package
// fence/grpcfence uses the same name, in lowercase, as its metadata key.
//
// Accept this header only from trusted callers. A very high forged token would lock everyone else out
// of the resource.
const Header = "Fencing-Token"

// Transport is an [http.RoundTripper] that copies the fencing token from the request's context (see
// [client.TokenFrom]) to [Header]. Requests without a token are sent unchanged.
//
// If the server redirects the request, the new target receives the token too.
type Transport struct {
	Base http.RoundTripper // the underlying transport; nil means http.DefaultTransport
}

// RoundTrip implements [http.RoundTripper]. The context's token replaces any existing [Header] value.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	if token, _ := client.TokenFrom(r.Context()); token != 0 {
		r = r.Clone(r.Context()) // a RoundTripper must not modify the caller's request
		if r.Header == nil {
			r.Header = make(http.Header)
		}
		r.Header.Set(Header, token.String())
	}
	return base.RoundTrip(r)
}

// Handler returns middleware that copies the fencing token from [Header] to the request's context. The
// wrapped handler can retrieve the token with [client.TokenFrom]. If the header is malformed or
// repeated, the middleware responds with status 400.
//
// Handler does not check whether the token is stale. The next handler must do so whenever it reads or
// writes on behalf of a lock holder. A request without the header is passed through, but fails any
// fencing check.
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
