package main

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/clipperhouse/displaywidth"
	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/pty"
)

// A terminal is the controlling terminal of a command, as its user has it.
type terminal struct {
	*os.File
	seen bytes.Buffer // everything that it has shown
}

// openTerminal returns a new terminal, and the file for the command.
func openTerminal(t *testing.T) (*terminal, *os.File) {
	t.Helper()
	master, tty := pty.Open(t)
	return &terminal{File: master}, tty
}

// run starts a command in the terminal.
func (s *terminal) run(t *testing.T, tty *os.File, cmd *exec.Cmd) {
	t.Helper()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	if cmd.Env == nil {
		cmd.Env = append(os.Environ(), "TERM=xterm")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = tty.Close() // so that the terminal hangs up when the command has ended
	t.Cleanup(func() { _ = cmd.Process.Kill() })
}

// until waits until the terminal shows text. If text is empty, it waits until the command has ended.
func (s *terminal) until(t *testing.T, text string) {
	t.Helper()
	b := make([]byte, 1024)
	for text == "" || !strings.Contains(s.seen.String(), text) {
		n, err := s.Read(b)
		s.seen.Write(b[:n])
		if err != nil { // EIO when the command has ended
			if text != "" {
				t.Fatalf("the command ended, and the terminal never showed %q: %v\n%s", text, err, &s.seen)
			}
			return
		}
	}
}

// The terminal sends ^C to the command itself. coordctl must not pass it on, because many programs take
// a second ^C for "at once". The test suspends coordctl until the command has the first one. USR1 shows
// when coordctl has handled its signals, because it handles them in the order of their numbers.
func TestKeyboardInterruptsOnce(t *testing.T) {
	screen, tty := openTerminal(t)
	cmd := coordctl(newCluster(t).Target(), "lock", "--ttl", "1h", "keyboard", "--", "sh", "-c",
		`trap 'n=$((n+1)); echo "interrupt $n"' INT; trap 'echo acted' USR1; n=0; echo ready; while :; do sleep 0.01; done`)
	screen.run(t, tty, cmd)
	screen.until(t, "ready")
	send := func(sig syscall.Signal) {
		if err := cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
	}
	send(syscall.SIGSTOP)
	if _, err := io.WriteString(screen, "\x03"); err != nil {
		t.Fatal(err)
	}
	screen.until(t, "interrupt 1")
	send(syscall.SIGUSR1)
	send(syscall.SIGCONT)
	screen.until(t, "acted")
	send(syscall.SIGTERM)
	screen.until(t, "")
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 128+int(syscall.SIGTERM) {
		t.Errorf("coordctl: %v", err)
	}
	if strings.Contains(screen.seen.String(), "interrupt 2") {
		t.Error(screen.seen.String())
	}
}

// The commands of shards are outside the foreground group, so coordctl passes each ^C on, and adds no TERM.
func TestKeyboardInterruptsAllShards(t *testing.T) {
	screen, tty := openTerminal(t)
	cmd := coordctl(newCluster(t).Target(), "shards", "--count", "2", "keyboard", "--", "sh", "-c",
		`trap 'n=$((n+1)); echo "$COORD_SHARD got $n"' INT; n=0; cat; echo "$COORD_SHARD got 0"; while [ $n -lt 2 ]; do sleep 0.01; done; exit 3`)
	screen.run(t, tty, cmd)
	for _, n := range []string{"0", "1"} {
		screen.until(t, "0 got "+n)
		screen.until(t, "1 got "+n)
		if _, err := io.WriteString(screen, "\x03"); err != nil {
			t.Fatal(err)
		}
	}
	screen.until(t, "")
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 3 || strings.Count(screen.seen.String(), "got 2") != 2 {
		t.Errorf("coordctl: %v\n%s", err, &screen.seen)
	}
}

// Without a shell, as under ssh -t, nobody could continue a stopped job. The kernel then ignores ^Z, unless it
// takes the parent of the command for such a shell.
func TestSuspendKeyNeedsShell(t *testing.T) {
	screen, tty := openTerminal(t)
	screen.run(t, tty, coordctl(newCluster(t).Target(), "lock", "suspend", "--", "sh", "-c",
		`trap 'got=yes' USR1; kill -USR1 $PPID; until [ $got ]; do sleep 0.01; done; echo ready; read line; echo "went on"`))
	screen.until(t, "ready") // the keeper has passed a signal on, so it has finished the start
	if _, err := io.WriteString(screen, "\x1a\n"); err != nil {
		t.Fatal(err)
	}
	screen.until(t, "went on")
}

// In a terminal, coordctl keeps the line about its wait up to date, and removes it at the end.
func TestWaitLineIsRemovedFromTerminal(t *testing.T) {
	cluster := newCluster(t)
	hold, err := cluster.Dial(client.WithTTL(time.Hour)).Mutex("shown").LockContext(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	screen, tty := openTerminal(t)
	cmd := coordctl(cluster.Target(), "lock", "--ttl", "1h", "shown", "--", "echo", "mine")
	screen.run(t, tty, cmd)
	screen.until(t, "waiting for shown: held")
	if err := hold.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	screen.until(t, "")
	if err := cmd.Wait(); err != nil {
		t.Errorf("coordctl: %v", err)
	}
	last := screen.seen.String()[strings.LastIndex(screen.seen.String(), "\x1b[K"):]
	if !strings.Contains(last, "mine") || strings.Contains(last, "waiting") {
		t.Errorf("the terminal shows at the end %q", last)
	}
}

// A line that wraps cannot be redrawn in place.
func TestWaitLineFitsTerminal(t *testing.T) {
	cluster := newCluster(t)
	name := strings.Repeat("鍵", 30)
	_, err := cluster.Dial(client.WithTTL(time.Hour)).Mutex(name).LockContext(t.Context())
	testenv.Must(t, err)
	const columns = 50
	screen, tty := openTerminal(t)
	testenv.Must(t, unix.IoctlSetWinsize(int(screen.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: columns, Row: 24}))
	screen.run(t, tty, coordctl(cluster.Target(), "lock", name, "--", "true"))
	screen.until(t, "\x1b[K")
	line, _, _ := strings.Cut(screen.seen.String(), "\x1b[K")
	line = line[strings.LastIndex(line, "\r")+1:]
	if !strings.HasPrefix(line, "coordctl: waiting") || displaywidth.String(line) >= columns {
		t.Errorf("the status line is %q", line)
	}
}

// In a terminal, describe -w rewrites the screen.
func TestDescribeWatchRewritesTerminal(t *testing.T) {
	cluster := newCluster(t)
	screen, tty := openTerminal(t)
	cmd := coordctl(cluster.Target(), "describe", "lock", "drawn", "-w")
	screen.run(t, tty, cmd)
	screen.until(t, "\x1b[H\x1b[2Jlock drawn: not held")
	if _, err := cluster.Dial(client.WithTTL(time.Hour)).Mutex("drawn").LockContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	screen.until(t, "\x1b[H\x1b[2Jlock drawn: held, no waiters")
	if _, err := io.WriteString(screen, "\x03"); err != nil {
		t.Fatal(err)
	}
	screen.until(t, "")
	if err := cmd.Wait(); !wasInterrupted(cmd) {
		t.Errorf("coordctl: %v", err)
	}
}
