package e2e

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// For each resource and each port, team A runs into its share. Team B and the administrator go on, status and the log
// name team A, the alert fires, and the command in the refusal cleans up.
func TestOneTeamCannotTakeAll(t *testing.T) {
	t.Parallel()
	testenv.Needs(t, "promtool")
	ctx := testContext(t)
	c := startTeams(ctx, t)
	ports := map[string]func(context.Context, string) map[string]leak{
		"go":    c.goLeaks,
		"grpc":  func(ctx context.Context, team string) map[string]leak { return c.unaryLeaks(ctx, team, c.overGRPC) },
		"json":  func(ctx context.Context, team string) map[string]leak { return c.unaryLeaks(ctx, team, c.overJSON) },
		"redis": c.redisLeaks,
	}
	tried := map[string]bool{}
	for port, connect := range ports {
		for _, resource := range slices.Sorted(maps.Keys(connect(ctx, "a"))) {
			t.Log(resource, "over", port)
			tried[resource] = true
			c.exhaust(ctx, port, resource, connect)
		}
	}
	for _, r := range c.usage(ctx, "a").GetCluster() {
		if _, isQuota := quota.ParseResource(r.GetResource()); isQuota && !tried[r.GetResource()] { // the others are the nodes' capacity
			t.Errorf("no port has run into the limit of %s", r.GetResource())
		}
	}
	c.wantAlerts(ctx)
}

// A teamsCluster has small limits and the principals of daemons.WriteTeams.
type teamsCluster struct {
	*daemons.Cluster
	t          *testing.T
	principals map[string]daemons.Principal
	conn       *grpc.ClientConn

	closers []io.Closer    // the clients of the present case
	waiting sync.WaitGroup // their calls

	series, alerts strings.Builder // of all cases, for promtool
}

func startTeams(ctx context.Context, t *testing.T) *teamsCluster {
	file, principals, err := daemons.WriteTeams(t.TempDir(), smallLimits)
	testenv.Must(t, err)
	// A change of leader would make the calls of this test fail, which does not repeat them.
	c := &teamsCluster{Cluster: daemons.NewForTest(t, coorddBinary(t), 1, "--credentials-file", file), t: t, principals: principals}
	testenv.Must(t, c.ListenRedis(), c.Start(ctx))
	c.conn, err = grpc.NewClient(c.Nodes()[0].Client, grpc.WithTransportCredentials(insecure.NewCredentials()))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = c.conn.Close() })
	waitForText(t, "limit 20.", func() string { return fmt.Sprint("limit ", c.usage(ctx, "a").GetCluster()[0].GetLimit(), ".") })
	return c
}

func (c *teamsCluster) asRoot(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+c.principals["root"].Token)
}

func (c *teamsCluster) usage(ctx context.Context, team string) *coordv1.GetUsageResponse {
	r, err := coordv1.NewUsageServiceClient(c.conn).GetUsage(c.asRoot(ctx), &coordv1.GetUsageRequest{Principal: team})
	testenv.Must(c.t, err)
	return r
}

func (c *teamsCluster) used(ctx context.Context, team, resource string) int64 {
	for _, client := range c.usage(ctx, team).GetClients() {
		for _, r := range client.GetResources() {
			if r.GetResource() == resource {
				return r.GetUsed()
			}
		}
	}
	return 0
}

// administer runs coordctl as the administrator.
func (c *teamsCluster) administer(ctx context.Context, command string) string {
	out, err := run(ctx, c.t, append([]string{"--endpoints", c.Target(), "--timeout", "60", "--token-file", c.principals["root"].TokenFile}, strings.Fields(command)...)...)
	if err != nil {
		c.t.Fatalf("coordctl %s: %v: %s", command, err, out)
	}
	return out
}

// take runs a leak once. It returns nil as soon as a call that is meant to wait does so.
func (c *teamsCluster) take(ctx context.Context, team, resource string, f leak, i int) error {
	name := fmt.Sprint(team, "/", i)
	if !slices.Contains([]string{"waits", "waiting_bytes", "context_holds"}, resource) {
		return f(name)
	}
	before, refused := c.used(ctx, team, resource), make(chan error, 1)
	c.waiting.Go(func() { refused <- f(name) })
	for c.used(ctx, team, resource) == before {
		select {
		case err := <-refused:
			return err
		case <-time.After(2 * time.Millisecond):
		}
	}
	return nil
}

var lastCommand = regexp.MustCompile("`coordctl ([^`]+)`[^`]*$")

