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
	goMod = "module coordd.dev\n\ngo 1.27\n"

	program = `package main

import "coordd.dev/internal/platform/buildinfo"

var version = buildinfo.Unknown

func main() {
	if version == buildinfo.Unknown {
		version = buildinfo.Version()
	}
	println(version)
}
`
)

// goFlags keeps the inherited compiler flags, so that the builds reuse the compiled standard library.
var goFlags = "GOFLAGS=" + os.Getenv("GOFLAGS") + " -trimpath -buildvcs=auto"

func TestVersionByWayOfBuilding(t *testing.T) {
	testenv.System(t)
	dir := writeModule(t)
	environ := []string{"GOENV=off", goFlags, "GOWORK=off", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_SYSTEM=/dev/null"}
	git := func(args ...string) {
		t.Helper()
		runIn(t, dir, environ, "git", append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...)
	}
	build := func(want string, args ...string) {
		t.Helper()
		runIn(t, dir, environ, "go", append(append([]string{"build", "-o", "program"}, args...), "./cmd/program")...)
		checkVersion(t, strings.Join(args, " "), runIn(t, dir, nil, "./program"), want)
	}

	build(`v1\.3\.1-0`)
	build(`v1\.2\.3`, "-ldflags", "-X coordd.dev/internal/platform/buildinfo.linked=v1.2.3")
	build(`v1\.2\.3`, "-ldflags", "-X main.version=v1.2.3")

	git("init", "--quiet")
	git("add", "go.mod", "cmd", "internal")
	git("commit", "--quiet", "--message", "test")
	build(`v1\.3\.1-0\.\d{14}-[0-9a-f]{12}\+dirty`) // the program itself is a new file
	git("tag", "v1.4.0")
	writeFile(t, filepath.Join(dir, ".git", "info", "exclude"), "program\n")
	build(`v1\.4\.0`)
	build(`v1\.3\.1-0`, "-buildvcs=false")
	build(`v1\.2\.3`, "-ldflags", "-X coordd.dev/internal/platform/buildinfo.linked=v1.2.3")

	got := runIn(t, dir, environ, "go", "run", "./cmd/program")
	checkVersion(t, "go run", got, `v1\.4\.0|v1\.3\.1-0`) // go run does not look at git here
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
		goFlags + " -modcacherw", "GOMODCACHE=" + t.TempDir(), "GOBIN=" + bin,
	}
	runIn(t, t.TempDir(), environ, "go", "install", "coordd.dev/cmd/program@latest")
	checkVersion(t, "go install", runIn(t, bin, nil, "./program"), `v1\.5\.0`)
}

func TestVersionFollowsRelease(t *testing.T) {
	const commit = "20261224193118-0123456789ab"
	settings := []debug.BuildSetting{
		{Key: "vcs.revision", Value: "0123456789abcdef0123"}, {Key: "vcs.time", Value: "2026-12-24T19:31:18Z"}, {Key: "vcs.modified", Value: "true"},
	}
	for recorded, want := range map[string]string{
		"(devel)":                       "v0.4.1-0." + commit + "+dirty",
		"v0.0.0-" + commit:              "v0.4.1-0." + commit,
		"v0.3.1-0." + commit + "+dirty": "v0.4.1-0." + commit + "+dirty",
		"v0.4.0-rc.1.0." + commit:       "v0.4.1-0." + commit,
		"v0.10.1-0." + commit:           "v0.10.1-0." + commit,
		"v0.4.0":                        "v0.4.0",
	} {
		if got := fromBuild(&debug.BuildInfo{Main: debug.Module{Version: recorded}, Settings: settings}, "v0.4.0"); got != want {
			t.Errorf("Go recorded %s: the version is %s, want %s", recorded, got, want)
		}
	}
}

// pip and npm can install the clients from a checkout, so their sources need literal versions.
func TestSourcesAgreeOnRelease(t *testing.T) {
	npm := strings.TrimPrefix(fromBuild(new(debug.BuildInfo), latestRelease), "v")
	python := strings.Replace(npm, "-", ".dev", 1)
	for _, c := range []struct{ file, pattern, want string }{
		{"CHANGELOG.md", `\n## (\d\S*)`, strings.TrimSpace(latestRelease)[1:]},
		{"clients/python/pyproject.toml", `\nversion = "(.*)"`, python},
		{"clients/python/src/coordd/__init__.py", `__version__ = "(.*)"`, python},
		{"clients/typescript/package.json", `"version": "(.*)"`, npm},
		{"clients/typescript/package-lock.json", `"version": "(.*)"`, npm},
	} {
		text, err := os.ReadFile(filepath.Join("../../..", c.file))
		testenv.Must(t, err)
		if m := regexp.MustCompile(c.pattern).FindStringSubmatch(string(text)); m == nil || m[1] != c.want {
			t.Errorf("%s has %q, but release.txt requires %s", c.file, m, c.want)
		}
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
	writeFile(t, filepath.Join(dir, "internal", "platform", "buildinfo", "buildinfo.go"), string(source))
	writeFile(t, filepath.Join(dir, "internal", "platform", "buildinfo", "release.txt"), "v1.3.0\n")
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
	for _, name := range []string{"go.mod", "cmd/program/main.go", "internal/platform/buildinfo/buildinfo.go", "internal/platform/buildinfo/release.txt"} {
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
