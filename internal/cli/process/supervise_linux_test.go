package process

import (
	"errors"
	"io"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"coordd.dev/client"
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
	c := startTestChild(t, "timeout 1000 sh -c 'trap \"\" TERM; echo ready; exec sleep 1000'; exit 3")
	c.awaitReady(t)
	c.signalAll(syscall.SIGTERM)
	for !c.Ended {
		c.note(<-c.reports(), true)
	}
	other := exec.CommandContext(t.Context(), "sleep", "1000")
	other.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	// The job knows its command only by this number. If the kernel were made to reuse it, any new thread could get it.
	c.PID = other.Process.Pid
	if slices.ContainsFunc(slices.Concat(c.running()), func(p process) bool { return p.pid == c.PID }) {
		t.Error("the other process is taken for the command")
	}
	c.signalAll(syscall.SIGKILL)
	c.release()
	if _, err := c.out.ReadByte(); !errors.Is(err, io.EOF) { // no process has the pipe open
		t.Error(err)
	}
	err := errors.Join(other.Process.Signal(syscall.SIGTERM), other.Wait())
	if status, _ := other.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGTERM {
		t.Errorf("the other process did not live until the end of the test: %v", err)
	}
}
