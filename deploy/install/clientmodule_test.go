package install

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The client compiles and works with the minimum versions in the client-only module, and needs no other modules.
// cmd/internal/clientmodule/doc.go explains how to change them.
func TestClientModuleMinimumVersions(t *testing.T) {
	t.Parallel()
	needFull(t)
	module, dir := filepath.Join(t.TempDir(), "it's the $client"), t.TempDir()
	offline := []string{"GOPROXY=off", "GOMODCACHE=" + t.TempDir(), "MAKEFLAGS="}
	out := command(t, checkout(t), offline, "make", "--no-print-directory", "client-module", "DIR="+module)
	_, instructions, _ := strings.Cut(out, "in your module:\n")

	environ := slices.Concat(goEnviron(t), startTLSNode(t, programs(t)))
	command(t, module, environ, "go", "mod", "tidy", "-diff") // considers all platforms and build tags
	write(t, dir, "main.go", read(t, "testdata/oldest.go.txt"))
	// Without this requirement, go mod tidy would choose the latest protobuf for the program's own import.
	write(t, dir, "go.mod", "module example.com/shop\n\ngo 1.27.0\n\nrequire coordd.dev v0.0.0\n")
	wantLastLine(t, shell(t, dir, environ, instructions+"go build coordd.dev/...\ngo run ."), "sent under the lock")
	wantModules(t, dir, environ, listModules(t, module, environ))
}

// A service with older libraries adds the client-only module from `make packages`. It keeps all its versions, starts
// and takes a lock. With the full module, go mod tidy fails because of memberlist, and OpenTelemetry fails at startup.
func TestClientModuleKeepsVersions(t *testing.T) {
	t.Parallel()
	needFull(t)
	dist, version := goDist(t)
	dir, environ := t.TempDir(), append(goEnviron(t), startNode(t, programs(t)))
	write(t, dir, "service.go", read(t, "testdata/service.go.txt"))
	write(t, dir, "go.mod", `module example.com/shop

go 1.27.0

require (
	github.com/hashicorp/memberlist v0.7.0
	go.etcd.io/etcd/client/v3 v3.6.10
	go.opentelemetry.io/otel/sdk v1.39.0
)
`)
	command(t, dir, environ, "go", "mod", "tidy")
	before := listModules(t, dir, environ)

	name := "coordd-" + version + "-client-module"
	command(t, dist, nil, "sha256sum", "--check", "SHA256SUMS")
	command(t, dir, nil, "tar", "xzf", filepath.Join(dist, name+".tar.gz"))
	if mod := read(t, filepath.Join(dir, name, "go.mod")); !strings.Contains(mod, "coordd "+version+".") {
		t.Errorf("go.mod does not name the version %s:\n%s", version, mod)
	}
	takeLock(t, dir, environ, strings.ReplaceAll(block(t, "go mod edit -replace"), "/path/to/coordd-client", "./"+name))
	wantModules(t, dir, environ, before)
}

// listModules returns the path and version of each dependency of the module in dir.
func listModules(t *testing.T, dir string, environ []string) []string {
	t.Helper()
	return strings.Fields(command(t, dir, environ, "go", "list", "-m", "-f", "{{if not .Main}}{{.Path}}@{{.Version}}{{end}}", "all"))
}

// wantModules checks that the module in dir depends on these versions. It may have other dependencies too.
func wantModules(t *testing.T, dir string, environ, want []string) {
	t.Helper()
	got := listModules(t, dir, environ)
	for _, module := range want {
		if !slices.Contains(got, module) {
			t.Errorf("the program does not use %s", module)
		}
	}
}
