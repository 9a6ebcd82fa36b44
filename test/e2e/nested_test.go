package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/test/daemons"
)

// A nested coordctl warns if its cluster differs from the outer one's, and still uses its own endpoints.
func TestNestedCommandInOtherCluster(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	a, b := daemons.StartForTest(t, 1).Target(), daemons.StartForTest(t, 1).Target()
	const (
		coordctl = "coordctl --timeout 60 "
		lock     = coordctl + "lock --ttl 1h y -- true"
	)
	if code, out := runWhenAvailable(ctx, t, "--endpoints", a, "--timeout", "60", "send", "--capacity", "1", "x", "element"); code != 0 {
		t.Fatal(out)
	}
	for _, tt := range []struct {
		outer, endpoints, inner string // the outer command uses a, and the environment has the endpoints
		warnings                int
	}{
		{"lock x", b, lock, 1},
		{"sem --limit 1 x", b, lock, 1},
		{"elect x", b, lock, 1},
		{"once x", b, lock, 1},
		{"shards --count 1 set", b, lock, 1},
		{"recv --ack x", b, lock, 1},
		{"limit --rate 1/s x", b, lock, 1},
		{"waitgroup run x", b, lock, 1},
		{"lock x", b, coordctl + "map put m k v && unset COORD_OUTER_CLUSTER && " + coordctl + "--endpoints " + b + " map get m k", 1},
		{"lock x", a, lock, 0},
		{"lock x", strings.Replace(a, "127.0.0.1", "localhost", 1), lock, 0},
		{"lock x", b, coordctl + "--endpoints " + a + " get locks", 0},
		{"lock x", b, coordctl + "--help", 0},
	} {
		args := append(strings.Fields("--timeout 60 --endpoints "+a+" "+tt.outer), "--ttl", "1h", "--", "sh", "-c", tt.inner)
		cmd := exec.CommandContext(ctx, coordctlBinary(t), args...)
		cmd.Env = append(os.Environ(), "COORD_ENDPOINTS="+tt.endpoints, "PATH="+filepath.Dir(cmd.Path)+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		if err != nil || strings.Count(string(out), "the outer coordctl uses a different one") != tt.warnings {
			t.Errorf("%+v: %v: %s", tt, err, out)
		}
	}
}
