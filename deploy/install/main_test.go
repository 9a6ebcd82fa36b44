package install

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

var full = flag.Bool("full", false, "build coordd, and install it in directories and machines")

// commandTimeout is for one command of a test. It is longer than systemd waits for a service.
const commandTimeout = 2 * time.Minute

// goFlags are for each run of Go. Without -trimpath and the inherited flags, it would recompile everything that
// make build has compiled.
var goFlags = os.Getenv("GOFLAGS") + " -trimpath -buildvcs=false"

// shared is the directory of everything that is made once for all tests.
var shared string

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(runTests(m))
}

func runTests(m *testing.M) int {
	var err error
	shared, err = os.MkdirTemp("", "coordd-install-")
	if err := errors.Join(err, os.Setenv("GOWORK", "off"), os.Setenv("GOFLAGS", goFlags)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(shared)
	return m.Run()
}

// needFull skips a test that compiles or installs something, unless the flag -full is set.
func needFull(t *testing.T) {
	t.Helper()
	if !*full {
		t.Skip("builds and installs coordd; run make test-packages")
	}
}

// need skips the test because something is missing, or fails it in CI.
func need(t *testing.T, what string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatal("this test needs " + what)
	}
	t.Skip("this test needs " + what)
}

// filling has a *sync.Mutex for each name of once.
var filling sync.Map

// once returns a directory that all tests share. The first test that asks for it fills it, and the others wait.
func once(t *testing.T, name string, fill func(dir string)) string {
	t.Helper()
	mu, _ := filling.LoadOrStore(name, new(sync.Mutex))
	mu.(*sync.Mutex).Lock()
	defer mu.(*sync.Mutex).Unlock()
	dir := filepath.Join(shared, name)
	if _, err := os.Stat(dir + ".done"); err != nil {
		if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o755)); err != nil {
			t.Fatal(err)
		}
		fill(dir)
		write(t, shared, name+".done", "")
	}
	return dir
}

// checkout returns the root of the repository.
func checkout(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// packagesCommand returns the beginning of a line of shell that builds packages. Without -dirty nobody could test a
// change before it is committed.
func packagesCommand(t *testing.T) string {
	t.Helper()
	dir := once(t, "packages", func(dir string) { command(t, ".", nil, "go", "build", "-ldflags=-s", "-o", dir, "../packages") })
	return filepath.Join(dir, "packages") + " -dirty "
}

// command runs a program outside of the machines, and returns its output.
func command(t *testing.T, dir string, environ []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), environ...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}

func shell(t *testing.T, dir string, environ []string, script string) string {
	t.Helper()
	return command(t, dir, environ, "bash", "-euc", script)
}

func wantLastLine(t *testing.T, out, want string) {
	t.Helper()
	if !strings.HasSuffix("\n"+out, "\n"+want+"\n") {
		t.Errorf("got %q, want %q", out, want)
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// write writes a file below dir, and creates its directory.
func write(t *testing.T, dir, name, content string) {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o600)); err != nil {
		t.Fatal(err)
	}
}
