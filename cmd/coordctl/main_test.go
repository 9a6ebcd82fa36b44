package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/engine"
)

func TestMain(m *testing.M) {
	process.RunHelper()
	testscript.Main(signalResettingTests{m}, map[string]func(){
		// coordctl gets a session of its own, so that the tests do the same with and without a
		// terminal. Under ttyin it already leads a session with a terminal, and Setsid fails.
		"coordctl": func() {
			if os.Getenv(envKeepTerminal) == "" {
				_, _ = syscall.Setsid()
			}
			if os.Getenv(envPatient) != "" {
				os.Args = append(os.Args[:1:1], patient(os.Args[1:])...)
			}
			main()
		},
	})
}

// envPatient makes coordctl apply patient to its arguments.
const envPatient = "COORDCTL_TEST_PATIENT"

// envKeepTerminal makes coordctl stay in the session of the shell that starts it.
const envKeepTerminal = "COORDCTL_TEST_KEEP_TERMINAL"

// patient returns a command line that a stall of the machine does not disturb: coordctl waits a minute for
// each answer, and runs a command with a lease of an hour. Flags that args has take precedence.
func patient(args []string) []string {
	if dashes := slices.Index(args, "--"); dashes >= 0 && !slices.Contains(args[:dashes], "--ttl") {
		args = slices.Concat(args[:dashes], []string{"--ttl", "1h"}, args[dashes:])
	}
	return append([]string{"--timeout", "60"}, args...)
}

// signalResettingTests resets signals only when the binary runs the tests, not when it runs as coordctl.
type signalResettingTests struct{ *testing.M }

func (m signalResettingTests) Run() int {
	testenv.ResetSignals()
	return m.M.Run()
}

// execute runs coordctl in the process of the test.
func execute(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, environ []string) int {
	a := &app.App{Args: args, Stdin: stdin, Stdout: stdout, Stderr: stderr, Environ: environ}
	return a.Execute(ctx, rootCommand(a))
}

// coordctl returns a command that runs coordctl in a process of its own, with patient arguments.
func coordctl(target string, args ...string) *exec.Cmd {
	return exec.Command("coordctl", append([]string{"--endpoints", target}, patient(args)...)...)
}

// TestUsage runs the scripts that need no cluster: wrong command lines, help and certificates.
func TestUsage(t *testing.T) {
	testenv.System(t)
	testscript.Run(t, testscript.Params{Dir: "testdata/usage", Cmds: scriptCommands(), Setup: setup("127.0.0.1:1")})
}

// TestCluster runs the scripts that need a cluster. They share one.
func TestCluster(t *testing.T) {
	cluster := newCluster(t)
	target := cluster.Target()
	commands := scriptCommands()
	// waiters KIND NAME N waits until N clients wait for an object.
	commands["waiters"] = func(ts *testscript.TestScript, _ bool, args []string) {
		n, err := strconv.Atoi(args[2])
		ts.Check(err)
		kind, err := app.ParseResource(args[0])
		ts.Check(err)
		cluster.AwaitWaiters(client.Kind(kind.Kind), args[1], n)
	}
	commands["redis"] = redisCommand(t, cluster)
	testscript.Run(t, testscript.Params{
		Dir:  "testdata/cluster",
		Cmds: commands,
		Setup: func(env *testscript.Env) error {
			env.Setenv(envPatient, "yes")
			env.Setenv("TZ", "UTC") // once --every needs --tz in other zones
			env.Setenv("LONG", strings.Repeat("x", 257))
			return setup(target)(env)
		},
	})
}

// setup prepares a script: target is its endpoint.
func setup(target string) func(*testscript.Env) error {
	return func(env *testscript.Env) error {
		env.Setenv(endpoint.EnvEndpoints, target)
		env.Values[jobs{}] = map[string]*job{}
		return nil
	}
}

type jobs struct{} // key of the jobs of a script

// A job is a command that a script runs in the background.
type job struct {
	cmd      *exec.Cmd
	out, err bytes.Buffer
}

