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
	testenv.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	for host, want := range map[string]int{proxy: 200, "coordd": 200, "locks.example:8080": 200, machine: 200, "other.example": 403} {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+proxy+"/v1/objects:watch?kind=lock&name=x", http.NoBody)
		testenv.Must(t, err)
		request.Host = host
		answer, err := http.DefaultClient.Do(request)
		testenv.Must(t, err)
		line, err := bufio.NewReader(answer.Body).ReadString('\n')
		if answer.StatusCode != want || want == http.StatusOK && !strings.HasPrefix(line, `{"result"`) {
			t.Errorf("Host %s: got %s, %q, %v, want status %d", host, answer.Status, line, err, want)
		}
		testenv.Must(t, answer.Body.Close())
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
		testenv.Must(t, err)
		response, err := http.DefaultClient.Do(request)
		testenv.Must(t, err)
		testenv.Must(t, response.Body.Close())
		if response.StatusCode != status {
			t.Fatalf("got %s, want status %d", response.Status, status)
		}
	}
	testenv.Must(t, node.Terminate())
	expect(http.StatusBadGateway)
	testenv.Must(t, node.Start())
	testenv.Must(t, node.AwaitReady(ctx))
	expect(http.StatusOK)
}
