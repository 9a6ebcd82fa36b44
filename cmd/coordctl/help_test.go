package main

import (
	"bufio"
	"errors"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/rpc/endpoint"
)

var (
	needsInterrupt = regexp.MustCompile(`(get|describe|explain|status) .*-w|--observe|map watch|waitgroup add|coordctl (cron|shards) .* -- `)
	otherCluster   = regexp.MustCompile(`--endpoints`)
)

// Every example of every command can be pasted into a shell as it stands. Some name objects, nodes or
// sessions that do not exist here, so an exit code that says this is accepted.
func TestHelpExamplesRun(t *testing.T) {
	cluster := newCluster(t)
	t.Setenv(endpoint.EnvEndpoints, cluster.Target())
	t.Setenv(envPatient, "yes")
	t.Chdir(t.TempDir())

	c := cluster.Dial(client.WithTTL(time.Hour))
	lines := examples(rootCommandOfTest())
	slices.Sort(lines)
	for _, line := range slices.Compact(lines) {
		fillChannel(t, c, line)
		line = strings.Replace(line, "coordctl bench", "coordctl bench --duration 1ms", 1) // not 10s
		code, errs := runExample(t, line)
		allowed := []int{0, app.ExitFailed, app.ExitNotFound, app.ExitHeld, app.ExitNotAcquired, app.ExitSignal + int(syscall.SIGINT)}
		if strings.Contains(line, "waitgroup done") {
			allowed = append(allowed, app.ExitRefused) // the count is 0
		}
		if strings.Contains(line, "member add") || strings.Contains(line, "member replace") {
			allowed = append(allowed, app.ExitRefused) // no node waits at the address; test/e2e has one
		}
		if !slices.Contains(allowed, code) {
			t.Errorf("%s\nexit code %d: %s", line, code, errs)
		}
	}
}

// examples returns the examples of a command and its subcommands.
func examples(cmd *cobra.Command) (lines []string) {
	for line := range strings.Lines(cmd.Example) {
		if line = strings.TrimSpace(line); !otherCluster.MatchString(line) {
			lines = append(lines, line)
		}
	}
	for _, sub := range cmd.Commands() {
		lines = append(lines, examples(sub)...)
	}
	return lines
}

// fillChannel gives the examples about channels something to receive. It closes the channel for
// examples that go on until then.
func fillChannel(t *testing.T, c *client.Client, line string) {
	t.Helper()
	if !strings.Contains(line, "jobs") || strings.Contains(line, "delete") {
		return
	}
	if err := c.Delete(t.Context(), client.KindChan, "jobs"); err != nil && !errors.Is(err, client.ErrNotFound) {
		t.Fatal(err)
	}
	jobs := client.NewChan[string](c, "jobs", 100, client.WithCodec(client.Raw()))
	for range 5 {
		jobs.Send("job")
	}
	if strings.Contains(line, "--follow") {
		jobs.Close()
	}
}

// runExample runs a line in a shell. Commands that go on until they are interrupted get SIGINT after
// their first output.
func runExample(t *testing.T, line string) (code int, stderr string) {
	t.Helper()
	shell, piped := "exec "+line, strings.Contains(line, " | ")
	if piped {
		shell = line // it ends with the pipe
	}
	if strings.HasPrefix(line, "coordctl cron") {
		shell = "exec 2>&1; " + shell // it may be hours until the first tick
	}
	cmd := exec.Command("sh", "-c", shell)
	var errs strings.Builder
	cmd.Stderr = &errs
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	r := bufio.NewReader(out)
	if _, err := r.ReadByte(); err == nil && !piped && needsInterrupt.MatchString(line) {
		_ = cmd.Process.Signal(syscall.SIGINT) // it may have ended already
	}
	_, _ = io.Copy(io.Discard, r)
	_ = cmd.Wait() // the exit code is checked by the caller
	return cmd.ProcessState.ExitCode(), errs.String()
}
