package main

import (
	"bufio"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
)

// An observer reports an outage on stderr, and goes on after it.
func TestObserverSurvivesOutage(t *testing.T) {
	cluster := newCluster(t)
	cmd := coordctl(cluster.Target(), "elect", "--observe", "cron")
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	out, errs := bufio.NewScanner(stdout), bufio.NewScanner(stderr)
	wantLine(t, out, "vacant")
	cluster.Node(0).Kill()
	wantLine(t, errs, "coordctl: elect cron: the cluster is unreachable")
	cluster.Node(0).Restart()
	wantLine(t, errs, "coordctl: elect cron: the cluster is reachable again")
	c := cluster.Dial(client.WithTTL(time.Hour))
	l, err := c.Election("cron", client.WithNote("n")).Campaign(t.Context(), "v")
	if err != nil {
		t.Fatal(err)
	}
	d, err := c.Describe(t.Context(), client.KindElection, "cron")
	if err != nil {
		t.Fatal(err)
	}
	wantLine(t, out, "leader "+l.Token().String()+" v "+d.Holders[0].String())
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	if code := cmd.ProcessState.ExitCode(); code != app.ExitSignal+int(syscall.SIGTERM) {
		t.Errorf("exit code %d", code)
	}
}

// An observer ends when nobody reads its output any more, even if the leader does not change.
func TestObserverEndsWhenReaderIsGone(t *testing.T) {
	cmd := coordctl(newCluster(t).Target(), "elect", "--observe", "cron")
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	wantLine(t, bufio.NewScanner(stdout), "vacant")
	_ = stdout.Close()
	_ = cmd.Wait()
	if code := cmd.ProcessState.ExitCode(); code != app.ExitSignal+int(syscall.SIGPIPE) {
		t.Errorf("exit code %d", code)
	}
}

// wantLine checks the next line. It skips messages about a slow cluster.
func wantLine(t *testing.T, s *bufio.Scanner, want string) {
	t.Helper()
	for more := true; more; more = slowClusterMessages.MatchString(s.Text() + "\n") {
		if !s.Scan() {
			t.Fatalf("the output ended, want %q: %v", want, s.Err())
		}
	}
	if got := s.Text(); got != want {
		t.Fatalf("the line is %q, want %q", got, want)
	}
}
