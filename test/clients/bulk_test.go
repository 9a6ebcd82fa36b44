package clients_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Each client loses the response to its second batch, and its retry gets through only after the leader was killed.
func TestBulkSend(t *testing.T) {
	needFull(t)
	t.Parallel()
	installed, cluster, ctx := installedLanguages(t), daemons.StartForTest(t, 3), testContext(t)
	rival := dial(ctx, t, cluster)
	jobs := make([]job, 30)
	for i := range jobs {
		jobs[i] = job{Number: i, Text: strings.Repeat("x", 20_000)} // nine fit into a batch
	}
	var killed atomic.Bool
	var drivers []*driver
	for _, l := range installed {
		var batches atomic.Int32
		var retries inbox[message]
		endpoints := startProxies(t, cluster, func(m message) verdict {
			if len(m.body) > 256<<10 {
				t.Errorf("%s sent a request of %d bytes", l.name, len(m.body))
			}
			if m.path != "channels:sendall" || killed.Load() {
				return pass
			}
			switch batches.Add(1) {
			case 1:
				return pass
			case 2:
				return loseAnswer
			}
			retries.add(m)
			return cut
		})
		d := l.connect(ctx, t, endpoints, object{"ttl": 120, "outage_limit": 120})
		testenv.Must(t, d.send(object{"do": "send_all", "id": "bulk", "name": l.name, "values": jobs}))
		_, err := retries.take(ctx, func(message) bool { return true })
		testenv.Must(t, err)
		drivers = append(drivers, d)
	}
	killLeader(ctx, t, cluster)
	killed.Store(true)
	for _, d := range drivers {
		testenv.Must(t, compare("sent", d.expect("bulk", "ok").fields["sent"], float64(len(jobs))))
		expectJobs(ctx, t, client.NewChan[job](rival, d.name, capacity), jobs)
	}
}

// startProxies starts one proxy per node, and returns their endpoints.
func startProxies(t *testing.T, c *daemons.Cluster, judge func(message) verdict) string {
	var addresses []string
	for _, node := range c.Nodes() {
		p := startProxy(t, node.Client)
		p.decide(judge)
		addresses = append(addresses, p.address())
	}
	return strings.Join(addresses, ",")
}

func expectJobs(ctx context.Context, t *testing.T, queue *client.Chan[job], want []job) {
	t.Helper()
	n, err := queue.LenContext(ctx)
	testenv.Must(t, err)
	if n != len(want) {
		t.Fatalf("the queue has %d jobs, want %d", n, len(want))
	}
	for i := range want {
		got, _, err := queue.RecvContext(ctx)
		testenv.Must(t, err)
		if got != want[i] {
			t.Fatalf("position %d has job %d with %d bytes of text", i, got.Number, len(got.Text))
		}
	}
}
