package compat

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
	"coordd.dev/test/overlay"
)

var (
	sharedDir string   // removed by TestMain
	artifacts sync.Map // of *artifact, by name
)

// An artifact is a file or directory that several tests read.
type artifact struct {
	once sync.Once
	path string
}

// shared returns the path of an artifact. The first caller builds it, and gets an empty directory to do so.
func shared(t *testing.T, name string, build func(dir string) (path string)) string {
	t.Helper()
	entry, _ := artifacts.LoadOrStore(name, new(artifact))
	a := entry.(*artifact)
	a.once.Do(func() {
		dir, err := os.MkdirTemp(sharedDir, "")
		testenv.Must(t, err)
		a.path = build(dir)
	})
	if a.path == "" {
		t.Fatalf("another test failed to build %s", name)
	}
	return a.path
}

// checkout returns the root of the current source.
func checkout(t *testing.T) string {
	t.Helper()
	root, err := filepath.Abs("../..")
	testenv.Must(t, err)
	return root
}

// releaseSource returns the source tree of the previous release, which the test must not modify.
func releaseSource(t *testing.T) string {
	t.Helper()
	return shared(t, "the source of the release", func(dir string) string { return writeRelease(t, dir) })
}

// writeRelease writes the source tree of the previous release to dir, and returns dir.
func writeRelease(t *testing.T, dir string) string {
	t.Helper()
	testenv.Must(t, overlay.Checkout(t.Context(), checkout(t), releaseCommit, dir))
	return dir
}

// present returns the programs built from the current source.
func present(t *testing.T) (coordd, coordctl string) {
	t.Helper()
	return daemons.BuildForTest(t, daemons.CoorddPackage), daemons.BuildForTest(t, daemons.CoordctlPackage)
}

// buildTool returns the path of a program from the tools module.
func buildTool(t *testing.T, name string) string {
	t.Helper()
	return shared(t, name, func(string) string { return strings.TrimSpace(run(t, checkout(t), "tools/build", name)) })
}

// buildTypeScript returns a directory with the current TypeScript client, compiled.
func buildTypeScript(t *testing.T) string {
	t.Helper()
	project := filepath.Join(checkout(t), "clients/typescript")
	return shared(t, project, func(dir string) string {
		run(t, project, "sh", "-c", `cp -R src *.json *.mjs "$0" && ln -s "$1" "$0"`, dir, filepath.Join(project, "node_modules"))
		run(t, dir, "npm", "run", "build")
		return dir
	})
}

// run returns the standard output of a command, and fails the test if the command fails.
func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	out, err := output(t, dir, name, args...)
	testenv.Must(t, err)
	return out
}

func output(t *testing.T, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOWORK=off") // only the root module counts
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, &stderr)
	}
	return stdout.String(), nil
}
