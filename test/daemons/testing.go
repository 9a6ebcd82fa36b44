package daemons

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/overlay"
)

// StartForTest starts n nodes built from the current source and waits until they are ready. The nodes
// are stopped when the test finishes; see [Cluster.StopAfter].
func StartForTest(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	c := NewForTest(t, BuildForTest(t, CoorddPackage), n, flags...)
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

// NewForTest is like [StartForTest], but for a test that starts the nodes itself or needs another binary.
func NewForTest(t testing.TB, binary string, n int, flags ...string) *Cluster {
	t.Helper()
	c, err := New(binary, t.TempDir(), n, flags...)
	if err != nil {
		t.Fatal(err)
	}
	c.StopAfter(t)
	return c
}

// StopAfter arranges for the cluster to stop at the end of the test. The test fails unless all nodes exit with
// code 0. If the test has failed, the nodes' logs are printed.
func (c *Cluster) StopAfter(t testing.TB) {
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
		PrintLogsIfFailed(t, c.dir)
	})
}

// PrintLogsIfFailed prints the end of each *.log file in dir if the test has failed.
func PrintLogsIfFailed(t testing.TB, dir string) {
	if !t.Failed() {
		return
	}
	logs, _ := filepath.Glob(filepath.Join(dir, "*.log")) // the only possible error is a malformed pattern
	for _, name := range logs {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Error(err)
		}
		t.Logf("%s:\n%s", filepath.Base(name), b[max(0, len(b)-8<<10):])
	}
}

// builds caches a func() (string, error) for each command that a test in this process has requested.
var builds sync.Map //nolint:gochecknoglobals // all tests of a package share it

// BuildForTest builds a command from the current source with the given edits applied, and returns the
// path to the binary. It skips the test under -short.
//
// Binaries are cached across packages and test runs, so a command is relinked only when its source
// changes. The cache directory is $TEST_BINARIES, or bin/test by default. Commands built without edits
// share one directory, which a test can add to PATH.
func BuildForTest(t testing.TB, pkg string, edits ...overlay.Edit) string {
	t.Helper()
	testenv.System(t)
	if binary := givenBinary(pkg); binary != "" {
		return binary
	}
	build, _ := builds.LoadOrStore(fmt.Sprint(pkg, edits), sync.OnceValues(func() (string, error) {
		return buildShared(context.Background(), pkg, edits) // not t.Context, because other tests may be waiting for this build
	}))
	binary, err := build.(func() (string, error))()
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

// BuildRelease builds coordd and coordctl from a commit in the Git history, once for all tests of this process.
func BuildRelease(t testing.TB, commit string) (coordd, coordctl string) {
	t.Helper()
	build, _ := builds.LoadOrStore(commit, sync.OnceValues(func() (string, error) {
		return buildRelease(context.Background(), commit, t.TempDir())
	}))
	dir, err := build.(func() (string, error))()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "coordd"), filepath.Join(dir, "coordctl")
}

// buildRelease checks out a commit into the source directory, builds it, and returns the directory that
// contains the binaries.
func buildRelease(ctx context.Context, commit, source string) (string, error) {
	root, err := overlay.Root(ctx)
	if err != nil {
		return "", err
	}
	if err := overlay.Checkout(ctx, root, commit, source); err != nil {
		return "", err
	}
	lock, err := lockFile(filepath.Join(root, "bin", "test", "releases.lock")) // serialize the builds, so that each can reuse the cache of the previous one
	if err != nil {
		return "", fmt.Errorf("build %s: %w", commit, err)
	}
	defer lock.Close()
	dir := filepath.Join(root, "bin", "test", commit)
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-ldflags=-s", "-o", dir+"/", "./cmd/coordd", "./cmd/coordctl")
	build.Dir, build.Env = source, append(os.Environ(), "GOWORK=off")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", commit, err, out)
	}
	return dir, nil
}

func buildShared(ctx context.Context, pkg string, edits []overlay.Edit) (string, error) {
	root, err := overlay.Root(ctx)
	if err != nil {
		return "", err
	}
	dir := cmp.Or(os.Getenv("TEST_BINARIES"), filepath.Join(root, "bin", "test"))
	if len(edits) > 0 {
		dir = filepath.Join(dir, fmt.Sprintf("edited-%.4x", sha256.Sum256(fmt.Append(nil, pkg, edits))))
	}
	out := filepath.Join(dir, commandName(pkg))
	lock, err := lockFile(out + ".lock") // the tests of another package may be building the same command
	if err != nil {
		return "", fmt.Errorf("build %s: %w", pkg, err)
	}
	defer lock.Close()
	if len(edits) == 0 {
		return out, buildTo(ctx, pkg, out)
	}
	list, err := overlay.Write(root, dir, edits)
	if err != nil {
		return "", err
	}
	return out, buildTo(ctx, pkg, out, "-overlay", list)
}

// lockFile creates a file and locks it, waiting for any other process that holds the lock. Closing the file
// releases the lock.
func lockFile(path string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, err
	}
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