func (c *teamsCluster) exhaust(ctx context.Context, port, resource string, connect func(context.Context, string) map[string]leak) {
	programs, stopPrograms := context.WithCancel(ctx)
	defer c.reset(ctx, stopPrograms)
	var refusal error
	for i, f := 0, connect(programs, "a")[resource]; refusal == nil && i < 20; i++ {
		refusal = c.take(ctx, "a", resource, f, i)
	}
	named := regexp.MustCompile(`principal a has [^;]* \(quota ` + resource + `\)`)
	if !named.MatchString(fmt.Sprint(refusal)) {
		c.t.Fatalf("team A is refused with: %v", refusal)
	}
	for _, other := range []string{"b", "root"} {
		testenv.Must(c.t, c.take(ctx, other, resource, connect(programs, other)[resource], 0))
	}
	if status := c.administer(ctx, "status"); !named.MatchString(status) {
		c.t.Errorf("status does not name team A:\n%s", status)
	}
	c.scrape(ctx, port, resource)
	if resource == "redis_keys" { // once is enough, because the log follows only every second
		waitForText(c.t, "(quota redis_keys)", func() string {
			log, _ := os.ReadFile(c.Nodes()[0].LogFile)
			return string(log)
		})
	}

	if port == "go" && slices.Contains([]string{"sessions", "waits", "waiting_bytes"}, resource) {
		return // the Go client opens and waits again by itself, so only stopping the program helps
	}
	if resource == "waitgroups" { // open tasks are in use
		c.administer(ctx, "session revoke --principal a --now --yes")
	}
	ofB := c.used(ctx, "b", resource)
	command := strings.NewReplacer("PREFIX", "a/", "revoke", "revoke --now").Replace(lastCommand.FindStringSubmatch(refusal.Error())[1])
	out := c.administer(ctx, command+" --yes")
	if a, b := c.used(ctx, "a", resource), c.used(ctx, "b", resource); a != 0 || b != ofB {
		c.t.Errorf("after coordctl %s, team A uses %d, and team B %d instead of %d:\n%s", command, a, b, ofB, out)
	}
}

// reset stops all programs and empties the cluster.
func (c *teamsCluster) reset(ctx context.Context, stopPrograms func()) {
	stopPrograms()
	c.waiting.Wait()
	var closing sync.WaitGroup
	for _, closer := range c.closers {
		closing.Go(func() { _ = closer.Close() }) // it may report lost holds
	}
	c.closers = nil
	revoke := func() {
		for team := range c.principals {
			for req := (&coordv1.RevokeSessionsRequest{Principal: team, Now: true}); ; {
				r, err := coordv1.NewUsageServiceClient(c.conn).RevokeSessions(c.asRoot(ctx), req)
				testenv.Must(c.t, err)
				if req.PageToken = r.GetProgress().GetNextPageToken(); req.GetPageToken() == "" {
					break
				}
			}
		}
	}
	revoke() // so that Close need not wait for holds
	closing.Wait()
	revoke()
	for team := range c.principals {
		if len(c.usage(ctx, team).GetClients()) > 0 {
			c.administer(ctx, "delete all --yes --prefix "+team+"/")
		}
	}
}

var quotaSeries = regexp.MustCompile(`(?m)^(coord_quota_\w+)\{(.*)\} (\S+)$`)

// scrape notes the present metrics of a resource, as those of a cluster that is named after the port.
func (c *teamsCluster) scrape(ctx context.Context, port, resource string) {
	metrics, err := httpCall(ctx, http.MethodGet, c.Nodes()[0].Admin+"/metrics", c.principals["root"].Token, "")
	testenv.Must(c.t, err)
	for _, m := range quotaSeries.FindAllStringSubmatch(string(metrics), -1) {
		if strings.Contains(m[2], `resource="`+resource+`"`) {
			fmt.Fprintf(&c.series, "{series: '%s{cluster=%q,%s}', values: '%s+0x10'},", m[1], port, m[2], m[3])
		}
	}
	fmt.Fprintf(&c.alerts, `{labels: '{cluster=%q,client="principal a",resource=%q}', value: 1},`, port, resource)
}

// wantAlerts checks that the real rules name team A, and no other team, for the metrics of each case.
func (c *teamsCluster) wantAlerts(ctx context.Context) {
	rules, err := filepath.Abs("../../deploy/monitoring/coordd.rules.yml")
	file := filepath.Join(c.t.TempDir(), "test.yml")
	const firing = `count by (cluster, client, resource) (ALERTS{alertname="CoorddQuotaHigh",alertstate="firing",client!="cluster"})`
	testenv.Must(c.t, err, os.WriteFile(file, fmt.Appendf(nil,
		"{rule_files: [%q], tests: [{interval: 1m, input_series: [%s], promql_expr_test: [{expr: '%s', eval_time: 10m, exp_samples: [%s]}]}]}",
		rules, &c.series, firing, &c.alerts), 0o600))
	if out, err := exec.CommandContext(ctx, "promtool", "test", "rules", file).CombinedOutput(); err != nil {
		c.t.Errorf("promtool: %v: %s", err, out)
	}
}
