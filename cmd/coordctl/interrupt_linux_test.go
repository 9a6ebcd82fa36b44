package main

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/testenv"
)

// wasInterrupted reports whether SIGINT terminated a command.
func wasInterrupted(cmd *exec.Cmd) bool {
	status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus)
	return ok && status.Signal() == syscall.SIGINT
}

// startScript runs a script in a new terminal.
func startScript(t *testing.T, target, shell, script string) (*terminal, *exec.Cmd) {
	t.Helper()
	screen, tty := openTerminal(t)
	cmd := exec.Command(shell, "-c", script)
	cmd.Env = append(os.Environ(), endpoint.EnvEndpoints+"="+target, envPatient+"=yes", envKeepTerminal+"=yes", "TERM=xterm", "TZ=UTC")
	screen.run(t, tty, cmd)
	return screen, cmd
}

// interruptScript runs a script in a terminal, presses Ctrl-C when the ready text appears, and returns
// everything that the terminal has shown.
func interruptScript(t *testing.T, target, shell, script, ready string) string {
	t.Helper()
	screen, cmd := startScript(t, target, shell, script)
	screen.until(t, ready)
	_, err := screen.WriteString("\x03")
	testenv.Must(t, err)
	screen.until(t, "")
	_ = cmd.Wait() // the output shows how far the script got
	return screen.seen.String()
}

func TestCtrlCStopsScript(t *testing.T) {
	testenv.Needs(t, "bash", "dash")
	cluster := newCluster(t)
	c := cluster.Dial(client.WithTTL(time.Hour))
	_, err := c.Mutex("busy").LockContext(t.Context())
	testenv.Must(t, err)
	c.WaitGroup("busy").Add(1)
	const job = ` -- sh -c 'echo running; exec sleep 1000'`
	for name, tt := range map[string]struct{ args, ready string }{
		"lock":           {"lock $0" + job, "running"},
		"lock waiting":   {"lock busy" + job, "waiting"},
		"nested":         {"lock outer/$0 -- coordctl lock inner/$0" + job, "running"},
		"sem":            {"sem --limit 1 $0" + job, "running"},
		"limit":          {"limit --rate 1/h $0" + job, "running"},
		"limit waiting":  {"limit --rate 1/h empty/$0; coordctl limit empty/$0", "waiting"},
		"elect":          {"elect $0" + job, "running"},
		"elect observe":  {"elect --observe vacant", "vacant"},
		"shards":         {"shards --count 1 set/$0" + job, "running"},
		"once":           {"once $0" + job, "running"},
		"cron":           {"cron second $0" + job, "running"},
		"cron waiting":   {"cron year idle" + job, "next tick"},
		"recv":           {"recv empty", "waiting"},
		"recv ack":       {"send --capacity 1 $0 x; coordctl recv --ack --follow $0" + job, "running"},
		"send":           {"send --capacity 1 full/$0 x y", "waiting"},
		"map watch":      {"map watch m", "synced"},
		"waitgroup run":  {"waitgroup run $0" + job, "running"},
		"waitgroup wait": {"waitgroup wait busy", "waiting"},
		"describe":       {"describe lock busy -w", "held"},
		"status":         {"status -w", "NAME"},
	} {
		for _, shell := range []string{"bash", "dash"} {
			t.Run(name+"/"+shell, func(t *testing.T) {
				script := "for i in 1; do coordctl " + tt.args + "; echo continued; done"
				if seen := interruptScript(t, cluster.Target(), shell, script, tt.ready); strings.Contains(seen, "continued") {
					t.Errorf("the script did not stop:\n%s", seen)
				}
			})
		}
	}
}

// The lease lasts an hour, so the lock is free only if coordctl has released it.
func TestCtrlCReleasesLock(t *testing.T) {
	testenv.Needs(t, "bash")
	cluster := newCluster(t)
	interruptScript(t, cluster.Target(), "bash", `coordctl lock a -- sh -c 'echo running; exec sleep 1000'; :`, "running")
	if d, err := cluster.Dial().Describe(t.Context(), client.KindLock, "a"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("the lock is still held: %+v, %v", d, err)
	}
}

// As without coordctl, bash continues if the command handles SIGINT.
func TestHandledCtrlCKeepsExitCode(t *testing.T) {
	testenv.Needs(t, "bash")
	target := newCluster(t).Target()
	for _, args := range []string{"lock a", "limit --rate 9/s a", "shards --count 1 a"} {
		for _, code := range []string{"0", "130"} {
			script := "coordctl " + args + ` -- sh -c 'trap "exit ` + code + `" INT; echo running; while :; do sleep 0.01; done'; echo "code $?"`
			if seen := interruptScript(t, target, "bash", script, "running"); !strings.Contains(seen, "code "+code) {
				t.Errorf("%s: want exit code %s:\n%s", args, code, seen)
			}
		}
	}
}

// Like other full-screen programs, top treats Ctrl-C as a key. xargs exits with 123 if its command fails, and
// with 125 if a signal terminates it.
func TestCtrlCInTopInterruptsNoOtherProcess(t *testing.T) {
	testenv.Needs(t, "bash", "xargs")
	script := `xargs -a /dev/null coordctl top; echo "code $?"`
	if seen := interruptScript(t, newCluster(t).Target(), "bash", script, "quit"); !strings.Contains(seen, "code 123") {
		t.Errorf("top did not exit normally:\n%s", seen)
	}
}

// A background job has a controlling terminal, but Ctrl-C cannot be the cause of its SIGINT.
func TestInterruptedBackgroundJobExitsWith130(t *testing.T) {
	testenv.Needs(t, "bash", "xargs")
	// xargs exits with 123 if its command fails, and with 125 if a signal terminates it. The job sends
	// SIGINT to coordctl, which is the parent of its keeper.
	screen, cmd := startScript(t, newCluster(t).Target(), "bash", `set -m
		xargs coordctl lock a -- sh -c 'kill -INT $(cut -d" " -f4 /proc/$PPID/stat); exec sleep 1000' </dev/null &
		wait $!; echo "code $?"`)
	screen.until(t, "code 123")
	testenv.Must(t, cmd.Wait())
}
