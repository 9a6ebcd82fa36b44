package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/pty"
)

// toolScript is a program that takes its time after a signal, as a database dump does. It ends when it can read a
// line from the pipe "finish". The pipe "alive" is open for as long as it runs.
const toolScript = `
exec 7> alive 8<> finish 9>> events
trap 'echo signal >&9' TERM INT HUP
[ "$1" = ignore ] && trap '' TERM INT HUP
echo tool $$ >&9
until read line <&8; do :; done
echo saved >&9`

// neighbourScript reads the output of coordctl in a pipeline.
const neighbourScript = `
trap 'echo neighbour >> events' TERM
echo reading >> events
read line`

// A job is a script that runs under coordctl, in a directory of its own. Its processes write lines to the pipe
// "events", as does coordctl. The first word of a line names the event.
type job struct {
	t      *testing.T
	runner runner
	script script
	name   string         // of the object
	rival  *client.Client // the next holder
	dir    string
	env    []string

	events *os.File
	lines  *bufio.Reader
	seen   []string // the lines that were read

	cmd      *exec.Cmd     // coordctl, or the shell that has started it
	exited   chan struct{} // closed when cmd has ended
	terminal *os.File
	running  sync.WaitGroup
}

func newJob(t *testing.T, coordctl, target string, rival *client.Client, r runner, s script) *job {
	j := &job{t: t, rival: rival, runner: r, script: s, dir: t.TempDir(), exited: make(chan struct{})}
	j.name = strings.NewReplacer(" ", "_", ",", "_").Replace(t.Name())
	j.env = append(os.Environ(), "PATH="+j.dir+":"+os.Getenv("PATH"), "COORD_ENDPOINTS="+target, "N="+j.name, "HISTFILE=")
	testenv.Must(t, os.Symlink(coordctl, j.path("coordctl")))
	for file, text := range map[string]string{
		"tool": toolScript, "neighbour": neighbourScript,
		"job": "echo $COORD_SESSION_ID > session; echo script $$ >> events\n" + s.text + "\ntrue",
		// The lease outlasts a stall of the machine, and lets the next holder begin soon if a tool survives KILL.
		"first": "echo coordctl $$ >> events; exec coordctl " + r.args + " --ttl 40s --timeout 60 -- dash job 2>> events",
	} {
		testenv.Must(t, os.WriteFile(j.path(file), []byte(text+"\n"), 0o600))
	}
	for _, pipe := range []string{"events", "alive", "finish"} {
		testenv.Must(t, syscall.Mkfifo(j.path(pipe), 0o600))
	}
	j.events = j.open("events", os.O_RDWR)
	j.lines = bufio.NewReader(j.events)
	t.Cleanup(func() {
		j.running.Wait()
		if t.Failed() {
			t.Logf("events:\n%s", strings.Join(j.seen, "\n"))
		}
	})
	return j
}

func (j *job) path(file string) string { return filepath.Join(j.dir, file) }

// open opens a pipe until the test ends. It does not wait for the other end.
func (j *job) open(pipe string, mode int) *os.File {
	f, err := os.OpenFile(j.path(pipe), mode|syscall.O_NONBLOCK, 0)
	testenv.Must(j.t, err)
	j.t.Cleanup(func() { _ = f.Close() })
	return f
}

