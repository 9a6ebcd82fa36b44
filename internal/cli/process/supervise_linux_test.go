package process

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
)

// timeout(1) and shells with job control start processes in groups of their own. These are stopped too.
func TestLossStopsOtherProcessGroups(t *testing.T) {
	c := startTestChild(t, "timeout 1000 sh -c 'echo ready; while :; do sleep 0.01; done'; exit 3")
	c.awaitReady(t)
	c.loseHold(client.ReasonExpired)
	c.superviseUntil(t, never, 0, HoldLost) // returns when no process can write to the pipe
}

// A daemon has a session of its own. It is not stopped, but reported.
func TestLossNamesDaemons(t *testing.T) {
	c := startTestChild(t, "setsid sh -c 'echo ready; exec sleep 1000' & wait")
	c.awaitReady(t)
	c.loseHold(client.ReasonExpired)
	var reports []Survivors
	s := Supervisor{
		Signals: c.signals, Lost: c.lost, HoldErr: func() error { return c.holdErr }, KillAfter: never, KillTimeout: never,
		OnSurvivors: func(_ StopReason, s Survivors) { reports = append(reports, s) },
	}
	if reason := s.Supervise(c.Child); reason != HoldLost {
		t.Errorf("stop reason %d, want %d", reason, HoldLost)
	}
	if len(reports) != 1 || reports[0].cause != inOwnSession || len(reports[0].processes) != 1 {
		t.Fatalf("the reports are %v", reports)
	}
	if err := syscall.Kill(reports[0].processes[0].pid, syscall.SIGKILL); err != nil {
		t.Error(err)
	}
}

// coordctl waits for a process that ignores the signal, but only as long as the hold and --max-run allow.
func TestCancelledJobIsStillStopped(t *testing.T) {
	for want, start := range map[StopReason]string{HoldLost: "setsid sh", MaxRunOver: "sh"} {
		c := startTestChild(t, start+` -c "`+ignoresTerm+`" & wait`)
		c.awaitReady(t)
		if err := c.forward(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		s := Supervisor{Lost: c.lost, HoldErr: func() error { return nil }, KillAfter: soon, KillTimeout: never, OnWaiting: func(Survivors) {}}
		if want == HoldLost {
			s.OnWaiting = func(Survivors) { close(c.lost) }
		} else {
			s.MaxRun = soon
		}
		if got := s.Supervise(c.Child); got != want {
			t.Errorf("stop reason %d, want %d", got, want)
		}
		c.launcher.Close()
		if _, err := c.out.ReadByte(); !errors.Is(err, io.EOF) { // no process has the pipe open
			t.Error(err)
		}
	}
}

// When the command and its process group have ended, another process may get their id. coordctl still
// stops what is left of the command, but not the other process.
func TestReusedPIDIsNotStopped(t *testing.T) {
	const inside = "COORDCTL_TEST_NAMESPACE"
	if os.Getenv(inside) == "" { // in a process namespace of its own, the test can choose ids
		args := append(clitest.NewPIDNamespace(t), "sh", "-c", `"$0" -test.run "^$1\$"; exit $?`, os.Args[0], t.Name())
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Env = append(os.Environ(), inside+"=yes")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	c := startTestChild(t, "timeout 1000 sh -c 'trap \"\" TERM; echo ready; sleep 1000'; exit 3")
	c.awaitReady(t)
	command, _ := readStat(c.PID)
	c.signalAll(syscall.SIGTERM)
	c.note(<-c.reports(), true)
	if status := c.ExitStatus(); status != app.ExitSignal+int(syscall.SIGTERM) {
		t.Errorf("exit %d", status)
	}
	c.startOther(t, command)
	isOther := func(p process) bool { return p.pid == c.PID && !p.zombie }
	if attached, detached := c.running(); slices.ContainsFunc(slices.Concat(attached, detached), isOther) {
		t.Error("the other process is taken for the command")
	}
	c.signalAll(syscall.SIGKILL)
	c.release()
	if _, err := c.out.ReadByte(); !errors.Is(err, io.EOF) { // no process has the pipe open
		t.Error(err)
	}
	if all, _ := processes(); !slices.ContainsFunc(all, isOther) {
		t.Error("the other process was killed")
	}
}

// startOther starts a process with the id of the command, which has ended. The kernel gives the start
// of a process in hundredths of a second. It never reuses an id that soon in practice, so the new
// process has to start later than that.
func (c *testChild) startOther(t *testing.T, command process) {
	t.Helper()
	later := func(p process) bool { return p.pid == c.PID && p.start != command.start }
	for {
		out, err := exec.Command("sh", "-c", `echo $(($0 - 1)) > /proc/sys/kernel/ns_last_pid
			setsid sh -c 'echo $$; exec sleep 1000 > /dev/null 2>&1' &`, strconv.Itoa(c.PID)).Output()
		if err != nil {
			t.Fatal(err)
		}
		pid, err := strconv.Atoi(strings.TrimSpace(string(out)))
		if err != nil {
			t.Fatal(err)
		}
		if all, _ := processes(); slices.ContainsFunc(all, later) {
			return
		}
		_ = syscall.Kill(pid, syscall.SIGKILL) // it has another id, or started too early
		_, _ = syscall.Wait4(pid, nil, 0, nil) // this process is its reaper, and a zombie would keep the id
	}
}
