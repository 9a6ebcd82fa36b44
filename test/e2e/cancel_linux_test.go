package e2e

import (
	"context"
	"errors"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A runner is a command of coordctl that runs another one.
type runner struct {
	name string
	args string                                                         // shell text, in which $N is the name of the object
	next func(ctx context.Context, c *client.Client, name string) error // returns when it is the turn of the next holder
}

var runners = []runner{
	{"lock", "lock $N", nextLock},
	{"sem", "sem --limit 1 $N", func(ctx context.Context, c *client.Client, name string) error {
		return c.Semaphore(name, 1).Acquire(ctx, 1)
	}},
	{"elect", "elect $N", func(ctx context.Context, c *client.Client, name string) error {
		_, err := c.Election(name).Campaign(ctx, "next")
		return err
	}},
	{"once", "once $N", func(ctx context.Context, c *client.Client, name string) error {
		return c.Once(name).DoContext(ctx, func(context.Context, client.Token) error { return nil })
	}},
	{"cron", "cron second $N", func(ctx context.Context, c *client.Client, name string) error {
		return nextLock(ctx, c, "cron/"+name)
	}},
	{"recv", "recv --ack $N", func(ctx context.Context, c *client.Client, name string) error {
		_, err := jobQueue(c, name).RecvAck(ctx)
		return err
	}},
	{"waitgroup", "waitgroup run $N", func(ctx context.Context, c *client.Client, name string) error {
		if err := c.WaitGroup(name).WaitContext(ctx); !errors.Is(err, client.ErrCutShort) {
			return err
		}
		return nil
	}},
	{"limit", "limit --rate 1/s $N", nil}, // it holds nothing, so its exit is the turn of the next
}

func nextLock(ctx context.Context, c *client.Client, name string) error {
	_, err := c.Mutex(name).LockContext(ctx)
	return err
}

func jobQueue(c *client.Client, name string) *client.Chan[[]byte] {
	return client.NewChan[[]byte](c, name, 1, client.WithCodec(client.Raw()))
}

// A place is where coordctl runs.
type place string

const (
	noTerminal place = "no terminal"
	inTerminal place = "terminal" // as the leader of its session, as under ssh -t or docker run -it
	inShell    place = "shell"    // as the foreground job of an interactive bash
)

// An ending is a way to cancel a job.
type ending struct {
	signal syscall.Signal
	to     string // "coordctl", its "group", or "terminal": ^C for INT, and closing it for HUP
}

// endings returns all ways to cancel a job in a place.
func endings(p place) (all []ending) {
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGKILL} {
		all = append(all, ending{sig, "coordctl"}, ending{sig, "group"})
	}
	if p != noTerminal {
		all = append(all, ending{syscall.SIGINT, "terminal"}, ending{syscall.SIGHUP, "terminal"})
	}
	return all
}

// A script is a job that starts the slow tool in some way.
type script struct {
	name, text string
	pipe       string // what follows coordctl in a pipeline
	signals    int    // how many the tool must get; -1 if another program than coordctl has a say in that
	stop       bool   // the job is stopped, as by ^Z, before it is cancelled
}

// call returns shell text that runs a command as in the foreground. After INT a shell would itself wait for a
// command that really is in the foreground, and so hide whether coordctl does.
func call(command string) string { return "env --default-signal " + command + " & wait" }

var plainScript = script{name: "plain", text: call("dash tool"), signals: 1}

// A shell that gets INT while it forks waits for a child that has missed the signal, so these exec their sleep.
var unusualScripts = []script{
	{name: "background", text: "dash tool & wait", signals: 1}, // the shell makes it ignore INT
	{name: "orphan", text: "(dash tool &); exec sleep 1000", signals: 1},
	{name: "trap", text: "trap 'exit 0' TERM INT; dash tool & wait", signals: 1},
	{name: "set -m", text: call("bash -c 'set -m; dash tool & wait' 2>/dev/null"), signals: 1},
	{name: "timeout", text: call("timeout 1000 dash tool"), signals: -1},
	{name: "setsid", text: call("-i setsid dash tool"), signals: 1},
	{name: "daemon", text: "setsid --fork dash tool; exec sleep 1000", signals: 1},
	{name: "like sudo", text: call(`dash -c 'trap "kill \$!" TERM INT; setsid dash tool & until wait; do :; done'`), signals: 1},
	{name: "ignoring", text: call("dash tool ignore")},
	{name: "stopped", text: call("dash tool"), signals: 1, stop: true},
	{name: "nested", text: call("coordctl lock --ttl 1h --timeout 60 $N/inner -- dash -c '" + call("dash tool") + "' 2>/dev/null"), signals: 1},
	{name: "pipeline", text: call("dash tool"), pipe: "| dash neighbour", signals: 1},
}