// command returns a command that ignores no signal, and has a session of its own.
func (j *job) command(args ...string) *exec.Cmd {
	cmd := exec.Command("env", append([]string{"--default-signal"}, args...)...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = j.dir, j.env, &syscall.SysProcAttr{Setsid: true}
	return cmd
}

func (j *job) shell(text string) *exec.Cmd { return j.command("dash", "-c", text) }

// start starts coordctl in a place, and waits until the tool runs.
func (j *job) start(p place) {
	alive := j.open("alive", os.O_RDONLY)
	j.cmd = j.command("dash", "first")
	if p == inShell {
		j.cmd = j.command("bash", "--norc", "--noediting", "-i")
	} else if j.script.pipe != "" {
		j.cmd = j.shell("dash first " + j.script.pipe)
	}
	if p != noTerminal {
		var tty *os.File
		j.terminal, tty = pty.Open(j.t)
		j.cmd.Stdin, j.cmd.Stdout, j.cmd.Stderr, j.cmd.SysProcAttr.Setctty = tty, tty, tty, true
	}
	testenv.Must(j.t, j.cmd.Start())
	j.running.Go(func() { _ = j.cmd.Wait(); close(j.exited) })
	j.t.Cleanup(func() { _ = j.cmd.Process.Kill() })
	if p == inShell {
		j.press("dash first " + j.script.pipe + "\n")
	}
	tool, err := os.FindProcess(j.pid("tool"))
	testenv.Must(j.t, err)
	j.t.Cleanup(func() { _, _ = tool.Kill(), tool.Release() }) // in case the test fails
	if j.script.pipe != "" {
		j.await("reading")
	}
	j.running.Go(func() {
		_, _ = io.Copy(io.Discard, alive)
		fmt.Fprintln(j.events, "ended")
	})
}

// startNext starts the next holder, which writes "next" when it is its turn.
func (j *job) startNext() {
	j.running.Go(func() {
		if err := j.runner.next(j.t.Context(), j.rival, j.name); err != nil && j.t.Context().Err() == nil {
			j.t.Errorf("the next holder: %v", err)
		}
		fmt.Fprintln(j.events, "next")
	})
}

// onExit writes an event when coordctl, which may be the child of a shell, has exited.
func (j *job) onExit(event string) {
	fd, err := unix.PidfdOpen(j.pid("coordctl"), 0)
	testenv.Must(j.t, err)
	j.running.Go(func() {
		defer unix.Close(fd)
		for n := -1; n < 0; { // a signal interrupts the call
			n, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(testenv.Patience.Milliseconds()))
		}
		fmt.Fprintln(j.events, event)
	})
}

func (j *job) press(keys string) {
	_, err := j.terminal.WriteString(keys)
	testenv.Must(j.t, err)
}

// suspend stops the script and the tool, but not coordctl.
func (j *job) suspend() {
	for _, pid := range []int{j.pid("script"), j.pid("tool")} {
		testenv.Must(j.t, syscall.Kill(pid, syscall.SIGSTOP))
		waitForText(j.t, ") T ", func() string {
			stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
			return string(stat)
		})
	}
}

func (j *job) cancel(e ending) {
	pid := j.pid("coordctl")
	switch {
	case e.to == "coordctl":
		testenv.Must(j.t, syscall.Kill(pid, e.signal))
	case e.to == "group":
		group, err := syscall.Getpgid(pid)
		testenv.Must(j.t, err)
		testenv.Must(j.t, syscall.Kill(-group, e.signal))
	case e.signal == syscall.SIGINT:
		j.press("\x03")
	default:
		testenv.Must(j.t, j.terminal.Close())
	}
}

// finishTool lets the tool end.
func (j *job) finishTool() {
	fmt.Fprintln(j.open("finish", os.O_WRONLY))
}

// eventOf returns the name of the event that a line reports.
func eventOf(line string) string {
	if strings.Contains(line, ": waiting: dash has exited, but ") {
		return "waiting"
	}
	name, _, _ := strings.Cut(line, " ")
	return name
}

// await returns the earliest of these events, and waits for it if none has happened.
func (j *job) await(events ...string) string {
	j.t.Helper()
	testenv.Must(j.t, j.events.SetReadDeadline(time.Now().Add(testenv.Patience)))
	for i := 0; ; i++ {
		if i == len(j.seen) {
			line, err := j.lines.ReadString('\n')
			if err != nil {
				j.t.Fatalf("wait for %v: %v", events, err)
			}
			j.seen = append(j.seen, strings.TrimSpace(line))
		}
		if event := eventOf(j.seen[i]); slices.Contains(events, event) {
			return event
		}
	}
}

// count returns how often an event was read.
func (j *job) count(event string) int {
	return len(slices.DeleteFunc(slices.Clone(j.seen), func(line string) bool { return eventOf(line) != event }))
}

// pid returns the process that has written its id with this event.
func (j *job) pid(event string) int {
	j.await(event)
	line := j.seen[slices.IndexFunc(j.seen, func(line string) bool { return eventOf(line) == event })]
	pid, err := strconv.Atoi(strings.TrimPrefix(line, event+" "))
	testenv.Must(j.t, err)
	return pid
}
