package clients_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A node loses its data and gets a backup. Each client loses its hold, and goes on with higher tokens (rule K18).
func TestRestoredCluster(t *testing.T) {
	needFull(t)
	t.Parallel()
	coordctl := daemons.BuildForTest(t, daemons.CoordctlPackage)
	installed, cluster, ctx := installedLanguages(t), daemons.StartForTest(t, 1), testContext(t)
	snapshot := func(args ...string) {
		args = append([]string{"--endpoints", cluster.Target(), "--timeout", "1m", "snapshot"}, args...)
		if out, err := exec.CommandContext(ctx, coordctl, args...).CombinedOutput(); err != nil {
			t.Fatalf("coordctl %v: %v\n%s", args, err, out)
		}
	}
	tokens := map[*driver]uint64{}
	for _, l := range installed {
		d := l.connect(ctx, t, cluster.Target(), object{"ttl": 600}) // only the restore can end this lease
		d.must(put("jobs of "+d.name, 1), "ok")
		tokens[d] = d.must(lock(d.name), "held").token()
	}

	backup, node := filepath.Join(t.TempDir(), "backup"), cluster.Nodes()[0]
	snapshot("save", backup)
	testenv.Must(t, node.Kill())
	testenv.Must(t, os.RemoveAll(node.Data))
	testenv.Must(t, cluster.Start(ctx))
	snapshot("restore", backup)
	snapshot("skip-wait")

	rival := dial(ctx, t, cluster)
	for d, old := range tokens {
		d.must(put("jobs of "+d.name, 2), "ok")
		d.expect(d.name, "cancelled")
		d.must(release(d.name), "lost")
		if token := d.must(lock(d.name), "held").token(); token <= old {
			t.Errorf("%s: the token is %d after the restore, and was %d before", d.name, token, old)
		}
		if jobs := drain(ctx, t, rival, "jobs of "+d.name); !slices.Equal(jobs, []int{1, 2}) {
			t.Errorf("%s: the queue has %v, want 1 and 2", d.name, jobs)
		}
	}
}
