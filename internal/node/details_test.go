package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/server/oidc/oidctest"
)

// The issuer's keys are missing at first, then available, then broken, and finally of an unsupported type.
func TestNodeReportsIssuerKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, issuer := newCertDir(t), oidctest.New("https://issuer.test")
		w.writeFile("rights.json", []byte(`{
			"issuers": [{"name": "ci", "url": "https://issuer.test", "audience": "test", "jwks_file": "keys.json"}],
			"principals": [{"name": "monitor", "certificates": ["ops"], "workloads": [{"issuer": "ci", "claims": {"sub": "prometheus"}}],
				"rules": [{"kind": "cluster", "name": "*", "verbs": ["read"]}]}]}`))
		p := w.startInBubble(func(c *Config) { c.MetricsAuth, c.CredentialsFile = true, w.path("rights.json") })
		ops, jwt := w.clientConfig(w.issue(w.ca, "ops", validFor)), "Bearer "+issuer.Token("prometheus", time.Hour, oidctest.Claims{"aud": "test"})
		expect := func(path, authorization string, wantCode int, want string) {
			t.Helper()
			if code, response := p.getOver(t, ops, path, authorization); code != wantCode || !strings.Contains(response, want) {
				t.Errorf("%s returned %d, want %d and %q: %.2000s", path, code, wantCode, want, response)
			}
		}
		const metric = `coord_issuer_keys_timestamp_seconds{issuer="ci"} `
		expect("/readyz", "", http.StatusOK, "ok")
		expect("/metrics", "", http.StatusOK, metric+"0\n")
		expect("/metrics", jwt, http.StatusServiceUnavailable, "retry")
		expect("/v1/status", "", http.StatusOK, "keys.json")
		expect("/console/members", "", http.StatusOK, "no keys for issuer ci")

		w.writeFile("keys.json", issuer.JWKS())
		time.Sleep(15 * time.Second)
		synctest.Wait()
		fetched := p.issuers()[0].Fetched
		w.writeFile("keys.json", nil)
		time.Sleep(time.Minute)
		expect("/readyz", "", http.StatusOK, "ok")
		expect("/metrics", jwt, http.StatusOK, fmt.Sprint(metric, float64(fetched.Unix())))
		if got := p.details().GetIssuers()[0]; got.GetKeysAge().AsDuration() != time.Since(fetched) || got.GetError() == "" {
			t.Errorf("during the outage, the status is %v", got)
		}

		w.writeFile("keys.json", []byte(`{"keys": [{"kty": "OKP"}]}`))
		time.Sleep(15 * time.Second)
		expect("/metrics", "", http.StatusOK, metric+"0\n")
		expect("/v1/status", "", http.StatusOK, "not RSA or EC")
		expect("/console/members", "", http.StatusOK, "no keys for issuer ci")
	})
}
