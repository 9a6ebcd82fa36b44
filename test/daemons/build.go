package daemons

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// The packages of the commands that tests run.
const (
	CoorddPackage   = "coordd.dev/cmd/coordd"
	CoordctlPackage = "coordd.dev/cmd/coordctl"
	EtcdPackage     = "go.etcd.io/etcd/server/v3" // the version in go.mod, unless TEST_ETCD names a binary
)

// Build builds a command in dir with the given go build flags, and returns the path of the binary. Tests should
// call [BuildForTest] instead, unless they need flags.
//
// If the TEST_BINARIES environment variable names a directory that contains the command, Build first copies
// that binary. go build then relinks the command only if the copy is out of date.
func Build(ctx context.Context, pkg, dir string, flags ...string) (string, error) {
	if binary := givenBinary(pkg); binary != "" {
		return binary, nil
	}
	name := commandName(pkg)
	out := filepath.Join(dir, name)
	if shared := os.Getenv("TEST_BINARIES"); shared != "" && len(flags) == 0 {
		// Use cp, because go test could not reuse its cached result if the test opened the file itself. See
		// statSources.
		if exec.CommandContext(ctx, "cp", filepath.Join(shared, name), out).Run() != nil {
			_ = os.Remove(out) // go build will create the binary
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
	return path.Base(regexp.MustCompile(`/v\d+$`).ReplaceAllString(pkg, "")) // as go build names it
}

// buildTo builds a command, unless the file out is up to date.
func buildTo(ctx context.Context, pkg, out string, flags ...string) error {
	// Omitting debug information cuts the link time by a third.
	build := exec.CommandContext(ctx, "go", slices.Concat([]string{"build", "-ldflags=-s", "-o", out}, flags, []string{pkg})...)
	if b, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, b)
	}
	return statSources(ctx, pkg, flags)
}

// statSources stats all of a command's source files in the checkout, so that they become inputs to the test
// cache. `go test` reuses a cached result unless a file that the test itself accessed has changed. It does not
// track what go build reads, so it would otherwise reuse results from an older coordd. It tracks only files
// that are accessed after TestMain has called Run.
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
		// go test tracks a path only if it starts with the directory of the test's own module. The path
		// therefore starts there and uses "..", which filepath.Join would remove.
		if rel, err := filepath.Rel(wd, strings.TrimSpace(file)); err == nil {
			_, _ = os.Stat(wd + "/" + rel) // an overlay may have files that do not exist
		}
	}
	return nil
}