// scriptCommands returns commands that testscript lacks: exact exit codes, signals, and waiting for
// events.
//
//	exits CODE COMMAND...       runs a command; stdout and stderr can be checked afterwards
//	launch NAME COMMAND...      runs a command in the background
//	signal SIGNAL NAME          sends a signal to that command, but not to its children
//	collect NAME CODE           waits for it, and writes its output to NAME.out and NAME.err
//	fifo FILE...                makes named pipes
//	await FILE                  reads a named pipe to its end, and prints it to stdout
//	silent LINE...              fails if stderr has other lines than these
//
// collect and silent ignore the messages about a slow cluster. exits runs a command again if the
// cluster did not answer in time.
func scriptCommands() map[string]func(*testscript.TestScript, bool, []string) {
	return map[string]func(*testscript.TestScript, bool, []string){
		"exits": func(ts *testscript.TestScript, _ bool, args []string) {
			err := ts.Exec(args[1], args[2:]...)
			for range 10 {
				if err == nil || !noAnswerMessages.MatchString(ts.ReadFile("stderr")) {
					break
				}
				err = ts.Exec(args[1], args[2:]...)
			}
			if exit, ok := errors.AsType[*exec.ExitError](err); ok || err == nil {
				ts.Check(wantCode(args[0], exit))
				return
			}
			ts.Check(err)
		},
		"launch": func(ts *testscript.TestScript, _ bool, args []string) { launch(ts, args[0], args[1:]) },
		"signal": func(ts *testscript.TestScript, _ bool, args []string) {
			sig := unix.SignalNum("SIG" + args[0])
			if sig == 0 {
				ts.Fatalf("no signal %s", args[0])
			}
			ts.Check(findJob(ts, args[1]).cmd.Process.Signal(sig))
		},
		"collect": func(ts *testscript.TestScript, _ bool, args []string) {
			j := findJob(ts, args[0])
			exit, ok := errors.AsType[*exec.ExitError](j.cmd.Wait())
			ts.Check(os.WriteFile(ts.MkAbs(args[0]+".out"), j.out.Bytes(), 0o600))
			ts.Check(os.WriteFile(ts.MkAbs(args[0]+".err"), slowClusterMessages.ReplaceAll(j.err.Bytes(), nil), 0o600))
			ts.Logf("[%s stdout]\n%s[%s stderr]\n%s", args[0], &j.out, args[0], &j.err)
			if !ok {
				exit = nil
			}
			ts.Check(wantCode(args[1], exit))
		},
		"fifo": func(ts *testscript.TestScript, _ bool, args []string) {
			for _, name := range args {
				ts.Check(unix.Mkfifo(ts.MkAbs(name), 0o600))
			}
		},
		"await": func(ts *testscript.TestScript, _ bool, args []string) {
			f, err := os.Open(ts.MkAbs(args[0])) // blocks until the pipe has a writer
			ts.Check(err)
			defer f.Close()
			b, err := io.ReadAll(f)
			ts.Check(err)
			_, err = ts.Stdout().Write(b)
			ts.Check(err)
		},
		"silent": func(ts *testscript.TestScript, _ bool, args []string) {
			got := slowClusterMessages.ReplaceAllString(ts.ReadFile("stderr"), "")
			if want := strings.Join(args, "\n"); strings.TrimSuffix(got, "\n") != want {
				ts.Fatalf("stderr is %q, want %q", got, want)
			}
		},
	}
}

// slowClusterMessages are correct messages about a cluster that takes its time.
var slowClusterMessages = regexp.MustCompile(
	`(?m)^coordctl: (no response from .* yet; retrying for up to .*|waiting for .*: .*|.*: waiting: .*|.*: the cluster has not confirmed the release; .*)\n`)

// noAnswerMessages are the failures to acquire something if the cluster does not say within a second
// who holds it.
var noAnswerMessages = regexp.MustCompile(`(?m)^coordctl: .*: (not .*|would have to wait|gave up .*): (the cluster did not report .*|no response from the cluster|.*; try again)$`)

func launch(ts *testscript.TestScript, name string, args []string) {
	path := args[0]
	if filepath.Base(path) == path {
		found, err := exec.LookPath(path)
		ts.Check(err)
		path = found
	}
	j := &job{cmd: exec.Command(path, args[1:]...)}
	j.cmd.Dir = ts.Getenv("WORK")
	for _, key := range []string{"PATH", "WORK", "HOME", "TMPDIR", endpoint.EnvEndpoints, "COORD_LINEAGE", envPatient} {
		if v := ts.Getenv(key); v != "" {
			j.cmd.Env = append(j.cmd.Env, key+"="+v)
		}
	}
	j.cmd.Stdout, j.cmd.Stderr = &j.out, &j.err
	j.cmd.WaitDelay = testenv.Patience // grandchildren may keep the pipes open
	ts.Check(j.cmd.Start())
	all, _ := ts.Value(jobs{}).(map[string]*job)
	all[name] = j
	ts.Defer(func() { _ = j.cmd.Process.Kill() })
}

func findJob(ts *testscript.TestScript, name string) *job {
	all, _ := ts.Value(jobs{}).(map[string]*job)
	j := all[name]
	if j == nil {
		ts.Fatalf("no command was launched as %s", name)
	}
	return j
}

// wantCode checks an exit code. exit is nil for 0.
func wantCode(want string, exit *exec.ExitError) error {
	got := 0
	if exit != nil {
		got = exit.ExitCode()
		if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			return errors.New("ended by signal " + status.Signal().String())
		}
	}
	if strconv.Itoa(got) != want {
		return errors.New("exit code " + strconv.Itoa(got) + ", want " + want)
	}
	return nil
}

// rootCommandOfTest returns a tree of commands that is only looked at.
func rootCommandOfTest() *cobra.Command { return rootCommand(new(app.App)) }

// newCluster starts a cluster of one node that runs in real time.
func newCluster(t *testing.T) *coordtest.Cluster {
	t.Helper()
	testenv.System(t)
	return coordtest.New(t, engine.FromEnv(t))
}
