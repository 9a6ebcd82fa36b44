package node

import (
	"errors"
	"net/http"
	"strings"

	"coordd.dev/internal/certs"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/oidc"
	"coordd.dev/internal/server/rights"
)

// requireClusterRead implements --metrics-auth. It does not use the server's admission control, because
// metrics must also be available while the node has no server.
func (a *access) requireClusterRead(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		const hint = "; --metrics-auth requires a token or certificate with the read permission on cluster\n"
		id, err := a.authenticate(r)
		entry := audit.Entry{Principal: id.Principal, Workload: id.Workload, Address: hostOf(r.RemoteAddr), Method: r.Pattern}
		if err != nil {
			entry.Decision, entry.Reason = audit.Unauthenticated, err.Error()
			a.audit.Record(entry)
			if errors.Is(err, oidc.ErrUnavailable) {
				reply(w, http.StatusServiceUnavailable, entry.Reason+"; retry later\n")
				return
			}
			w.Header().Set("WWW-Authenticate", `Bearer realm="coordd"`)
			reply(w, http.StatusUnauthorized, entry.Reason+hint)
			return
		}
		cluster := rights.Resource{Kind: rights.Cluster}
		entry.Verb, entry.Resource = rights.Read.String(), cluster.String()
		if allowed, why := a.rights.Authorize(id.Principal, rights.Read, cluster); !allowed {
			entry.Decision, entry.Reason = audit.Refused, why
			a.audit.Record(entry)
			reply(w, http.StatusForbidden, why+hint)
			return
		}
		if a.audit.RecordsAll() {
			entry.Decision = audit.Allowed
			a.audit.Record(entry)
		}
		next.ServeHTTP(w, r)
	})
}

// authenticate identifies the sender of a request. As in the API, a token takes precedence over a certificate.
func (a *access) authenticate(r *http.Request) (rights.Identity, error) {
	if header := r.Header.Get("Authorization"); header != "" {
		scheme, token, _ := strings.Cut(header, " ")
		if !strings.EqualFold(scheme, "Bearer") {
			return rights.Identity{}, errors.New(`the authorization header must be "Bearer" followed by one token`)
		}
		return a.rights.AuthenticateToken(strings.TrimSpace(token))
	}
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return rights.Identity{}, errors.New("no credentials")
	}
	name, err := certs.Principal(r.TLS)
	if err != nil {
		return rights.Identity{}, err
	}
	return a.rights.AuthenticateCertificate(name)
}
