package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

func TestNodeKeepsToItsMemoryBudget(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	cluster := daemons.NewForTest(t, daemons.BuildForTest(t, daemons.CoorddPackage), 1)
	cluster.Setenv("GOMEMLIMIT=128MiB") // room for 16 MiB of state
	testenv.Must(t, cluster.Start(ctx))
	c, err := client.Dial(ctx, cluster.Target(), client.WithTTL(time.Hour))
	testenv.Must(t, err)
	defer c.Close()

	jobs, job := client.NewChan[[]byte](c, "jobs", 1_000, client.WithCodec(client.Raw())), make([]byte, 60<<10)
	sent, err := jobs.SendAll(ctx, slices.Values(slices.Repeat([][]byte{job}, 500)))
	if !errors.Is(err, client.ErrLimit) || !strings.Contains(err.Error(), "budget of 128 MiB") || sent < 240 || sent > 256 {
		t.Fatalf("sent %d jobs: %v", sent, err)
	}
	hold, err := c.Mutex("lock").LockContext(ctx)
	testenv.Must(t, err)
	testenv.Must(t, hold.Unlock(ctx), c.Delete(ctx, client.KindChan, "jobs"), jobs.SendContext(ctx, job))
}

// A script reports only an exit code, so its coordctl has to tell the worker why it has failed.
func TestScriptKeepsItsAttemptsOnAFullCluster(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	cluster := daemons.NewForTest(t, daemons.BuildForTest(t, daemons.CoorddPackage), 1)
	cluster.Setenv("GOMEMLIMIT=128MiB")
	testenv.Must(t, cluster.Start(ctx))
	c, tmp, coordctl := dial(ctx, t, cluster), t.TempDir(), coordctlBinary(t)
	jobs := client.NewChan[[]byte](c, "jobs", 1_000, client.WithCodec(client.Raw()))
	for jobs.SendContext(ctx, make([]byte, 60<<10)) == nil {
	}
	work := func(script string) (dead int) {
		cmd := exec.CommandContext(ctx, coordctl, "recv", "--ack", "--max-attempts", "1", "jobs", "--", "sh", "-c", script)
		cmd.Env = append(os.Environ(), "COORD_ENDPOINTS="+cluster.Target(), "TMPDIR="+tmp, "CTL="+coordctl)
		out, err := cmd.CombinedOutput()
		if left, _ := filepath.Glob(tmp + "/*"); cmd.ProcessState.ExitCode() != 3 || len(left) > 0 {
			t.Fatalf("%s: %v, and %q are left:\n%s", script, err, left, out)
		}
		return client.NewChan[[]byte](c, "jobs.dead", client.AnyCapacity, client.WithCodec(client.Raw())).Len()
	}
	if work(`while "$CTL" send --capacity 1000 results "$(printf %60000s x)"; do :; done; exit 3`) != 0 {
		t.Error("a job has become a dead letter for lack of space")
	}
	if work("exit 3") != 1 {
		t.Error("a job that fails for another reason is retried")
	}
}
