package node

import (
	"errors"
	"net/http"
	"strings"

	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/oidc"
	"coordd.dev/internal/server/rights"
)

// This file applies the credentials file to /metrics and /debug/pprof. It does not use the server's admission control,
// because both must also be available while the node has no server.

// filterNames serves the metrics to every caller, with only the names that the caller may see. Credentials that match
// no principal are treated as none, so that the scraper's alerts keep working.
func (a *access) filterNames(metrics *metricsHandler) http.Handler {
	if a.rights == nil {
		return metrics
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, err := a.authenticate(r)
		if err != nil && r.Header.Get("Authorization") != "" { // the response reveals whether a token is valid
			entry := auditEntry(r, id)
			entry.Decision, entry.Reason = audit.Unauthenticated, err.Error()
			a.audit.Record(entry)
		}
		if err != nil {
			id = rights.Identity{}
		}
		metrics.showing(a.namesFor(id.Principal)).ServeHTTP(w, r)
	})
}

// namesFor returns the filter for a principal, or for an unknown caller if principal is empty. The read permission on
// the cluster covers all names in the metrics, except for channels that a deny rule hides.
func (a *access) namesFor(principal string) nameFilter {
	readsCluster, _ := a.rights.Authorize(principal, rights.Read, rights.Resource{Kind: rights.Cluster})
	return func(label, name string) bool {
		switch label {
		case labelChannel:
			return a.rights.MayMonitor(principal, name)
		case labelClient:
			client := quota.Client(name)
			return readsCluster || client == quota.Cluster || principal != "" && client.Principal() == principal
		}
		return principal != "" // Status shows the issuers to every principal
	}
}

// requireClusterRead rejects callers without the read permission on the cluster, if there is a credentials file.
func (a *access) requireClusterRead(next http.Handler) http.Handler {
	if a.rights == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		const hint = "; this path requires a token or certificate with the read permission on cluster\n"
		id, err := a.authenticate(r)
		entry := auditEntry(r, id)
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

func auditEntry(r *http.Request, id rights.Identity) audit.Entry {
	return audit.Entry{Principal: id.Principal, Workload: id.Workload, Address: hostOf(r.RemoteAddr), Method: r.Pattern}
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
