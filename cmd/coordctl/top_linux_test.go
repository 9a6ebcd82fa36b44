package main

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdamore/tcell/v3/vt"
	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
)

// A topTerminal is a pseudo-terminal of 80 by 24 cells in which coordctl top runs. top sends only the cells
// that change, so an emulator puts the screen together.
type topTerminal struct {
	*terminal
	t        *testing.T
	cmd      *exec.Cmd
	emulator vt.MockTerm
	modes    unix.Termios // before top started
}

func startTop(t *testing.T, target string, environ ...string) *topTerminal {
	t.Helper()
	master, tty := openTerminal(t)
	s := &topTerminal{terminal: master, t: t, cmd: coordctl(target, "top", "--interval", "100ms"), emulator: vt.NewMockTerm(vt.MockOptSize{X: 80, Y: 24})}
	if err := s.emulator.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.emulator.Stop() })
	s.resize(80)
	s.modes = s.readModes()
	s.cmd.Env = append(append(os.Environ(), "TERM=xterm", "LC_ALL=C.UTF-8", "NO_COLOR="), environ...)
	s.run(t, tty, s.cmd)
	return s
}

func (s *topTerminal) resize(columns uint16) {
	s.t.Helper()
	if err := unix.IoctlSetWinsize(int(s.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: columns, Row: 24}); err != nil {
		s.t.Fatal(err)
	}
}

func (s *topTerminal) readModes() unix.Termios {
	s.t.Helper()
	modes, err := unix.IoctlGetTermios(int(s.Fd()), unix.TCGETS)
	if err != nil {
		s.t.Fatal(err)
	}
	return *modes
}

func (s *topTerminal) screen() string {
	var b strings.Builder
	for y := range vt.Row(24) {
		for x := range vt.Col(80) {
			b.WriteString(s.emulator.GetCell(vt.Coord{X: x, Y: y}).C)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// press types keys, and waits until the screen matches a pattern.
func (s *topTerminal) press(keys, pattern string) {
	s.t.Helper()
	if _, err := io.WriteString(s, keys); err != nil {
		s.t.Fatal(err)
	}
	hangs := time.AfterFunc(testenv.Patience, func() { _ = s.cmd.Process.Kill() })
	defer hangs.Stop()
	for want, b := regexp.MustCompile(pattern), make([]byte, 4096); !want.MatchString(s.screen()); {
		n, err := s.Read(b)
		if err != nil {
			s.t.Fatalf("top ended, and never showed %q:\n%s", pattern, s.screen())
		}
		s.seen.Write(b[:n])
		_, _ = s.emulator.Write(b[:n]) // the screen shows whether it worked
		_ = s.emulator.Drain()
	}
}

// endsWith waits for the exit code, and checks that the terminal is as it was.
func (s *topTerminal) endsWith(code int) {
	s.t.Helper()
	s.until(s.t, "")
	if err := s.cmd.Wait(); s.cmd.ProcessState.ExitCode() != code {
		s.t.Errorf("coordctl top: %v, want exit code %d", err, code)
	}
	if got := s.readModes(); got != s.modes {
		s.t.Errorf("the modes of the terminal are %+v, and were %+v", got, s.modes)
	}
	out := s.seen.String()
	for set, reset := range map[string]string{"\x1b[?1049h": "\x1b[?1049l", "\x1b[?25l": "\x1b[?25h", "\x1b[?7l": "\x1b[?7h", "\x1b[?2004h": "\x1b[?2004l"} {
		if i := strings.LastIndex(out, set); i < 0 || !strings.Contains(out[i:], reset) {
			s.t.Errorf("the output does not have %q and then %q", set, reset)
		}
	}
	if query := regexp.MustCompile(`\x1b\[[?>0-9]*(c|n|\$p)|\x1b\[(\?u|>q|18t)`).FindString(out); query != "" {
		s.t.Errorf("top sent the query %q", query)
	}
}

func TestTopInTerminal(t *testing.T) {
	cluster := newCluster(t)
	holder, waiter := cluster.Dial(client.WithTTL(time.Hour), client.WithName("ann\x1b[2J")), cluster.Dial(client.WithTTL(time.Hour), client.WithName("bob"))
	if _, err := holder.Mutex("deploy").LockContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	s := startTop(t, cluster.Target())
	s.press("", `> lock +deploy +- `)
	granted := make(chan error, 1)
	go func() {
		_, err := waiter.Mutex("deploy").LockContext(t.Context())
		granted <- err
	}()
	s.press("", `> lock +deploy +1 `)
	s.press("\r", `(?s)Holders.*Queue`)
	s.press("\x1b[200~x!y\x1b[201~\x1a", "there is no shell") // pasted keys do nothing, and nobody could undo Ctrl-Z
	s.press("x!", `(?s)Release lock deploy BY FORCE\?.*ann.*y yes`)
	s.press("y", "The hold on lock deploy has ended")
	if err := <-granted; err != nil {
		t.Fatal(err)
	}
	s.press("5/bob", `1 session with "bob"`)
	s.press("\rr", `(?s)Revoke session.*holds lock deploy.*y yes`)
	s.press("!y", `Session \w+ has ended`)
	s.resize(40)
	s.press("", `1 2 3 4 \[5 Sessions\] 6 7`)
	s.press("q", "")
	s.endsWith(0)
}

func TestTopRestoresTerminalAfterSignals(t *testing.T) {
	target := newCluster(t).Target()
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		s := startTop(t, target, "NO_COLOR=1", "LC_ALL=en_US.ISO-8859-1")
		s.press("", "q quit")
		s.press("x", "Select a holder first") // a warning, which would have a colour
		if sig == syscall.SIGINT {
			s.press("\x03", "")
		} else if err := s.cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
		s.endsWith(app.ExitSignal + int(sig))
		if found := regexp.MustCompile(`\x1b\[[0-9;]*3[0-8][0-9;:]*m|[^\x00-\x7f]`).FindString(s.seen.String()); found != "" {
			t.Errorf("the terminal got %q", found)
		}
	}
}
