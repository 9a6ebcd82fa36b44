package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/test/daemons"
)

// A nested coordctl refuses to use another cluster than the outer one, unless it has its own --endpoints.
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
		refused                 bool
	}{
		{"lock x", b, lock, true},
		{"sem --limit 1 x", b, lock, true},
		{"elect x", b, lock, true},
		{"once x", b, lock, true},
		{"shards --count 1 set", b, lock, true},
		{"recv --ack x", b, lock, true},
		{"limit --rate 1/s x", b, lock, true},
		{"waitgroup run x", b, lock, true},
		{"lock x", b, coordctl + "map put m k v", true},
		{"lock x", b, coordctl + "get locks", true},
		{"lock x", b, coordctl + "status", true},
		{"lock x", b, coordctl + "elect --observe x", true},
		{"lock x", b, coordctl + "shards --observe x", true},
		{"lock x", b, coordctl + "cron second x -- true", true},
		{"lock x", b, coordctl + "--cluster other get locks", true},
		{"lock x", b, "unset COORD_OUTER_CLUSTER; " + lock, false},
		{"lock x", a, coordctl + "--endpoints " + b + " get locks", false},
		{"lock x", b, coordctl + "shards --count 4 --of key", false},
		{"lock x", a, lock, false},
		{"lock x", strings.Replace(a, "127.0.0.1", "localhost", 1), lock, false},
		{"lock x", b, coordctl + "--endpoints " + a + " get locks", false},
		{"lock x", b, coordctl + "--help", false},
	} {
		args := append(strings.Fields("--timeout 60 --endpoints "+a+" "+tt.outer), "--ttl", "1h", "--", "sh", "-c", tt.inner)
		cmd := exec.CommandContext(ctx, coordctlBinary(t), args...)
		cmd.Env = append(os.Environ(), "COORD_ENDPOINTS="+tt.endpoints, "PATH="+filepath.Dir(cmd.Path)+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		refused := cmd.ProcessState.ExitCode() == 125 && strings.Contains(string(out), "the outer coordctl uses a different one")
		if refused != tt.refused || !refused && err != nil {
			t.Errorf("%+v: %v: %s", tt, err, out)
		}
	}
}
