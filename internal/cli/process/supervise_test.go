package process

import (
	"bufio"
	"io"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
)

func TestMain(m *testing.M) {
	RunHelper()
	testenv.ResetSignals()
	m.Run()
}

// A testChild is a shell script that prints "ready" first. Its output ends when it and all its
// descendants have ended.
type testChild struct {
	*Child
	pipe    *os.File
	out     *bufio.Reader
	lost    chan struct{}
	signals chan os.Signal
	holdErr error
}

func startTestChild(t *testing.T, script string) *testChild {
	t.Helper()
	testenv.System(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	cmd, fail := LookUp([]string{"sh", "-c", script})
	if fail != nil {
		t.Fatal(fail)
	}
	l := NewLauncher(&app.App{Stdout: w})
	t.Cleanup(l.Close)
	c, fail := l.Start(cmd)
	_ = w.Close()
	if fail != nil {
		t.Fatal(fail)
	}
	return &testChild{Child: c, pipe: r, out: bufio.NewReader(r), lost: make(chan struct{}), signals: make(chan os.Signal, 8)}
}

func (c *testChild) awaitReady(t *testing.T) {
	t.Helper()
	if line, err := c.out.ReadString('\n'); line != "ready\n" {
		t.Fatalf("the command printed %q, %v", line, err)
	}
}

// hasProcesses reports whether the command or a process that it started still has the pipe open. kill(2) would
// also find zombies, which nobody reaps in a test once the keeper is gone.
func (c *testChild) hasProcesses() bool {
	fds := []unix.PollFd{{Fd: int32(c.pipe.Fd()), Events: unix.POLLIN}}
	_, err := unix.Poll(fds, 0)
	return err != nil || fds[0].Revents&unix.POLLHUP == 0
}

func (c *testChild) loseHold(reason client.Reason) {
	c.holdErr = &client.LostError{Reason: reason, At: time.Now()}
	close(c.lost)
}

// superviseUntil supervises the command, and waits until all its processes have ended. It checks the
// reason for the end, and returns the exit code and the rest of the output.
func (c *testChild) superviseUntil(t *testing.T, killAfter, maxRun time.Duration, want StopReason) (status int, output string) {
	t.Helper()
	s := Supervisor{
		Signals: c.signals, Lost: c.lost, HoldErr: func() error { return c.holdErr }, KillAfter: killAfter, KillTimeout: never, MaxRun: maxRun,
		OnWaiting:   func(Survivors) {},
		OnSurvivors: func(reason StopReason, s Survivors) { t.Errorf("stop reason %d: %s", reason, s) },
	}
	if got := s.Supervise(c.Child); got != want {
		t.Errorf("stop reason %d, want %d", got, want)
	}
	c.launcher.Close() // the keeper has the pipe open too
	if want != NotStopped && c.hasProcesses() {
		t.Error("a process still runs")
	}
	b, err := io.ReadAll(c.out)
	if err != nil {
		t.Error(err)
	}
	return c.ExitStatus(), string(b)
}

const (
	never       = time.Hour // longer than any test may take
	soon        = 50 * time.Millisecond
	loop        = "echo ready; while :; do sleep 0.01; done"
	endsOnTerm  = "trap 'echo bye; exit 0' TERM; " + loop
	ignoresTerm = "trap '' TERM; " + loop
)

func TestChildEndsOnItsOwn(t *testing.T) {
	for script, want := range map[string]int{
		"exit 0":         0,
		"exit 42":        42,
		"kill -9 $$":     128 + 9,
		"kill -USR1 $$":  128 + int(syscall.SIGUSR1),
		"exec kill -9 0": 128 + 9,
	} {
		if script == "exec kill -9 0" && hasControllingTerminal() {
			continue // it would kill the process group of the test
		}
		c := startTestChild(t, script)
		if got, _ := c.superviseUntil(t, never, 0, NotStopped); got != want {
			t.Errorf("%s: exit code %d, want %d", script, got, want)
		}
	}
}

func TestLossSendsTermThenKill(t *testing.T) {
	t.Run("ends on TERM", func(t *testing.T) {
		c := startTestChild(t, endsOnTerm)
		c.awaitReady(t)
		c.loseHold(client.ReasonExpired)
		if status, rest := c.superviseUntil(t, never, 0, HoldLost); status != 0 || rest != "bye\n" {
			t.Errorf("exit %d after %q", status, rest)
		}
	})
	t.Run("ignores TERM", func(t *testing.T) {
		c := startTestChild(t, ignoresTerm)
		c.awaitReady(t)
		start := time.Now()
		c.loseHold(client.ReasonRevoked)
		if status, _ := c.superviseUntil(t, soon, 0, HoldLost); status != 128+9 {
			t.Errorf("exit %d", status)
		}
		if took := time.Since(start); took < soon {
			t.Errorf("killed after %v, which is less than --kill-after", took)
		}
	})
	t.Run("suspended", func(t *testing.T) {
		c := startTestChild(t, endsOnTerm)
		c.awaitReady(t)
		if err := c.signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		c.loseHold(client.ReasonExpired)
		if status, rest := c.superviseUntil(t, never, 0, HoldLost); status != 0 || rest != "bye\n" {
			t.Errorf("exit %d after %q", status, rest)
		}
	})
}

// The time until KILL begins with the loss, even if the loss is noticed later. After a pause of the
// machine the lease may be long over, and KILL follows at once. The command still has KillTimeout
// to end before it is reported. A killed process needs a processor to end, so a low priority delays that.
func TestKillAfterCountsFromTheLoss(t *testing.T) {
	for _, reason := range []client.Reason{client.ReasonExpired, client.ReasonPaused} {
		c := startTestChild(t, ignoresTerm)
		c.awaitReady(t)
		if err := syscall.Setpriority(syscall.PRIO_PROCESS, c.PID, 19); err != nil {
			t.Fatal(err)
		}
		c.holdErr = &client.LostError{Reason: reason, At: time.Now().Add(-2 * never)}
		close(c.lost)
		if status, _ := c.superviseUntil(t, never, 0, HoldLost); status != 128+9 {
			t.Errorf("exit %d", status)
		}
	}
}

// All processes of the group get TERM, and KILL if they ignore it.
func TestLossStopsProcessGroup(t *testing.T) {
	if hasControllingTerminal() {
		t.Skip("the terminal's process group is not the child's own")
	}
	const shell = "trap 'exit 7' TERM; "
	for name, tc := range map[string]struct {
		script string
		grace  time.Duration
		rest   string
	}{
		"ends on TERM": {shell + "(trap 'sleep 0.1; echo bye; exit' TERM; " + loop + ") & wait", never, "bye\n"},
		"ignores TERM": {shell + "(trap '' TERM; " + loop + ") & wait", soon, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := startTestChild(t, tc.script)
			c.awaitReady(t)
			c.loseHold(client.ReasonExpired)
			// With a short grace the shell may be killed too, although it obeys.
			status, rest := c.superviseUntil(t, tc.grace, 0, HoldLost)
			if (status != 7 && (status != 128+9 || tc.grace == never)) || rest != tc.rest {
				t.Errorf("exit %d after %q", status, rest)
			}
		})
	}
}

