package docs

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// goFile matches a block that is a whole file. Its first line names the file.
var goFile = regexp.MustCompile(`^// (\w+\.go)\npackage `)

// The test in README.md passes, and the worker from docs/go.md processes a job that coordctl sends to a real node.
func TestWorkerInGo(t *testing.T) {
	testenv.System(t)
	ctx, cancel := context.WithTimeout(t.Context(), testLimit)
	defer cancel()
	files, _ := goSamples(t)
	program := buildProgram(ctx, t, files)
	if out := runGo(ctx, t, filepath.Dir(program), "test", "-trimpath", "-vet=off", "-ldflags=-s", "-count=1", "-v", "./..."); !strings.Contains(out, "--- PASS") {
		t.Errorf("go test has run no test:\n%s", out)
	}

	node, dir := startNode(t)
	env := []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "COORD_ENDPOINTS=" + node.Client}
	send := regexp.MustCompile("(?m)^coordctl send .*$").FindString(read(t, "docs/go.md"))
	if _, err := runExamples(ctx, []example{{script: send}}, env...); err != nil || send == "" {
		t.Fatalf("the command %q of docs/go.md: %v", send, err)
	}
	worker := exec.CommandContext(ctx, program)
	worker.Env = append(os.Environ(), env...)
	if log, err := stopAt(worker, "resizing cat.png"); err != nil || !strings.Contains(log, "resized cat.png") {
		t.Fatalf("after SIGTERM, the worker must finish its job and exit with 0; its error is %v, and its log:\n%s", err, log)
	}

	c, err := client.Dial(ctx, node.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if n, err := client.NewChan[string](c, "images", client.AnyCapacity).LenContext(ctx); n != 0 || err != nil {
		t.Errorf("the worker has not acknowledged its job: %d are left, error %v", n, err)
	}
}

// buildProgram builds files in a new module outside the checkout, and returns the executable's path.
// It links coordctl into the same directory. It uses a workspace instead of the documented replace
// directive, because go mod tidy needs network access.
func buildProgram(ctx context.Context, t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Symlink(daemons.BuildForTest(t, daemons.CoordctlPackage), filepath.Join(dir, "coordctl")); err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	checkout, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	runGo(ctx, t, dir, "mod", "init", "example.com/worker")
	runGo(ctx, t, dir, "work", "init", ".", checkout, filepath.Join(checkout, "test")) // for the PostgreSQL driver
	runGo(ctx, t, dir, "build", "-trimpath", "-ldflags=-s", "-o", "worker", ".")
	return filepath.Join(dir, "worker")
}

// runGo runs the go command in dir, and returns its output.
func runGo(ctx context.Context, t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOWORK=")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// stopAt runs a program, and sends it SIGTERM when it logs a line with the given text. It returns the whole log.
func stopAt(program *exec.Cmd, text string) (string, error) {
	stderr, err := program.StderrPipe()
	if err != nil {
		return "", fmt.Errorf("read the log: %w", err)
	}
	if err := program.Start(); err != nil {
		return "", fmt.Errorf("start the program: %w", err)
	}
	var log strings.Builder
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		fmt.Fprintln(&log, lines.Text())
		if strings.Contains(lines.Text(), text) {
			_ = program.Process.Signal(syscall.SIGTERM) // fails only if the program has exited, which Wait reports
		}
	}
	return log.String(), program.Wait()
}
