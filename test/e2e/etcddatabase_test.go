package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A node exits, instead of waiting forever, if its embedded etcd cannot open the database.
func TestUnusableEtcdDatabase(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	n := daemons.StartForTest(t, 1).Nodes()[0]
	testenv.Must(t, n.Terminate(), os.WriteFile(filepath.Join(n.Data, "etcd", "member", "snap", "db"), []byte("no database"), 0o600), n.Start())
	if code, err := n.AwaitExit(ctx); err != nil || code != 1 {
		t.Fatalf("the node exited with %d, %v", code, err)
	}
	waitForLog(t, n, "coordd: start etcd: etcd: failed to open database")
}
