package monitoring

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// With a credentials file, the rules and the dashboard work for a scraper without credentials. They report neither more
// nor less than they would with the names.
func TestScraperWithoutCredentials(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	file, teams, err := daemons.WriteTeams(t.TempDir(), "{}")
	testenv.Must(t, err)
	withQuota := strings.Replace(read(t, file), "{", `{"default_quota":{"channels":5},`, 1)
	testenv.Must(t, os.WriteFile(file, []byte(withQuota), 0o600))

	for name, tt := range map[string]struct {
		channels, elements int // of team A; each channel has a capacity of 10
		alerts             string
	}{
		"below": {3, 7, ""}, // the sum of the channels' utilization would exceed the threshold
		"above": {4, 9, `{labels: '{alertname="CoorddQuotaHigh",client="(hidden)"}', value: 1},
			{labels: '{alertname="CoorddQueueAlmostFull",channel="(hidden)"}', value: 1}`}, // the sum of both teams' usage would not
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, "--credentials-file", file)
			testenv.Must(t, c.Start(ctx))
			fillChannels(ctx, t, c, teams["a"], "a/secret", tt.channels, tt.elements)
			fillChannels(ctx, t, c, teams["b"], "b/secret", 1, 1)
			metrics := scrapeAnonymously(ctx, t, c)
			if leak := regexp.MustCompile(`.*(secret|principal ).*`).FindString(metrics); leak != "" {
				t.Errorf("the metrics contain a name: %s", leak)
			}
			promtool(t, metrics, "check", "metrics")

			const firing = `count by (alertname, client, channel) (ALERTS{alertname=~"Coordd(Quota|Queue|Dead).*",alertstate="firing"})`
			checks := fmt.Sprintf("{expr: '%s', eval_time: 20m, exp_samples: [%s]},", firing, tt.alerts)
			for _, query := range dashboardQueries(t) {
				if strings.Contains(query, "coord_quota_") || strings.Contains(query, "coord_queue_") {
					query = strings.TrimSuffix(strings.ReplaceAll(query, "$cluster", ".*"), " > 0") // there are no dead letters
					checks += fmt.Sprintf("{expr: 'absent(%s)', eval_time: 20m, exp_samples: []},", query)
				}
			}
			evaluate(t, metrics, checks)
		})
	}
}

func fillChannels(ctx context.Context, t *testing.T, c *daemons.Cluster, as daemons.Principal, prefix string, channels, elements int) {
	t.Helper()
	cl, err := client.Dial(ctx, c.Target(), client.WithCredentialsFile(as.TokenFile))
	testenv.Must(t, err)
	for i := range channels {
		for range elements {
			testenv.Must(t, client.NewChan[string](cl, fmt.Sprint(prefix, i), 10).SendContext(ctx, "job"))
		}
	}
	testenv.Must(t, cl.Close())
}

func scrapeAnonymously(ctx context.Context, t *testing.T, c *daemons.Cluster) string {
	t.Helper()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.Nodes()[0].Admin+"/metrics", nil)
	testenv.Must(t, err)
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	testenv.Must(t, err)
	body, err := io.ReadAll(response.Body)
	testenv.Must(t, err, response.Body.Close())
	return string(body)
}

// evaluate runs promtool's expression tests against the alert rules, as if the metrics had not changed for 20 minutes.
func evaluate(t *testing.T, metrics, checks string) {
	t.Helper()
	var series strings.Builder
	for _, m := range regexp.MustCompile(`(?m)^(coord_(?:quota|queue)_.*) (\S+)$`).FindAllStringSubmatch(metrics, -1) {
		fmt.Fprintf(&series, "{series: '%s', values: '%s+0x20'},", m[1], m[2])
	}
	rules, err := filepath.Abs(data + "coordd.rules.yml")
	file := filepath.Join(t.TempDir(), "test.yml")
	testenv.Must(t, err, os.WriteFile(file, fmt.Appendf(nil,
		"{rule_files: [%q], tests: [{interval: 1m, input_series: [%s], promql_expr_test: [%s]}]}", rules, &series, checks), 0o600))
	promtool(t, "", "test", "rules", file)
}
