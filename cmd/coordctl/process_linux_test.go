package main

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv/engine"
)

// skipUnsupported skips a test that the machine cannot run. In continuous integration that is a
// failure.
func skipUnsupported(t *testing.T, reason string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatalf("this machine cannot run the test: %s", reason)
	}
	t.Skipf("this machine cannot run the test: %s", reason)
}

// runCommands returns the commands that run another command, each with its object "name".
func runCommands() map[string][]string {
	return map[string][]string{
		"lock":      {"lock", "name"},
		"sem":       {"sem", "--limit", "2", "name"},
		"elect":     {"elect", "name"},
		"recv":      {"recv", "--ack", "name"},
		"waitgroup": {"waitgroup", "run", "name"},
	}
}

// send sends an element for recv.
func send(t *testing.T, c *client.Client) {
	t.Helper()
	if err := client.NewChan[[]byte](c, "name", 9, client.WithCodec(newRawCodec("raw"))).SendContext(t.Context(), []byte("element")); err != nil {
		t.Fatal(err)
	}
}

// coordctl cannot stop a command of another user, as under sudo. If its session is revoked, coordctl
// says at once that the command still runs, keeps the session until the lease ends, and waits for the
// command.
func TestSurvivorOfAnotherUserIsReported(t *testing.T) {
	if os.Getuid() != 0 {
		skipUnsupported(t, "only root can run coordctl and its command as two other users")
	}
	program := forAnyUser(t)
	cluster := coordtest.New(t, engine.FromEnv(t))
	c := cluster.Dial()
	send(t, c)
	for name, args := range runCommands() {
		t.Run(name, func(t *testing.T) {
			ttl := "5m"
			if name == "waitgroup" {
				ttl = "9s" // it has no hold, so it learns of the revocation only by its next renewal, after a third of this
			}
			cmd := coordctl(cluster.Target(), append(args, "--ttl", ttl, "--",
				"setpriv", "--reuid", "65533", "sh", "-c", "echo $$ $COORD_SESSION_ID; exec sleep 1000")...)
			cmd.Path = program
			// This user may run the command as another user, but must not signal it.
			cmd.SysProcAttr = &syscall.SysProcAttr{
				Credential:  &syscall.Credential{Uid: 65534, Gid: 65534},
				AmbientCaps: []uintptr{unix.CAP_SETUID},
			}
			stdout, stderr := pipeTo(t, &cmd.Stdout), pipeTo(t, &cmd.Stderr)
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = cmd.Process.Kill() })
			closeWriters(cmd)
			pid, session, _ := strings.Cut(readLine(t, stdout), " ")
			command, err := strconv.Atoi(pid)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = syscall.Kill(command, syscall.SIGKILL) })

			revoke(t, cluster.Target(), session)
			if message := readLine(t, stderr); !strings.Contains(message, "lost: revoked by an operator; sleep (process "+pid+") still runs") {
				t.Errorf("the first message is %q", message)
			}
			if !isHeld(t, c, clientKinds()[kindOfCommand(name)]) {
				t.Error("the session has ended while the command still runs")
			}
			if err := syscall.Kill(command, syscall.SIGKILL); err != nil {
				t.Fatalf("the command does not run: %v", err)
			}
			if message := readLine(t, stderr); !strings.Contains(message, "setpriv could not be stopped in time, and ran for another ") {
				t.Errorf("the last message is %q", message)
			}
			if err := cmd.Wait(); cmd.ProcessState.ExitCode() != exitLost {
				t.Errorf("coordctl: %v", err)
			}
		})
	}
}

