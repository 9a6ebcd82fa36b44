package node

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

func TestHiddenSeriesAreTheMostSevere(t *testing.T) {
	registry := prometheus.NewRegistry()
	gauge := func(name string, labels ...string) *prometheus.GaugeVec {
		g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name}, labels)
		registry.MustRegister(g)
		return g
	}
	used, limit := gauge("coord_quota_used", labelClient, "resource"), gauge("coord_quota_limit", labelClient, "resource")
	for _, q := range []struct {
		client, resource string
		used, limit      float64
	}{{"a", "maps", 50, 1000}, {"b", "maps", 9, 10}, {"c", "maps", 90, 100}, {"a", "holds", 1, 5}, {"open", "maps", 2, 2}} {
		used.WithLabelValues(q.client, q.resource).Set(q.used)
		limit.WithLabelValues(q.client, q.resource).Set(q.limit)
	}
	depth, keys := gauge("coord_queue_depth", labelChannel), gauge("coord_issuer_keys_timestamp_seconds", labelIssuer)
	stalled, running := gauge("coord_queue_stalled_seconds", labelChannel), gauge("coord_queue_running", labelChannel)
	for name, value := range map[string]float64{"a": 3, "b": 7, "c": 2, hiddenName: 4, "open": 1} {
		depth.WithLabelValues(name).Set(value)
		keys.WithLabelValues(name).Set(value)
		stalled.WithLabelValues(name).Set(value)
		running.WithLabelValues(name).Set(7 - value)
	}

	h := newMetricsHandler(registry)
	all := scrape(t.Context(), h)
	filtered := scrape(t.Context(), h.showing(func(_, name string) bool { return name == "open" || name == hiddenName }))
	want := []string{
		`coord_issuer_keys_timestamp_seconds{issuer="(hidden)"} 2`,
		`coord_issuer_keys_timestamp_seconds{issuer="open"} 1`,
		`coord_queue_depth{channel="(hidden)"} 7`,
		`coord_queue_depth{channel="open"} 1`,
		`coord_queue_running{channel="(hidden)"} 0`,
		`coord_queue_running{channel="open"} 6`,
		`coord_queue_stalled_seconds{channel="(hidden)"} 7`,
		`coord_queue_stalled_seconds{channel="open"} 1`,
		`coord_quota_limit{client="(hidden)",resource="holds"} 5`,
		`coord_quota_limit{client="(hidden)",resource="maps"} 10`,
		`coord_quota_limit{client="open",resource="maps"} 2`,
		`coord_quota_used{client="(hidden)",resource="holds"} 1`,
		`coord_quota_used{client="(hidden)",resource="maps"} 9`,
		`coord_quota_used{client="open",resource="maps"} 2`,
	}
	if diff := cmp.Diff(want, regexp.MustCompile(`(?m)^coord_.*$`).FindAllString(filtered, -1)); diff != "" {
		t.Errorf("the filtered series differ (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(all, scrape(t.Context(), h)); diff != "" {
		t.Errorf("filtering has changed the next scrape (-before +after):\n%s", diff)
	}
}

func TestFailedScrapeHidesNames(t *testing.T) {
	registry, desc := prometheus.NewRegistry(), prometheus.NewDesc("broken", "", nil, nil)
	registry.MustRegister(prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		out <- prometheus.NewInvalidMetric(desc, errors.New("channel secret is invalid"))
	}))
	w := httptest.NewRecorder()
	newMetricsHandler(registry).showing(func(string, string) bool { return false }).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", http.NoBody))
	if w.Code != http.StatusInternalServerError || strings.Contains(w.Body.String(), "secret") {
		t.Errorf("got %d: %s", w.Code, w.Body)
	}
}

