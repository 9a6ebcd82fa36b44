package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A cleanup script deletes the data directories of all running nodes. "A deleted data directory" in docs/recovery.md
// recovers the data from their memory.
func TestAllDataDirectoriesAreDeleted(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	old := daemons.StartForTest(t, 3)
	store(ctx, t, old)
	for _, n := range old.Nodes() {
		testenv.Must(t, os.Rename(n.Data, n.Data+".gone"), os.RemoveAll(n.Data+".gone")) // the node may still create files
	}
	for _, n := range old.Nodes() {
		waitForText(t, "the data directory was deleted or replaced", func() string { return fmt.Sprint(n.Ready(ctx)) })
	}
	dir := t.TempDir()
	out, err := run(ctx, t, "--endpoints", old.Target(), "--timeout", "5s", "snapshot", "save", filepath.Join(dir, "refused"))
	if err == nil || !strings.Contains(out, "--stale") {
		t.Errorf("snapshot save: %v: %s", err, out)
	}
	latest, latestIndex := "", uint64(0)
	for _, n := range old.Nodes() {
		file := filepath.Join(dir, n.Name)
		var saved struct {
			Index uint64 `json:"log_index,string"`
		}
		out, err := exec.CommandContext(ctx, coordctlBinary(t), "--endpoints", n.Client, "--timeout", "60s", "-o", "json", "snapshot", "save", "--stale", file).Output()
		testenv.Must(t, err, json.Unmarshal(out, &saved))
		if saved.Index > latestIndex {
			latest, latestIndex = file, saved.Index
		}
	}
	for _, n := range old.Nodes() {
		testenv.Must(t, n.Kill())
	}
	restored := startAwaitingRestore(ctx, t, 3)
	snapshot(ctx, t, restored, "restore", "--old-cluster-gone", latest)
	checkStored(ctx, t, dial(ctx, t, restored))
}
