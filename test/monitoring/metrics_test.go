package monitoring

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
)

// queries returns the expressions of all alerts, and of the dashboard.
func queries(t *testing.T) (all []string) {
	t.Helper()
	for _, a := range readAlerts(t) {
		_, expr, _ := strings.Cut(a.text, "expr: ")
		expr, _, _ = strings.Cut(expr, "\n")
		all = append(all, expr)
	}
	return append(all, dashboardQueries(t)...)
}

// dashboardQueries returns the queries of the dashboard, with values for its variables.
func dashboardQueries(t *testing.T) (all []string) {
	t.Helper()
	var dashboard any
	testenv.Must(t, json.Unmarshal([]byte(read(t, data+"dashboard.json")), &dashboard))
	var visit func(any)
	visit = func(v any) {
		switch v := v.(type) {
		case []any:
			for _, e := range v {
				visit(e)
			}
		case map[string]any:
			for key, e := range v {
				if text, ok := e.(string); ok && key == "expr" {
					all = append(all, strings.NewReplacer("$__rate_interval", "5m", "$__range", "1h").Replace(text))
				}
				visit(e)
			}
		}
	}
	visit(dashboard)
	if len(all) < 10 {
		t.Fatalf("the dashboard has only %d queries", len(all))
	}
	return all
}

// promtool can parse every query of the dashboard.
func TestDashboardQueries(t *testing.T) {
	rules := "groups:\n  - name: dashboard\n    rules:\n"
	for i, query := range dashboardQueries(t) {
		quoted, err := json.Marshal(query) // JSON is YAML
		testenv.Must(t, err)
		rules += fmt.Sprintf("      - {record: 'query:%d', expr: %s}\n", i, quoted)
	}
	path := filepath.Join(t.TempDir(), "dashboard.yml")
	testenv.Must(t, os.WriteFile(path, []byte(rules), 0o600))
	promtool(t, "", "check", "rules", path)
}

var (
	// notMetrics matches the parts of a query that have no metrics but may have names of labels.
	notMetrics = regexp.MustCompile(`\{[^}]*\}|\b(by|on|without|ignoring|group_left|group_right) *\([^)]*\)|"[^"]*"`)
	metricName = regexp.MustCompile(`\b(up|[a-z]+_[a-z_]+)\b *\(?`)
)

// metricsIn returns the metrics that a query names.
func metricsIn(query string) (names []string) {
	for _, name := range metricName.FindAllString(notMetrics.ReplaceAllString(query, ""), -1) {
		if !strings.HasSuffix(name, "(") { // a function
			names = append(names, strings.TrimSpace(name))
		}
	}
	return names
}

func TestMetricsIn(t *testing.T) {
	got := metricsIn(`histogram_quantile(0.9, sum by (le, coord_kind) (rate(a_b{c_d="x_y"}[5m]))) > on (e_f) g_h_total`)
	if want := []string{"a_b", "g_h_total"}; !slices.Equal(got, want) {
		t.Errorf("the metrics are %q, want %q", got, want)
	}
}

// writeCertificate writes a CA and a certificate of it for this machine, and returns the flags with
// which a node uses them.
func writeCertificate(t *testing.T) (files certs.Files, flags []string) {
	t.Helper()
	file := func(name string) string { return filepath.Join(filepath.Dir(files.CA), name) }
	files.CA = filepath.Join(t.TempDir(), "ca.pem")
	files.Cert, files.Key = file("node.pem"), file("node-key.pem")
	from, to := time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	ca, err := certs.NewAuthority("test", from, to)
	testenv.Must(t, err)
	testenv.Must(t, ca.Write(files.CA, file("ca-key.pem")))
	pair, err := ca.Issue(certs.Subject{Name: "node", Hosts: []string{"127.0.0.1"}, NotBefore: from, NotAfter: to})
	testenv.Must(t, err, os.WriteFile(files.Cert, pair.Cert, 0o600), os.WriteFile(files.Key, pair.Key, 0o600))
	return files, []string{
		"--cert-file", files.Cert, "--key-file", files.Key, "--trusted-ca-file", files.CA,
		"--peer-cert-file", files.Cert, "--peer-key-file", files.Key, "--peer-trusted-ca-file", files.CA,
	}
}

// promtool accepts the metrics of a node, and these contain every metric that an alert or the
// dashboard needs.
func TestMetrics(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	files, flags := writeCertificate(t)
	source, err := certs.Open(files, slog.New(slog.DiscardHandler))
	testenv.Must(t, err)
	c := newCluster(t, 1, flags...)
	c.UseTLS(source.ClientConfig("127.0.0.1"))
	testenv.Must(t, c.Start(ctx))

	// Durations are exported after the first wait and the first hold, and a channel while it has elements.
	cl, err := client.Dial(ctx, c.Target(), client.WithTLS(source.ClientConfig("127.0.0.1")))
	testenv.Must(t, err)
	testenv.Must(t, client.NewChan[string](cl, "jobs", 4).SendContext(ctx, "job"))
	testenv.Must(t, cl.Mutex("x").Do(ctx, func(context.Context, client.Token) error { return nil }), cl.Close())

	web := http.Client{Transport: &http.Transport{TLSClientConfig: source.ClientConfig("127.0.0.1"), DisableKeepAlives: true}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+c.Nodes()[0].Admin+"/metrics", nil)
	testenv.Must(t, err)
	response, err := web.Do(request)
	testenv.Must(t, err)
	body, err := io.ReadAll(response.Body)
	testenv.Must(t, err, response.Body.Close())
	for _, query := range queries(t) {
		names := metricsIn(query)
		if len(names) == 0 {
			t.Errorf("no metric was found in %s", query)
		}
		for _, name := range names {
			// Prometheus itself makes the metric up, only the etcd engine has a member, and this node has no issuer.
			if !slices.Contains([]string{"up", "coord_etcd_member", "coord_issuer_keys_timestamp_seconds"}, name) && !regexp.MustCompile(`(?m)^`+name+`[ {]`).Match(body) {
				t.Errorf("a node has no metric %s, which this query needs: %s", name, query)
			}
		}
	}
	for _, line := range []string{`coord_quota_used{client="cluster",resource="channels"} 1`, `coord_queue_utilization_ratio{channel="jobs"} 0.25`} {
		if !strings.Contains(string(body), "\n"+line+"\n") {
			t.Errorf("the metrics lack %s", line)
		}
	}
	promtool(t, string(body), "check", "metrics")
}
