//go:build linux

package docs

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/pty"
)

// A terminal is an interactive shell in the root of the checkout. It does not echo its input.
type terminal struct {
	t        *testing.T
	keyboard io.Writer
	screen   testenv.Log
	cleared  int // the length of screen at the last input
}

// prompt matches the shell's prompt, which includes the exit status of the last command.
var prompt = regexp.MustCompile(`<status (\d+)>`)

func openTerminal(t *testing.T) *terminal {
	t.Helper()
	testenv.ResetSignals()
	master, tty := pty.Open(t)
	shell := exec.Command("bash", "--norc", "--noediting", "-i")
	shell.Dir = "../.."
	shell.Env = slices.DeleteFunc(shell.Environ(), func(v string) bool { return strings.HasPrefix(v, "COORD") })
	shell.Env = append(shell.Env, "PS1=<status $?>", "PS2=", "PROMPT_COMMAND=", "HISTFILE=", "TERM=xterm")
	shell.Stdin, shell.Stdout, shell.Stderr = tty, tty, tty
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	testenv.Must(t, unix.IoctlSetWinsize(int(tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 160}), shell.Start())
	t.Cleanup(func() {
		killSession(shell.Process.Pid)
		_ = shell.Wait() // reports the signal
	})
	term := &terminal{t: t, keyboard: master}
	go func() { _, _ = io.Copy(&term.screen, master) }() // until the terminal is closed
	return term.finish().run("stty -echo")
}

// killSession kills a shell and its jobs. A hangup is not enough, because it makes a node reload its settings.
func killSession(session int) {
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		var pid int
		if _, err := fmt.Sscan(entry.Name(), &pid); err != nil {
			continue
		}
		if sid, err := unix.Getsid(pid); err == nil && sid == session {
			_ = unix.Kill(pid, unix.SIGKILL) // fails if the process has just exited
		}
	}
}

// press clears the screen and types keys.
func (term *terminal) press(keys string) *terminal {
	term.t.Helper()
	term.cleared = len(term.screen.String())
	_, err := io.WriteString(term.keyboard, keys)
	testenv.Must(term.t, err)
	return term
}

// start types commands. The braces make the shell prompt only once, after the last command.
func (term *terminal) start(commands string) *terminal {
	term.t.Helper()
	return term.press("{ " + strings.TrimSpace(commands) + "\n}\n")
}

// run types commands, and waits for them to succeed.
func (term *terminal) run(commands string) *terminal {
	term.t.Helper()
	return term.start(commands).finish()
}

// finish waits for the running command to succeed.
func (term *terminal) finish() *terminal {
	term.t.Helper()
	if status := prompt.FindStringSubmatch(term.awaitPrompt().text())[1]; status != "0" {
		term.t.Fatalf("the command exited with %s:\n%s", status, term.text())
	}
	return term
}

// awaitPrompt waits for the running command to exit or stop.
func (term *terminal) awaitPrompt() *terminal {
	term.t.Helper()
	// The first build can take longer than testenv.Patience.
	for deadline := time.Now().Add(testLimit); !prompt.MatchString(term.text()); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			term.t.Fatalf("the command has not finished:\n%s", term.text())
		}
	}
	return term
}

// shows waits until the output since the last input equals want, except for spacing and the values that vary.
func (term *terminal) shows(want string) {
	term.t.Helper()
	testenv.Eventually(term.t, func() error {
		if got := prompt.ReplaceAllString(term.text(), ""); generalize(got) != generalize(want) {
			return fmt.Errorf("the terminal shows\n%s\nbut the page shows\n%s", got, want)
		}
		return nil
	})
}

// overwritten matches text that a carriage return has replaced, and control sequences.
var overwritten = regexp.MustCompile(`[^\n]*\r|\x1b\[[0-9;?]*[a-zA-Z]`)

// text returns what is visible of the output since the last input.
func (term *terminal) text() string {
	return overwritten.ReplaceAllString(strings.ReplaceAll(term.screen.String()[term.cleared:], "\r\n", "\n"), "")
}

// varying matches a process on a host, a fencing token, an id or a duration.
var varying = regexp.MustCompile(`\S+ pid \d+|\b\d{19}\b|\b[0-9a-f]{16}\b|\b([0-9.]+(m|ms|s))+\b`)

func generalize(text string) string { return squeeze(varying.ReplaceAllString(text, "_")) }
