package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/skew"
	"coordd.dev/test/overlay"
)

// skewedCoordctl builds a coordctl whose schedules follow the clock of package skew.
func skewedCoordctl(t *testing.T) string {
	const file = "internal/cli/run/tick.go"
	return daemons.BuildForTest(t, daemons.CoordctlPackage, []overlay.Edit{
		{File: file, Old: "import (", New: `import ("coordd.dev/test/jepsen-lite/skew"`},
		{File: file, Old: "time.Now()", New: "skew.Now()"},
	}...)
}

// hosts run coordctl in one directory. Each has a clock of its own, and writes its messages to HOST.log.
type hosts struct {
	t            *testing.T
	cluster      *daemons.Cluster
	program, dir string
}

func newHosts(t *testing.T, nodes int) *hosts {
	t.Helper()
	program := skewedCoordctl(t)
	h := &hosts{t, daemons.StartForTest(t, nodes), program, t.TempDir()}
	t.Cleanup(func() { daemons.PrintLogsIfFailed(t, h.dir) })
	return h
}

func (h *hosts) path(file string) string { return filepath.Join(h.dir, file) }

func (h *hosts) setClock(host string, ahead time.Duration) {
	testenv.Must(h.t, skew.Setting{Jump: ahead}.Write(h.path(host+".clock")))
}