// startWithSecretNames runs a node in which every protected name contains "secret". Each principal's token is its name.
func (w *certDir) startWithSecretNames(metricsAuth bool) *process {
	const readCluster = `{"kind": "cluster", "name": "*", "verbs": ["read"]}`
	var principals []string
	for name, rules := range map[string]string{
		"secret-a":   `{"kind": "*", "name": "secret-a/*", "verbs": ["admin"]}`,
		"secret-b":   `{"kind": "*", "name": "secret-b/*", "verbs": ["admin"]}`,
		"monitor":    readCluster,
		"restricted": readCluster + `, {"kind": "channel", "name": "secret-b/*", "verbs": ["read"], "deny": true}`,
	} {
		principals = append(principals, fmt.Sprintf(`{"name": %q, "certificates": [%[1]q], "tokens": [{"sha256": "%x"}], "rules": [%s]}`,
			name, sha256.Sum256([]byte(name)), rules))
	}
	w.writeFile("rights.json", fmt.Appendf(nil, `{"principals": [%s],
		"issuers": [{"name": "secret-issuer", "url": "https://issuer.test", "audience": "test", "jwks_file": "keys.json"}]}`, strings.Join(principals, ",")))
	p := w.startInBubble(func(c *Config) {
		c.ClientCertAuth, c.MetricsAuth, c.Pprof = false, metricsAuth, true
		c.CredentialsFile, c.AuditLog = w.path("rights.json"), w.path("audit.log")
	})
	time.Sleep(time.Minute) // until the cluster has reached the version that tracks usage per client
	for _, team := range []string{"secret-a", "secret-b"} {
		w.issue(w.ca, team, validFor)
		c := w.dialAs(p, team)
		testenv.Must(w.t, client.NewChan[string](c, team+"/jobs", 4).SendContext(w.t.Context(), "job"), c.Close())
	}
	return p
}

// secretsIn returns the distinct names that contain "secret", in order.
func secretsIn(text string) string {
	names := regexp.MustCompile(`secret[\w/-]*`).FindAllString(text, -1)
	slices.Sort(names)
	return strings.Join(slices.Compact(names), " ")
}

func TestMetricsShowOnlyPermittedNames(t *testing.T) {
	for _, metricsAuth := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newCertDir(t)
			p := w.startWithSecretNames(metricsAuth)
			for _, tt := range []struct {
				certificate, authorization string
				protected                  int // the status of a path that requires the read permission on cluster
				names                      string
			}{
				{"", "", 401, ""},
				{"", "Bearer wrong", 401, ""},
				{"unlisted", "", 401, ""},
				{"", "Bearer secret-a", 403, "secret-a secret-a/jobs secret-issuer"},
				{"", "Bearer restricted", 200, "secret-a secret-a/jobs secret-b secret-issuer"},
				{"monitor", "", 200, "secret-a secret-a/jobs secret-b secret-b/jobs secret-issuer"},
			} {
				conf := w.clientConfig()
				if tt.certificate != "" {
					conf = w.clientConfig(w.issue(w.ca, tt.certificate, validFor))
				}
				for _, path := range []string{"/debug/pprof/", "/debug/pprof/heap", "/debug/pprof/cmdline", "/debug/pprof/symbol"} {
					if code, _ := p.getOver(t, conf, path, tt.authorization); code != tt.protected {
						t.Errorf("%v: %s returned %d", tt, path, code)
					}
				}
				code, response := p.getOver(t, conf, "/metrics", tt.authorization)
				if metricsAuth && tt.protected != http.StatusOK {
					if code != tt.protected {
						t.Errorf("%v: with --metrics-auth, /metrics returned %d", tt, code)
					}
				} else if got := secretsIn(response); code != http.StatusOK || got != tt.names || !strings.Contains(response, `{client="cluster",`) {
					t.Errorf("%v: /metrics returned %d with the names %q", tt, code, got)
				}
			}
		})
	}
}

func TestAdminPortShowsNoNamesWithoutCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCertDir(t)
		p := w.startWithSecretNames(false)
		for _, path := range []string{
			"/", "/livez", "/readyz?verbose", "/metrics", "/debug/pprof/goroutine?debug=2", "/debug/pprof/trace", "/debug/pprof/profile", "/debug/vars",
			"/v1/status", "/v1/objects", "/v1/usage", "/console/", "/console/signin", "/console/queues", "/console/usage", "/console/members",
		} {
			if _, response := p.getOver(t, w.clientConfig(), path, ""); secretsIn(response) != "" {
				t.Errorf("%s shows %s", path, secretsIn(response))
			}
		}
		p.getOver(t, w.clientConfig(), "/metrics", "Bearer wrong")
		p.stop(t)
		if log, err := os.ReadFile(w.path("audit.log")); strings.Count(string(log), `"GET /metrics"`) != 1 {
			t.Errorf("the audit log must record the wrong token, but no scrape without credentials (%v):\n%s", err, log)
		}
	})
}