// If the command ends by itself after the loss of the lock, but before the loss is noticed, the run has
// still lost the lock.
func TestLossIsNoticedWhenCommandEnds(t *testing.T) {
	c := startTestChild(t, "exit 0")
	c.holdErr = &client.LostError{Reason: client.ReasonPaused, At: time.Now()}
	c.superviseUntil(t, never, 0, HoldLost)
	if got := c.Outcome(); got != "had already exited" {
		t.Errorf("the outcome is %q", got)
	}
}

func TestMaxRun(t *testing.T) {
	t.Run("ends on TERM", func(t *testing.T) {
		c := startTestChild(t, endsOnTerm)
		c.awaitReady(t)
		if status, _ := c.superviseUntil(t, never, soon, MaxRunOver); status != 0 {
			t.Errorf("exit %d", status)
		}
	})
	t.Run("ignores TERM", func(t *testing.T) {
		c := startTestChild(t, ignoresTerm)
		c.awaitReady(t)
		if status, _ := c.superviseUntil(t, soon, soon, MaxRunOver); status != 128+9 {
			t.Errorf("exit %d", status)
		}
	})
}

// Processes whose parent has ended are stopped too.
func TestLossStopsOrphans(t *testing.T) {
	if hasControllingTerminal() {
		t.Skip("the terminal's process group is not the child's own")
	}
	c := startTestChild(t, "trap 'exit 7' TERM; ((trap 'sleep 0.1; exit' TERM; "+loop+") & ); while :; do sleep 0.01; done")
	c.awaitReady(t)
	c.loseHold(client.ReasonExpired)
	if status, _ := c.superviseUntil(t, never, 0, HoldLost); status != 7 {
		t.Errorf("exit %d", status)
	}
}

// If the lock is lost while the command is being stopped for --max-run, the run counts as lost.
func TestLossReplacesMaxRun(t *testing.T) {
	c := startTestChild(t, "trap 'exit 3' TERM; "+loop)
	c.awaitReady(t)
	c.holdErr = &client.LostError{Reason: client.ReasonExpired, At: time.Now()}
	if status, _ := c.superviseUntil(t, never, soon, HoldLost); status != 3 {
		t.Errorf("exit %d", status)
	}
}

func TestSignalsAreForwarded(t *testing.T) {
	for _, sig := range []syscall.Signal{
		syscall.SIGTERM, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGINT, syscall.SIGQUIT,
	} {
		c := startTestChild(t, loop)
		c.awaitReady(t)
		c.signals <- sig
		if status, _ := c.superviseUntil(t, never, 0, NotStopped); status != 128+int(sig) {
			t.Errorf("%v: exit %d", sig, status)
		}
	}
}

// A signal goes to the whole process group, so that the children of a shell end too.
func TestSignalsReachTheGroup(t *testing.T) {
	c := startTestChild(t, "sleep 1000 & echo ready; wait")
	c.awaitReady(t)
	c.signals <- syscall.SIGTERM
	if status, _ := c.superviseUntil(t, never, 0, NotStopped); status != 128+int(syscall.SIGTERM) {
		t.Errorf("exit %d", status)
	}
}

func TestCannotRun(t *testing.T) {
	testenv.System(t)
	for name, want := range map[string]int{
		"/no/such/file": app.ExitNoCommand, "no-such-command": app.ExitNoCommand, "": app.ExitNoCommand, "/": app.ExitCannotRun,
	} {
		if _, f := LookUp([]string{name}); f == nil || f.Code != want {
			t.Errorf("%q: %v", name, f)
		}
	}
	l := NewLauncher(new(app.App))
	defer l.Close()
	if _, f := l.Start(&Command{Path: t.TempDir(), Args: []string{"directory"}}); f == nil || f.Code != app.ExitCannotRun {
		t.Errorf("startFailure of a directory: %v", f)
	}
	if f := startFailure("x", &os.PathError{Op: "fork/exec", Path: "x", Err: syscall.ENOEXEC}); f.Code != app.ExitCannotRun || f.Hint == "" {
		t.Errorf("startFailure without an interpreter: %v", f)
	}
}
