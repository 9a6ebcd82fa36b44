package install

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// goDist returns a directory in which `make packages` has built both Go modules, and their version.
func goDist(t *testing.T) (dist, version string) {
	t.Helper()
	dist = once(t, "dist", func(dir string) {
		shell(t, ".", nil, packagesCommand(t)+"-version v1.2.0 -only goproxy,client-module -out "+dir)
	})
	return dist, strings.TrimSpace(read(t, filepath.Join(dist, "goproxy/coordd.dev/@v/list")))
}

// goEnviron returns an environment in which Go looks for modules in the given proxies, and then in the user's
// module cache. It has a module cache of its own, so that the user's never gets a module that a test has made up.
func goEnviron(t *testing.T, proxies ...string) []string {
	t.Helper()
	setting := func(name string) string { return strings.TrimSpace(command(t, ".", nil, "go", "env", name)) }
	proxies = append(proxies, "file://"+setting("GOMODCACHE")+"/cache/download", setting("GOPROXY"))
	return []string{
		"GOPROXY=" + strings.Join(proxies, ","), "GOMODCACHE=" + filepath.Join(shared, "modules"),
		"GOFLAGS=" + goFlags + " -modcacherw -ldflags=-s", "GOSUMDB=off",
	}
}

// importWays returns the commands of each way in which docs/install.md lets a module find the client, by title.
func importWays(t *testing.T) map[string]string {
	t.Helper()
	dist, _ := goDist(t)
	paths := strings.NewReplacer("/path/to/coordd/dist", dist, "/path/to/coordd", checkout(t))
	ways := map[string]string{}
	for way := range strings.SplitSeq(block(t, "# in a checkout"), "\n\n") {
		title, lines, _ := strings.Cut(way, "\n")
		ways[strings.TrimPrefix(title, "# ")] = paths.Replace(lines)
	}
	if len(ways) != 3 {
		t.Fatalf("%s names %d ways to import the client, want 3", page, len(ways))
	}
	return ways
}

// takeLock makes the module in dir import the client in one way, and runs a program that takes a lock.
func takeLock(t *testing.T, dir string, environ []string, way string) {
	t.Helper()
	write(t, dir, "main.go", read(t, "testdata/importing.go.txt"))
	wantLastLine(t, shell(t, dir, environ, way+"\ngo mod tidy\ngo run ."), "holds the lock: true")
}

// A new module outside the checkout imports the client in each of the ways that docs/install.md names, and its
// program takes a lock.
func TestImportClient(t *testing.T) {
	t.Parallel()
	needFull(t)
	environ := slices.Concat(goEnviron(t), gitServer(t), []string{startNode(t, programs(t))})
	for title, way := range importWays(t) {
		t.Run(title, func(t *testing.T) { takeLock(t, t.TempDir(), environ, "go mod init example.com/shop\n"+way) })
	}
}

// A module that imports the client keeps its versions of libraries that coordd's tests and examples use too. Go
// would raise them to those in coordd's go.mod, even though the client does not import them.
func TestImportKeepsVersions(t *testing.T) {
	t.Parallel()
	needFull(t)
	libraries := map[string]string{"github.com/jackc/pgx/v5": "v5.7.5", "github.com/redis/go-redis/v9": "v9.7.3"}
	dir, proxy := t.TempDir(), t.TempDir()
	mod, imports := "module example.com/shop\n\ngo 1.27\n", "package main\n"
	for module, version := range libraries {
		writeStandIn(t, proxy, module, version)
		mod += "require " + module + " " + version + "\n"
		imports += `import _ "` + module + "\"\n"
	}
	write(t, dir, "go.mod", mod)
	write(t, dir, "libraries.go", imports)

	environ := append(goEnviron(t, "file://"+proxy), startNode(t, programs(t)))
	takeLock(t, dir, environ, importWays(t)["in the files of `make packages`"])
	for module, version := range libraries {
		wantLastLine(t, command(t, dir, environ, "go", "list", "-m", module), module+" "+version)
	}
}

// writeStandIn adds a module with one empty package to the directory of a proxy.
func writeStandIn(t *testing.T, proxy, module, version string) {
	t.Helper()
	mod := "module " + module + "\n"
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	file, err := w.Create(module + "@" + version + "/empty.go")
	if err == nil {
		_, err = io.WriteString(file, "package empty\n")
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	name := path.Join(module, "@v", version)
	write(t, proxy, name+".info", `{"Version": "`+version+`"}`)
	write(t, proxy, name+".mod", mod)
	write(t, proxy, name+".zip", archive.String())
}

// go install builds both programs from the files of make packages, and they know their version.
func TestGoInstall(t *testing.T) {
	t.Parallel()
	needFull(t)
	dist, version := goDist(t)
	bin := t.TempDir()
	environ := append(goEnviron(t), "GOBIN="+bin)
	lines := block(t, `export GOPROXY="file://$PWD`)
	for _, query := range []string{"@latest", "@" + version} { // the second time Go finds the programs up to date
		shell(t, dist, environ, strings.ReplaceAll(lines, "@latest", query))
		wantVersion(t, bin, version)
	}
	wantLock(t, bin)
}

// wantVersion checks what both programs in a directory say about their version.
func wantVersion(t *testing.T, bin, version string) {
	t.Helper()
	for _, program := range []string{"coordd", "coordctl"} {
		out := command(t, bin, nil, "./"+program, "version")
		if words := strings.Fields(out); len(words) < 2 || words[0] != program || words[1] != version {
			t.Errorf("%s version printed %q, want %s", program, out, version)
		}
	}
}

// wantLock checks that the coordctl in a directory takes a lock from the coordd there.
func wantLock(t *testing.T, bin string) {
	t.Helper()
	environ := []string{startNode(t, bin)}
	wantLastLine(t, shell(t, bin, environ, "./coordctl lock --timeout 1m --ttl 1m demo -- echo locked"), "locked")
}
