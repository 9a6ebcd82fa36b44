package e2e

import (
	"errors"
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