// forAnyUser returns a copy of coordctl that all users may execute.
func forAnyUser(t *testing.T) string {
	t.Helper()
	path, err := exec.LookPath("coordctl")
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "coordctl")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	copied := filepath.Join(dir, "coordctl")
	if err := errors.Join(os.WriteFile(copied, program, 0o755), os.Chmod(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	return copied
}

// pipeTo replaces a stream of a command by a pipe, and returns its other end.
func pipeTo(t *testing.T, stream *io.Writer) *bufio.Reader {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	*stream = w
	return bufio.NewReader(r)
}

func closeWriters(cmd *exec.Cmd) {
	for _, w := range []io.Writer{cmd.Stdout, cmd.Stderr} {
		if c, ok := w.(io.Closer); ok {
			_ = c.Close()
		}
	}
}

func readLine(t *testing.T, r *bufio.Reader) string {
	t.Helper()
	s, err := r.ReadString('\n')
	if err != nil {
		t.Fatalf("%q, %v", s, err)
	}
	return strings.TrimSuffix(s, "\n")
}

func revoke(t *testing.T, target, session string) {
	t.Helper()
	var errs bytes.Buffer
	if code := run(t.Context(), []string{"--endpoints", target, "session", "revoke", session}, nil, io.Discard, &errs, nil); code != 0 {
		t.Fatal(&errs)
	}
}

func kindOfCommand(command string) string {
	return map[string]string{
		"lock": kindLock, "sem": kindSemaphore, "elect": kindElection, "recv": kindChannel, "waitgroup": kindWaitGroup,
	}[command]
}

// isHeld reports whether the object "name" is held.
func isHeld(t *testing.T, c *client.Client, kind client.Kind) bool {
	t.Helper()
	d, err := c.Describe(t.Context(), kind, "name")
	if err != nil {
		t.Fatal(err)
	}
	return len(d.Holders) > 0 || d.Held > 0 || d.Unacked > 0
}

// newPIDNamespace returns the start of a command line that runs the rest in a new process namespace, as
// a container does.
func newPIDNamespace(t *testing.T) []string {
	t.Helper()
	container := []string{"unshare", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if os.Getuid() != 0 {
		container = append(container, "--map-root-user")
	}
	if out, err := exec.Command(container[0], append(container[1:], "true")...).CombinedOutput(); err != nil {
		skipUnsupported(t, "it has no process namespaces: "+string(out))
	}
	return container
}

// If /proc hides the processes of other users, coordctl still notices that such a command was not
// stopped.
func TestHiddenSurvivorIsReported(t *testing.T) {
	if os.Getuid() != 0 {
		skipUnsupported(t, "only root can run coordctl and its command as two other users")
	}
	cluster := coordtest.New(t, engine.FromEnv(t))
	inner := coordctl(cluster.Target(), "lock", "--ttl", "5m", "name", "--",
		"setpriv", "--reuid", "65533", "sh", "-c", "echo session=$COORD_SESSION_ID; exec sleep 10")
	args := append(newPIDNamespace(t), "setsid", "--ctty", "sh", "-c", `mount -o remount,hidepid=2 /proc && exec "$@"`, "sh",
		"setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", "--inh-caps", "+setuid", "--ambient-caps", "+setuid", forAnyUser(t))
	cmd := exec.Command(args[0], append(args[1:], inner.Args[1:]...)...)
	cmd.Env = inner.Env
	screen, tty := openTerminal(t)
	screen.run(t, tty, cmd)
	screen.until(t, "\n")
	_, session, _ := strings.Cut(strings.TrimSpace(screen.seen.String()), "session=")
	revoke(t, cluster.Target(), session)
	screen.until(t, "still runs, because this user may not stop it")
	if _, err := screen.WriteString("\x03"); err != nil { // unlike coordctl, the terminal may signal the command
		t.Fatal(err)
	}
	screen.until(t, "")
}

// As process 1 of a container, coordctl is the parent of all orphans. It waits for them, and still
// returns the exit code of the command.
func TestProcessOneLeavesNoZombies(t *testing.T) {
	container := newPIDNamespace(t)
	// The orphans are gone when coordctl and the shell are the only processes.
	const script = `for n in 1 2 3 4 5 6 7 8 9 10; do sh -c 'true &'; done
		while set -- /proc/[0-9]*; [ $# -gt 2 ]; do n=$((n+1)); [ $n -lt 500 ] || exit 8; sleep 0.01; done; exit 7`
	cluster := coordtest.New(t, engine.FromEnv(t))
	send(t, cluster.Dial())
	for name, args := range runCommands() {
		t.Run(name, func(t *testing.T) {
			inner := coordctl(cluster.Target(), append(args, "--", "sh", "-c", script)...)
			cmd := exec.Command(container[0], append(container[1:], inner.Args...)...)
			out, err := cmd.CombinedOutput()
			if cmd.ProcessState.ExitCode() != 7 {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

// timeout(1) and shells with job control start processes in groups of their own. These are stopped too.
func TestLossStopsOtherProcessGroups(t *testing.T) {
	c := startTestChild(t, "timeout 1000 sh -c 'echo ready; while :; do sleep 0.01; done'; exit 3")
	c.awaitReady(t)
	c.loseHold(client.ReasonExpired)
	c.superviseUntil(t, never, 0, holdLost) // returns when no process can write to the pipe
}

// A daemon has a session of its own. It is not stopped, but reported.
func TestLossNamesDaemons(t *testing.T) {
	c := startTestChild(t, "setsid sh -c 'echo ready; exec sleep 1000' & wait")
	c.awaitReady(t)
	c.loseHold(client.ReasonExpired)
	var reports []remainingProcesses
	s := supervisor{
		signals: c.signals, lost: c.lost, holdErr: func() error { return c.holdErr }, killAfter: never, killTimeout: never,
		onSurvivors: func(_ stopReason, s remainingProcesses) { reports = append(reports, s) },
	}
	if reason, _ := s.supervise(c.child); reason != holdLost {
		t.Errorf("stop reason %d, want %d", reason, holdLost)
	}
	if len(reports) != 1 || reports[0].cause != inOwnSession || len(reports[0].processes) != 1 {
		t.Fatalf("the reports are %v", reports)
	}
	if err := syscall.Kill(reports[0].processes[0].pid, syscall.SIGKILL); err != nil {
		t.Error(err)
	}
}

// When the command and its process group have ended, another process may get their id. coordctl still
// stops what is left of the command, but not the other process.
func TestReusedPIDIsNotStopped(t *testing.T) {
	const inside = "COORDCTL_TEST_NAMESPACE"
	if os.Getenv(inside) == "" { // in a process namespace of its own, the test can choose ids
		args := append(newPIDNamespace(t), "sh", "-c", `"$0" -test.run "^$1\$"; exit $?`, os.Args[0], t.Name())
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
	c.signalAll(syscall.SIGTERM)
	if status := exitStatus(<-c.done); status != exitSignal+int(syscall.SIGTERM) {
		t.Errorf("exit %d", status)
	}
	c.startOther(t)
	isOther := func(p process) bool { return p.pid == c.pid() && !p.zombie }
	if attached, detached := c.runningProcesses(); slices.ContainsFunc(slices.Concat(attached, detached), isOther) {
		t.Error("the other process is taken for the command")
	}
	c.signalAll(syscall.SIGKILL)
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
func (c *testChild) startOther(t *testing.T) {
	t.Helper()
	later := func(p process) bool { return p.pid == c.pid() && p.start != c.startTimes[p.pid] }
	for {
		out, err := exec.Command("sh", "-c", `echo $(($0 - 1)) > /proc/sys/kernel/ns_last_pid
			setsid sh -c 'echo $$; exec sleep 1000 > /dev/null 2>&1' &`, strconv.Itoa(c.pid())).Output()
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
	}
}