func (h *hosts) start(ctx context.Context, host string, args ...string) *exec.Cmd {
	log, err := os.OpenFile(h.path(host+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	testenv.Must(h.t, err)
	defer log.Close()
	cmd := exec.CommandContext(ctx, h.program, append([]string{"--endpoints", h.cluster.Target(), "--timeout", "60s"}, args...)...)
	cmd.Dir, cmd.Stderr = h.dir, log
	cmd.Env = append(os.Environ(), "HOST="+host, skew.EnvVar+"="+h.path(host+".clock"))
	testenv.Must(h.t, cmd.Start())
	h.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // it may have ended
	return cmd
}

// read returns the text of a file, or "" if it does not exist yet.
func (h *hosts) read(file string) string {
	b, _ := os.ReadFile(h.path(file))
	return string(b)
}

// await waits until a file has a text n times.
func (h *hosts) await(file, text string, n int) {
	h.t.Helper()
	testenv.Eventually(h.t, func() error {
		if got := strings.Count(h.read(file), text); got < n {
			return fmt.Errorf("%s has %q %d times, want %d", file, text, got, n)
		}
		return nil
	})
}

// tickJob works for 50 ms. If there is a file HOST.trap or any.trap, it says so and does not end until the
// file is gone, so that the test can kill something in the middle of a job.
const tickJob = `
echo "begin $COORD_TICK $COORD_FENCING_TOKEN $HOST" >> jobs.log
for trap in $HOST.trap any.trap; do
	while [ -e $trap ]; do echo $trap >> trapped; sleep 0.1; kill -0 $PPID || exit; done
done
sleep 0.05
echo "end $COORD_TICK $COORD_FENCING_TOKEN $HOST" >> jobs.log`

// Three replicas, whose clocks differ by up to a second, share twenty ticks. One of them, and later the
// leader of the cluster, is killed in the middle of a job.
func TestCronCompletesEachTickOnce(t *testing.T) {
	t.Parallel()
	h := newHosts(t, 3)
	ctx := testContext(t)
	replica := func(host string, ahead time.Duration, ttl string) *exec.Cmd {
		h.setClock(host, ahead)
		return h.start(ctx, host, "cron", "--ttl", ttl, "--missed", "all", "* * * * * *", "job", "--", "sh", "-c", tickJob)
	}
	// The survivors have long leases, which even a very slow election does not end.
	early := replica("early", 500*time.Millisecond, awaitedTTL.String())
	survivors := []*exec.Cmd{replica("exact", 0, "2m"), replica("late", -500*time.Millisecond, "2m")}
	trap := func(file string) {
		testenv.Must(t, os.WriteFile(h.path(file), nil, 0o600))
		h.await("trapped", file, 1)
	}

	h.await("jobs.log", "end", 4)
	trap("early.trap")
	testenv.Must(t, early.Process.Kill())

	h.await("jobs.log", "end", 14)
	trap("any.trap")
	leader, err := h.cluster.Leader(ctx)
	testenv.Must(t, err)
	testenv.Must(t, leader.Kill(), os.Remove(h.path("any.trap"))) // the job ends while nobody leads

	h.await("jobs.log", "end", max(20, strings.Count(h.read("jobs.log"), "end")+3))
	completed, again := checkTicks(t, h.read("jobs.log"))
	t.Logf("%d ticks were completed once each; %d began again with a greater token", completed, again)
	if again == 0 {
		t.Error("the interrupted tick did not begin again")
	}
	for _, cmd := range survivors {
		testenv.Must(t, cmd.Process.Signal(syscall.SIGTERM), cmd.Wait())
	}
}

// checkTicks checks the log of tickJob: each second is completed once and in order, no jobs overlap, and each
// has a greater token than the one before.
func checkTicks(t *testing.T, log string) (completed, again int) {
	t.Helper()
	var due time.Time
	var lastToken uint64
	lastEvent := "end"
	for line := range strings.Lines(log[:strings.LastIndex(log, "\n")+1]) {
		var event, name string
		var token uint64
		_, err := fmt.Sscan(line, &event, &name, &token)
		tick, terr := time.Parse(time.RFC3339, name)
		testenv.Must(t, err, terr)
		if due.IsZero() {
			due = tick
		}
		switch {
		case !tick.Equal(due):
			t.Fatalf("%q: the tick %v is due", line, due)
		case event == "begin" && token <= lastToken, event == "end" && token != lastToken:
			t.Fatalf("%q follows the token %d", line, lastToken)
		case event == "end":
			completed, due = completed+1, due.Add(time.Second)
		case lastEvent == "begin":
			again++
		}
		lastEvent, lastToken = event, token
	}
	return completed, again
}

func TestTicksWithWrongClocks(t *testing.T) {
	t.Parallel()
	h := newHosts(t, 1)
	ctx := testContext(t)
	midnight := time.Date(2031, time.March, 1, 0, 0, 0, 0, time.UTC)
	setTime := func(host string, d time.Duration) { h.setClock(host, time.Until(midnight.Add(d))) }

	// once: all starts from just before midnight until the evening belong to the same day.
	once := []string{"once", "--ttl", "2m", "--every", "day", "--tz", "UTC", "job/{tick}", "--", "sh", "-c", "echo {tick} >> once.log;" + tickJob}
	for _, d := range []time.Duration{-4 * time.Second, time.Second, 3 * time.Hour, 23*time.Hour + 50*time.Minute, 24 * time.Hour} {
		setTime("a", d)
		testenv.Must(t, h.start(ctx, "a", once...).Wait())
	}

	// A host that has waited for longer than --keep cannot know whether the tick was done.
	setTime("a", 48*time.Hour)
	setTime("b", 48*time.Hour)
	testenv.Must(t, os.WriteFile(h.path("a.trap"), nil, 0o600))
	first := h.start(ctx, "a", once...)
	h.await("trapped", "a.trap", 1)
	h.start(ctx, "b", once...)
	waitForWaiters(ctx, t, h.cluster, 1)
	setTime("b", 96*time.Hour)
	testenv.Must(t, first.Process.Signal(syscall.SIGTERM))
	h.await("b.log", "not started: the tick is so old", 1)
	if got, want := h.read("once.log"), "2031-03-01\n2031-03-02\n2031-03-03\n"; got != want {
		t.Errorf("once ran for %q, want %q", got, want)
	}

	// cron: the clock jumps forward, as after a suspend, then back, and then passes an old tick.
	setTime("c", time.Minute)
	h.start(ctx, "c", "cron", "--ttl", "2m", "day", "job", "--", "sh", "-c", "echo {tick} >> cron.log")
	h.await("c.log", "the next tick is 2031-03-02", 1)
	setTime("c", 72*time.Hour)
	h.await("c.log", "skipped the missed ticks from 2031-03-02 to 2031-03-03", 1)
	setTime("c", 47*time.Hour)
	h.await("c.log", "ahead of the local clock", 1)
	setTime("c", 48*time.Hour)
	h.await("c.log", "ahead of the local clock", 2)
	setTime("c", 96*time.Hour)
	h.await("cron.log", "2031-03-05", 1)
	if got, want := h.read("cron.log"), "2031-03-04\n2031-03-05\n"; got != want {
		t.Errorf("cron ran for %q, want %q", got, want)
	}
}
