package daemons

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// The packages of the commands that tests run.
const (
	CoorddPackage   = "coordd.dev/cmd/coordd"
	CoordctlPackage = "coordd.dev/cmd/coordctl"
	EtcdPackage     = "go.etcd.io/etcd/server/v3" // in the version that go.mod names, unless TEST_ETCD names a binary
)

// Build builds a command with the flags of go build and returns the path of the binary, which is in
// dir. Tests call [BuildForTest], unless they need flags.
//
// If the environment variable TEST_BINARIES names a directory that has the command, Build begins with a copy
// of it. go build then links the command only if the copy is out of date.
func Build(ctx context.Context, pkg, dir string, flags ...string) (string, error) {
	if binary := givenBinary(pkg); binary != "" {
		return binary, nil
	}
	name := commandName(pkg)
	out := filepath.Join(dir, name)
	if shared := os.Getenv("TEST_BINARIES"); shared != "" && len(flags) == 0 {
		// If the test opened the file itself, go test would not repeat its result: see statSources.
		if exec.CommandContext(ctx, "cp", filepath.Join(shared, name), out).Run() != nil {
			_ = os.Remove(out) // go build makes the binary
		}
	}
	return out, buildTo(ctx, pkg, out, flags...)
}

// givenBinary returns the binary to use instead of building pkg, or "".
func givenBinary(pkg string) string {
	if pkg != EtcdPackage {
		return ""
	}
	return os.Getenv("TEST_ETCD")
}

func commandName(pkg string) string {
	if pkg == EtcdPackage {
		return "etcd"
	}
	return path.Base(pkg)
}

// buildTo builds a command, unless the file out is up to date.
func buildTo(ctx context.Context, pkg, out string, flags ...string) error {
	// Without debug information, linking takes two thirds of the time.
	build := exec.CommandContext(ctx, "go", slices.Concat([]string{"build", "-ldflags=-s", "-o", out}, flags, []string{pkg})...)
	if b, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, b)
	}
	return statSources(ctx, pkg, flags)
}

// statSources looks at all source files of the checkout that a command is built from. `go test`
// repeats the result of an earlier run if no file has changed that the test itself has looked at.
// It does not know what go build reads, so without this it would repeat results of an older coordd.
// It only notices files that are looked at after TestMain has called Run.
func statSources(ctx context.Context, pkg string, flags []string) error {
	const files = `{{if .Module}}{{if .Module.Main}}{{$dir := .Dir}}{{range .GoFiles}}{{$dir}}/{{.}}{{"\n"}}{{end}}{{end}}{{end}}`
	list := exec.CommandContext(ctx, "go", slices.Concat([]string{"list", "-deps", "-f", files}, flags, []string{pkg})...)
	out, err := list.Output()
	if err != nil {
		return fmt.Errorf("list the sources of %s: %w", pkg, err)
	}
	wd, err := os.Getwd()
	if err != nil {
		return fmt.Errorf("list the sources of %s: %w", pkg, err)
	}
	for file := range strings.Lines(string(out)) {
		// go test ignores a path unless it begins with the directory of the test's own module. So the path
		// leads from there through "..", which filepath.Join would remove.
		if rel, err := filepath.Rel(wd, strings.TrimSpace(file)); err == nil {
			_, _ = os.Stat(wd + "/" + rel) // an overlay may have files that do not exist
		}
	}
	return nil
}