// However a job is cancelled, the next holder does not begin while a process of the job still runs.
func TestCancelledJobNeverOverlaps(t *testing.T) {
	t.Parallel()
	testenv.Needs(t, "bash", "dash", "setsid", "timeout")
	coordctl := coordctlBinary(t)
	cluster := daemons.StartForTest(t, 1)
	rival, err := client.Dial(t.Context(), cluster.Target(), client.WithTTL(time.Hour))
	testenv.Must(t, err)
	defer rival.Close()
	var cases sync.WaitGroup
	slots := make(chan struct{}, 48) // the cases mostly wait, so -parallel would be too few
	run := func(r runner, s script, p place, e ending) {
		slots <- struct{}{}
		cases.Go(func() {
			defer func() { <-slots }()
			t.Run(strings.Join([]string{r.name, s.name, string(p), unix.SignalName(e.signal) + " to " + e.to}, ","), func(t *testing.T) {
				newJob(t, coordctl, cluster.Target(), rival, r, s).checkCancel(p, e)
			})
		})
	}
	for _, p := range []place{noTerminal, inTerminal, inShell} {
		for _, e := range endings(p) {
			for _, r := range runners {
				run(r, plainScript, p, e)
			}
		}
	}
	for _, s := range unusualScripts {
		run(runners[0], s, noTerminal, ending{syscall.SIGTERM, "coordctl"})
		run(runners[0], s, noTerminal, ending{syscall.SIGKILL, "group"})
		run(runners[0], s, inShell, ending{syscall.SIGTERM, "coordctl"})
		run(runners[0], s, inShell, ending{syscall.SIGINT, "terminal"})
		run(runners[0], s, inShell, ending{syscall.SIGKILL, "group"})
	}
	cases.Wait()
}

// checkCancel cancels the job. The tool does not end before the test allows it, so coordctl has to say that it is
// waiting, or to kill the tool, before the next holder begins.
func (j *job) checkCancel(p place, e ending) {
	if j.runner.name == "recv" {
		testenv.Must(j.t, jobQueue(j.rival, j.name).SendContext(j.t.Context(), []byte("element")))
	}
	j.start(p)
	if j.runner.next == nil {
		j.onExit("next")
	} else {
		j.startNext()
	}
	if j.script.stop {
		j.suspend()
	}
	j.cancel(e)
	if e.signal == syscall.SIGKILL {
		j.checkKilled()
		return
	}
	if j.await("next", "ended", "waiting") != "waiting" {
		j.t.Fatal("coordctl did not wait for the tool")
	}
	if j.script.pipe != "" && e.to == "coordctl" && j.count("neighbour") > 0 {
		j.t.Error("coordctl has signalled its neighbour in the pipeline")
	}
	j.finishTool()
	if j.await("next", "saved") != "saved" {
		j.t.Fatal("the next holder began while the tool was running")
	}
	j.await("next")
	// Both the shell and the kernel send HUP when a terminal is closed.
	twice := p == inShell && e == ending{syscall.SIGHUP, "terminal"}
	if got, want := j.count("signal"), j.script.signals; got != want && want >= 0 && (got == 0 || !twice) {
		j.t.Errorf("the tool got %d signals, want %d", got, want)
	}
	if p == inShell || j.script.pipe != "" {
		return // the shell has the exit code
	}
	want := 128 + int(e.signal)
	if j.runner.name == "cron" || j.script.name == "trap" {
		want = 0
	}
	<-j.exited
	if p == inTerminal && e.signal == syscall.SIGINT && j.script.name != "trap" { // coordctl re-raises it
		if status, _ := j.cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGINT {
			j.t.Errorf("coordctl: %v, want termination by SIGINT", j.cmd.ProcessState)
		}
	} else if j.cmd.ProcessState.ExitCode() != want {
		j.t.Errorf("coordctl: %v, want exit status %d", j.cmd.ProcessState, want)
	}
}

// checkKilled checks that the tool ends while the lease of a killed coordctl lasts. It does not wait for the
// end of the lease, but revokes the session.
func (j *job) checkKilled() {
	if j.runner.next == nil {
		j.await("ended")
		return
	}
	if j.await("next", "ended") != "ended" {
		j.t.Fatal("the next holder began while the tool was running")
	}
	_ = j.shell("exec coordctl session revoke --timeout 60 --now $(cat session)").Run() // fails if the lease has ended already
	j.await("next")
}
