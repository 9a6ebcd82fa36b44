package hosts

import (
	"bufio"
	"context"
	"net/http"
	"os"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Behind the manual's nginx, a watch delivers its first line while it is open, under each name that the node knows.
func TestWatchBehindNginx(t *testing.T) {
	if !*full {
		t.Skip("it needs -full; run make test-hosts")
	}
	t.Parallel()
	node := daemons.StartForTest(t, 1, "--api-hosts", "coordd,locks.example").Nodes()[0]
	proxy := startProxy(t, t.TempDir(), "nginx", node, node, node)
	machine, err := os.Hostname()
	check(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	for host, want := range map[string]int{proxy: 200, "coordd": 200, "locks.example:8080": 200, machine: 200, "other.example": 403} {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+proxy+"/v1/objects:watch?kind=lock&name=x", http.NoBody)
		check(t, err)
		request.Host = host
		answer, err := http.DefaultClient.Do(request)
		check(t, err)
		line, err := bufio.NewReader(answer.Body).ReadString('\n')
		if answer.StatusCode != want || want == http.StatusOK && !strings.HasPrefix(line, `{"result"`) {
			t.Errorf("Host %s: got %s, %q, %v, want status %d", host, answer.Status, line, err, want)
		}
		check(t, answer.Body.Close())
	}
}

// nginx avoids a node for some time after a failure. It must still use the nodes if all of them have failed recently, as
// in a quick rolling restart.
func TestRestartBehindNginx(t *testing.T) {
	if !*full {
		t.Skip("it needs -full; run make test-hosts")
	}
	t.Parallel()
	node := daemons.StartForTest(t, 1).Nodes()[0]
	proxy := startProxy(t, t.TempDir(), "nginx", node, node, node)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	expect := func(status int) {
		t.Helper()
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+proxy+"/v1/status", http.NoBody)
		check(t, err)
		response, err := http.DefaultClient.Do(request)
		check(t, err)
		check(t, response.Body.Close())
		if response.StatusCode != status {
			t.Fatalf("got %s, want status %d", response.Status, status)
		}
	}
	check(t, node.Terminate())
	expect(http.StatusBadGateway)
	check(t, node.Start())
	check(t, node.AwaitReady(ctx))
	expect(http.StatusOK)
}
