package redis_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// With a wrong password go-redis opens a new connection for each try. None of them stays open.
func TestGoRedisWithWrongPassword(t *testing.T) {
	node := startWithCredentials(t)
	connect := func(password string) *redis.Client {
		c := redis.NewClient(&redis.Options{
			Addr: node.Redis, Password: password, DialTimeout: testenv.Patience, ReadTimeout: testenv.Patience,
		})
		t.Cleanup(func() { testenv.Must(t, c.Close()) })
		return c
	}
	wrong, right := connect("wrong-secret"), connect("bob-secret")
	for range 50 {
		if err := wrong.SetNX(t.Context(), "job/1", "v", time.Minute).Err(); !redis.IsAuthError(err) {
			t.Fatalf("with a wrong password: %v", err)
		}
	}
	// The node closes connections without a password after some seconds, so its count alone would also reach
	// zero if the client kept them.
	if kept := wrong.PoolStats().TotalConns; kept != 0 {
		t.Errorf("the client keeps %d connections", kept)
	}
	awaitConnections(t, node, "0")
	if taken, err := right.SetNX(t.Context(), "job/1", "v", time.Minute).Result(); !taken || err != nil {
		t.Errorf("with the right password: %v, %v", taken, err)
	}
	if err := right.Get(t.Context(), "other").Err(); !redis.IsPermissionError(err) {
		t.Errorf("without the right: %v", err)
	}
	awaitConnections(t, node, "1")
}

// startWithCredentials starts a single node on which the token bob-secret may take the locks job/*.
func startWithCredentials(t *testing.T) *daemons.Node {
	t.Helper()
	credentials := filepath.Join(t.TempDir(), "credentials.json")
	testenv.Must(t, os.WriteFile(credentials, fmt.Appendf(nil, `{"principals": [{"name": "bob", "tokens": [{"sha256": "%x"}],
		"rules": [{"kind": "lock", "name": "job/*", "verbs": ["read", "acquire"]}]}]}`, sha256.Sum256([]byte("bob-secret"))), 0o600))

	cluster := daemons.NewForTest(t, daemons.BuildForTest(t, daemons.CoorddPackage), 1, "--credentials-file", credentials)
	testenv.Must(t, cluster.ListenRedis())
	testenv.Must(t, cluster.Start(t.Context()))
	return cluster.Nodes()[0]
}

var connectionsMetric = regexp.MustCompile(`(?m)^coord_redis_connections(?:\{.*\})? (\S+)$`)

// awaitConnections waits until the metric of the open connections of Redis clients has this value.
func awaitConnections(t *testing.T, node *daemons.Node, want string) {
	t.Helper()
	testenv.Eventually(t, func() error {
		resp, err := http.Get("http://" + node.Admin + "/metrics")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		metrics, err := io.ReadAll(resp.Body)
		if err != nil {
			return err
		}
		if m := connectionsMetric.FindSubmatch(metrics); m == nil || string(m[1]) != want {
			return fmt.Errorf("the metric of connections is %q, want %s", m, want)
		}
		return nil
	})
}
