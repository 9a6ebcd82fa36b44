package install

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The client compiles and works with the minimum versions in the client-only module, and needs no other modules.
// internal/clientmodule/doc.go explains how to change them.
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
	script := "go mod init example.com/shop\n" + instructions + "go build coordd.dev/...\ngo run ."
	wantLastLine(t, shell(t, dir, environ, script), "sent under the lock")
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

go 1.26.0

require (
	github.com/hashicorp/memberlist v0.7.0
	go.etcd.io/etcd/client/v3 v3.6.10
	go.opentelemetry.io/otel/sdk v1.39.0
)
`)
	command(t, dir, environ, "go", "mod", "tidy")
	before := command(t, dir, environ, "go", "list", "-m", "all")

	name := "coordd-" + version + "-client-module"
	command(t, dist, nil, "sha256sum", "--check", "SHA256SUMS")
	command(t, dir, nil, "tar", "xzf", filepath.Join(dist, name+".tar.gz"))
	if mod := read(t, filepath.Join(dir, name, "go.mod")); !strings.Contains(mod, "coordd "+version+".") {
		t.Errorf("go.mod does not name the version %s:\n%s", version, mod)
	}
	takeLock(t, dir, environ, strings.ReplaceAll(block(t, "go mod edit -replace"), "/path/to/coordd-client", "./"+name))
	after := command(t, dir, environ, "go", "list", "-m", "all")
	for module := range strings.Lines(before) {
		if !strings.Contains(after, module) {
			t.Errorf("the service no longer uses %s", module)
		}
	}
}
