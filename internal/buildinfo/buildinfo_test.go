package buildinfo

import (
	"archive/zip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

// The program of these tests is a module with the path of the real one, because nothing else may import
// this package. It has no dependencies, so it is built in a moment and without a network.
const (
	goMod = "module coordd.dev\n\ngo 1.26\n"

	program = `package main

import "coordd.dev/internal/buildinfo"

var version = buildinfo.Unknown

func main() {
	if version == buildinfo.Unknown {
		version = buildinfo.Version()
	}
	println(version)
}
`
)

func TestVersionByWayOfBuilding(t *testing.T) {
	testenv.System(t)
	dir := writeModule(t)
	environ := []string{"GOENV=off", "GOFLAGS=-trimpath", "GOWORK=off", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_SYSTEM=/dev/null"}
	git := func(args ...string) {
		t.Helper()
		runIn(t, dir, environ, "git", append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...)
	}
	build := func(want string, args ...string) {
		t.Helper()
		runIn(t, dir, environ, "go", append(append([]string{"build", "-o", "program"}, args...), "./cmd/program")...)
		checkVersion(t, strings.Join(args, " "), runIn(t, dir, nil, "./program"), want)
	}

	build(`devel`)
	build(`v1\.2\.3`, "-ldflags", "-X coordd.dev/internal/buildinfo.linked=v1.2.3")
	build(`v1\.2\.3`, "-ldflags", "-X main.version=v1.2.3")

	git("init", "--quiet")
	git("add", "go.mod", "cmd", "internal")
	git("commit", "--quiet", "--message", "test")
	build(`v0\.0\.0-\d{14}-[0-9a-f]{12}\+dirty`) // the program itself is a new file
	git("tag", "v1.4.0")
	writeFile(t, filepath.Join(dir, ".git", "info", "exclude"), "program\n")
	build(`v1\.4\.0`)
	build(`devel`, "-buildvcs=false")
	build(`v1\.2\.3`, "-ldflags", "-X coordd.dev/internal/buildinfo.linked=v1.2.3")

	got := runIn(t, dir, environ, "go", "run", "./cmd/program")
	checkVersion(t, "go run", got, `v1\.4\.0|devel`) // Go 1.26 does not look at git here
}

// go install gets the module from a proxy, here a directory.
func TestVersionOfInstalledModule(t *testing.T) {
	testenv.System(t)
	dir, proxy, bin := writeModule(t), t.TempDir(), t.TempDir()
	versions := filepath.Join(proxy, "coordd.dev", "@v")
	writeFile(t, filepath.Join(versions, "list"), "v1.5.0\n")
	writeFile(t, filepath.Join(versions, "v1.5.0.info"), `{"Version": "v1.5.0"}`)
	writeFile(t, filepath.Join(versions, "v1.5.0.mod"), goMod)
	zipModule(t, filepath.Join(versions, "v1.5.0.zip"), dir, "coordd.dev@v1.5.0")

	environ := []string{
		"GOENV=off", "GOPROXY=file://" + proxy, "GONOPROXY=none", "GOPRIVATE=", "GOSUMDB=off", "GOWORK=off",
		"GOFLAGS=-trimpath -modcacherw", "GOMODCACHE=" + t.TempDir(), "GOBIN=" + bin,
	}
	runIn(t, t.TempDir(), environ, "go", "install", "coordd.dev/cmd/program@latest")
	checkVersion(t, "go install", runIn(t, bin, nil, "./program"), `v1\.5\.0`)
}

// Go records only the commit if it cannot tell the version of the module.
func TestVersionFromCommit(t *testing.T) {
	settings := []debug.BuildSetting{{Key: "vcs", Value: "git"}, {Key: "vcs.revision", Value: "0123456789abcdef0123"}, {Key: "vcs.modified", Value: "false"}}
	info := &debug.BuildInfo{Main: debug.Module{Version: "(devel)"}, Settings: settings}
	if got := fromBuild(info); got != "0123456789ab" {
		t.Error(got)
	}
	settings[2].Value = "true"
	if got := fromBuild(info); got != "0123456789ab+dirty" {
		t.Error(got)
	}
}

// writeModule returns a directory with the test program and a copy of this package.
func writeModule(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "go.mod"), goMod)
	writeFile(t, filepath.Join(dir, "cmd", "program", "main.go"), program)
	source, err := os.ReadFile("buildinfo.go")
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(dir, "internal", "buildinfo", "buildinfo.go"), string(source))
	return dir
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// zipModule writes a module as a proxy serves it: each file below a directory with the path and version.
func zipModule(t *testing.T, path, dir, prefix string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := zip.NewWriter(f)
	for _, name := range []string{"go.mod", "cmd/program/main.go", "internal/buildinfo/buildinfo.go"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		entry, err := w.Create(prefix + "/" + name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := entry.Write(text); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
}

// runIn runs a command in a directory and returns its output without the newline.
func runIn(t *testing.T, dir string, environ []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), environ...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func checkVersion(t *testing.T, how, got, want string) {
	t.Helper()
	if !regexp.MustCompile(`^(` + want + `)$`).MatchString(got) {
		t.Errorf("built with %q: version %q, want %s", how, got, want)
	}
}
