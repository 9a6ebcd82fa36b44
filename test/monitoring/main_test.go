package monitoring

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// testTimeout ends a test that hangs.
const testTimeout = 5 * time.Minute

// data is the directory with the rules and the dashboard.
const data = "../../deploy/monitoring/"

// newCluster returns a cluster whose nodes log in JSON. The test starts them.
func newCluster(t *testing.T, nodes int, flags ...string) *daemons.Cluster {
	t.Helper()
	return daemons.NewForTest(t, daemons.BuildForTest(t, daemons.CoorddPackage), nodes, append([]string{"--log-format", "json"}, flags...)...)
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	testenv.Must(t, err)
	return string(text)
}

// promtool runs a command of Prometheus' promtool in the directory of the rules.
func promtool(t *testing.T, stdin string, args ...string) {
	t.Helper()
	testenv.Needs(t, "promtool")
	command := exec.CommandContext(t.Context(), "promtool", args...)
	command.Dir, command.Stdin = filepath.Clean(data), strings.NewReader(stdin)
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}
