package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/testenv"
)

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
	if err := client.NewChan[[]byte](c, "name", 9, client.WithCodec(client.Raw())).SendContext(t.Context(), []byte("element")); err != nil {
		t.Fatal(err)
	}
}

// coordctl cannot stop a command of another user, as under sudo. If its session is revoked, coordctl
// says at once that the command still runs, keeps the session until the lease ends, and waits for the
// command.
func TestSurvivorOfAnotherUserIsReported(t *testing.T) {
	testenv.Needs(t, "setpriv")
	if os.Getuid() != 0 {
		testenv.Missing(t, "only root can run coordctl and its command as two other users")
	}
	program := forAnyUser(t)
	cluster := newCluster(t)
	c := cluster.Dial(client.WithTTL(time.Hour))
	send(t, c)
	for name, args := range runCommands() {
		t.Run(name, func(t *testing.T) {
			ttl := "5m"
			if name == "waitgroup" {
				ttl = "24s" // it has no hold, so it learns of the revocation only by its next renewal, after a third of this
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
			testenv.Eventually(t, func() error {
				if name, err := os.ReadFile("/proc/" + pid + "/comm"); string(name) != "sleep\n" {
					return errors.Join(fmt.Errorf("the command is %q, want sleep", name), err)
				}
				return nil
			})

			revoke(t, cluster.Target(), session)
			if message := readLine(t, stderr); !strings.Contains(message, "lost: revoked by an operator; sleep (process "+pid+") is still running") {
				t.Errorf("the first message is %q", message)
			}
			if !isHeld(t, c, kindOfCommand(name)) {
				t.Error("the session has ended while the command still runs")
			}
			if err := syscall.Kill(command, syscall.SIGKILL); err != nil {
				t.Fatalf("the command does not run: %v", err)
			}
			if message := readLine(t, stderr); !strings.Contains(message, "setpriv could not be stopped in time, and ran for another ") {
				t.Errorf("the last message is %q", message)
			}
			if err := cmd.Wait(); cmd.ProcessState.ExitCode() != app.ExitLost {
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

// readLine returns the next line. It skips messages about a slow cluster.
func readLine(t *testing.T, r *bufio.Reader) string {
	t.Helper()
	for {
		s, err := r.ReadString('\n')
		if err != nil {
			t.Fatalf("%q, %v", s, err)
		}
		if !slowClusterMessages.MatchString(s) {
			return strings.TrimSuffix(s, "\n")
		}
	}
}

func revoke(t *testing.T, target, session string) {
	t.Helper()
	var errs bytes.Buffer
	if code := execute(t.Context(), []string{"--endpoints", target, "--timeout", "60", "session", "revoke", session}, nil, io.Discard, &errs, nil); code != 0 {
		t.Fatal(&errs)
	}
}

func kindOfCommand(command string) client.Kind {
	return map[string]client.Kind{
		"lock": client.KindLock, "sem": client.KindSemaphore, "elect": client.KindElection, "recv": client.KindChan, "waitgroup": client.KindWaitGroup,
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

// If /proc hides the processes of other users, coordctl still notices that such a command was not
// stopped.
func TestHiddenSurvivorIsReported(t *testing.T) {
	testenv.Needs(t, "setpriv")
	if os.Getuid() != 0 {
		testenv.Missing(t, "only root can run coordctl and its command as two other users")
	}
	cluster := newCluster(t)
	inner := coordctl(cluster.Target(), "lock", "--ttl", "5m", "name", "--",
		"setpriv", "--reuid", "65533", "sh", "-c", "echo session=$COORD_SESSION_ID ready; exec sleep 1000")
	args := append(clitest.NewPIDNamespace(t), "setsid", "--ctty", "sh", "-c", `mount -o remount,hidepid=2 /proc && exec "$@"`, "sh",
		"setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", "--inh-caps", "+setuid", "--ambient-caps", "+setuid", forAnyUser(t))
	cmd := exec.Command(args[0], append(args[1:], inner.Args[1:]...)...)
	cmd.Env = inner.Env
	screen, tty := openTerminal(t)
	screen.run(t, tty, cmd)
	screen.until(t, " ready")
	_, session, _ := strings.Cut(screen.seen.String(), "session=")
	session, _, _ = strings.Cut(session, " ")
	revoke(t, cluster.Target(), session)
	screen.until(t, "is still running because this user is not permitted to stop it")
	if _, err := screen.WriteString("\x03"); err != nil { // unlike coordctl, the terminal may signal the command
		t.Fatal(err)
	}
	screen.until(t, "")
}

// As process 1 of a container, coordctl is the parent of all orphans. It waits for them, and still
// returns the exit code of the command.
func TestProcessOneLeavesNoZombies(t *testing.T) {
	container := clitest.NewPIDNamespace(t)
	// The orphans are gone when coordctl, its keeper and the shell are the only processes.
	const script = `for n in 1 2 3 4 5 6 7 8 9 10; do sh -c 'true &'; done
		while set -- /proc/[0-9]*; [ $# -gt 3 ]; do n=$((n+1)); [ $n -lt 12000 ] || exit 8; sleep 0.01; done; exit 7`
	cluster := newCluster(t)
	send(t, cluster.Dial(client.WithTTL(time.Hour)))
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
