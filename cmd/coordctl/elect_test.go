package main

import (
	"bufio"
	"bytes"
	"log/slog"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv/engine"
)

// elect --observe prints text for people and JSON for programs.
func TestObserveOutput(t *testing.T) {
	who := client.Holder{
		Session: "000000000000002a", Name: "billing", Note: "n",
		Metadata: map[string]string{"host": "host-a", "pid": "812"},
	}
	led := client.Leader{Value: "10.0.0.7:80", Term: 7, Who: who}
	evil := client.Leader{Value: "\x1b[2J", Term: 8, Who: client.Holder{Session: "000000000000002b", Name: "a\nb"}, Missed: 3}
	vacant := led
	vacant.Vacant = true
	for _, c := range []struct {
		l           client.Leader
		table, json string
	}{
		{
			led, "leader 7 10.0.0.7:80 host-a pid 812 (n)",
			`{"state":"leader","term":"7","value":"10.0.0.7:80","session":"000000000000002a","name":"billing","note":"n","metadata":{"host":"host-a","pid":"812"},"missed":0}`,
		},
		{
			vacant, "vacant 7 10.0.0.7:80 host-a pid 812 (n)",
			`{"state":"vacant","term":"7","value":"10.0.0.7:80","session":"000000000000002a","name":"billing","note":"n","metadata":{"host":"host-a","pid":"812"},"missed":0}`,
		},
		{
			evil, `leader 8 "\x1b[2J" session 000000000000002b (a` + "\uFFFD" + `b)`,
			`{"state":"leader","term":"8","value":"\u001b[2J","session":"000000000000002b","name":"a\nb","missed":3}`,
		},
		{client.Leader{Vacant: true}, "vacant", `{"state":"vacant","term":"0","value":"","missed":0}`},
	} {
		o := &observer{app: &app{}}
		if d := cmp.Diff(c.table, o.leaderText(c.l)); d != "" {
			t.Error(d)
		}
		o.output = "json"
		if d := cmp.Diff(c.json, o.leaderText(c.l)); d != "" {
			t.Error(d)
		}
	}
}

// The user sees only the log messages that say whether the cluster can be reached.
func TestReachabilityLog(t *testing.T) {
	var stderr bytes.Buffer
	log := slog.New(reachabilityLog{&observer{app: &app{stderr: &stderr}, name: "cron"}}).With("election", "cron").WithGroup("g")
	log.Warn("session lost", "reason", "lease expired")
	log.Debug("observer at ease")
	log.Warn("observer out of reach of the cluster")
	if got := stderr.String(); got != "coordctl: elect cron: out of reach of the cluster\n" {
		t.Errorf("stderr is %q", got)
	}
}

// An observer reports an outage on stderr, and goes on after it.
func TestObserverSurvivesOutage(t *testing.T) {
	cluster := coordtest.New(t, engine.FromEnv(t))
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
	wantLine(t, errs, "coordctl: elect cron: out of reach of the cluster")
	cluster.Node(0).Restart()
	wantLine(t, errs, "coordctl: elect cron: in reach of the cluster again")
	c := cluster.Dial()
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
	if code := cmd.ProcessState.ExitCode(); code != exitSignal+int(syscall.SIGTERM) {
		t.Errorf("exit code %d", code)
	}
}

// An observer ends when nobody reads its output any more, even if the leader does not change.
func TestObserverEndsWhenReaderIsGone(t *testing.T) {
	cmd := coordctl(coordtest.New(t, engine.FromEnv(t)).Target(), "elect", "--observe", "cron")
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
	if code := cmd.ProcessState.ExitCode(); code != exitSignal+int(syscall.SIGPIPE) {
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
