package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
)

// trappingScript works until the file $0 exists. Like a script with a cleanup trap, it exits with 0 on TERM.
const trappingScript = `trap 'exit 0' TERM; trap ': > "$0"' HUP; echo "ready $COORD_SESSION_ID"; until [ -e "$0" ]; do sleep 0.01; done; exit 0`

// An ending is a way in which a user's command ends.
type ending struct {
	name   string
	flags  string
	script string
	act    func(r *endingRun) // called once trappingScript is ready, or nil

	code, taskCode int    // coordctl's exit code, if it does not record the success and if it does
	tick           string // the state of cron's tick; "done" exactly if the work has finished
	attempt        int    // the next attempt of recv's element, or 0 if the element is gone
}

func endings() []ending {
	const term = app.ExitSignal + int(syscall.SIGTERM)
	stop := func(r *endingRun) { r.signal(syscall.SIGTERM) }
	return []ending{
		{"success", "", "exit 0", nil, 0, 0, "done", 0},
		{"error", "", "exit 3", nil, 3, 3, "failed", 2},
		{"killed", "", "kill -KILL $$", nil, 137, 137, "abandoned", 2},
		{"cancelled", "", trappingScript, stop, 0, term, "running", 1},
		{"survives HUP", "", trappingScript, func(r *endingRun) { r.signal(syscall.SIGHUP) }, 0, 0, "done", 0},
		{"lost", "--kill-after 100ms", trappingScript, (*endingRun).revoke, app.ExitLost, app.ExitLost, "abandoned", 2},
		{"max-run", "--max-run 100ms", trappingScript, nil, app.ExitTimeout, app.ExitTimeout, "failed", 2},
		{"within grace", "--grace 1h", trappingScript, (*endingRun).finishInGrace, 0, 0, "done", 0},
		{"end of grace", "--grace 0", trappingScript, stop, 0, term, "running", 1},
	}
}

// For every subcommand that runs a user's command, success is recorded only where the work has finished.
func TestEndings(t *testing.T) {
	cluster := newCluster(t)
	c := cluster.Dial(client.WithTTL(time.Hour))
	for _, subcommand := range []struct {
		args  string
		check func(*endingRun)
	}{
		{"lock", func(r *endingRun) { r.checkReleased(client.KindLock) }},
		{"sem --limit 1", func(r *endingRun) { r.checkReleased(client.KindSemaphore) }},
		{"elect", func(r *endingRun) { r.checkReleased(client.KindElection) }},
		{"limit --rate 1/s", func(r *endingRun) { r.wantExit(r.code) }},
		{"shards --count 1", (*endingRun).checkShards},
		{"once", (*endingRun).checkOnce},
		{"cron --max-attempts 1 --catch-up 400d --tz UTC year", (*endingRun).checkCron},
		{"recv --ack", (*endingRun).checkElement},
		{"waitgroup run", (*endingRun).checkGroup},
	} {
		verb := strings.Fields(subcommand.args)[0]
		for _, e := range endings() {
			if verb == "limit" && e.name == "lost" {
				continue // it holds nothing
			}
			t.Run(verb+"/"+e.name, func(t *testing.T) {
				t.Parallel()
				r := &endingRun{ending: e, t: t, client: c, target: cluster.Target(), object: t.Name(), finish: filepath.Join(t.TempDir(), "finish")}
				switch verb {
				case "recv":
					r.queue().Send([]byte("element"))
				case "cron":
					r.cronMap().Store("last", `{"tick":"2000-01-01T00:00:00Z","state":"new"}`)
				}
				r.start(subcommand.args)
				subcommand.check(r)
			})
		}
	}
}

// An endingRun is a coordctl whose command ends in a given way.
type endingRun struct {
	ending
	t              *testing.T
	client         *client.Client
	target, object string
	finish         string // the file that lets trappingScript finish
	cmd            *exec.Cmd
	output         *bufio.Scanner // standard output and error
	session        string
}

func (r *endingRun) start(args string) {
	out, w, err := os.Pipe()
	testenv.Must(r.t, err)
	r.t.Cleanup(func() { _ = out.Close() })
	r.cmd = coordctl(r.target, slices.Concat(strings.Fields(args+" "+r.flags), []string{r.object, "--", "sh", "-c", r.script, r.finish})...)
	r.cmd.Stdout, r.cmd.Stderr, r.output = w, w, bufio.NewScanner(out)
	testenv.Must(r.t, errors.Join(r.cmd.Start(), w.Close()))
	r.t.Cleanup(func() { _ = r.cmd.Process.Kill() })
	if r.act != nil {
		r.session = r.await("ready ")
		r.act(r)
	}
}

// await reads the output up to a line that contains text, and returns the rest of that line.
func (r *endingRun) await(text string) string {
	for r.output.Scan() {
		r.t.Log(r.output.Text())
		if _, rest, found := strings.Cut(r.output.Text(), text); found {
			return rest
		}
	}
	r.t.Fatalf("the output has no %q", text)
	return ""
}

func (r *endingRun) signal(sig syscall.Signal) { testenv.Must(r.t, r.cmd.Process.Signal(sig)) }

func (r *endingRun) revoke() {
	args := []string{"session", "revoke", "--now", r.session}
	if slices.Contains(r.cmd.Args, "shards") { // a worker would take seconds to replace its session
		args = []string{"unlock", "--force", "election", r.object + "/0"}
	}
	testenv.Must(r.t, coordctl(r.target, args...).Run())
}

func (r *endingRun) finishInGrace() {
	r.signal(syscall.SIGTERM)
	r.await("has 1h to finish")
	testenv.Must(r.t, os.WriteFile(r.finish, nil, 0o600))
}

func (r *endingRun) wantExit(code int) {
	for r.output.Scan() {
		r.t.Log(r.output.Text())
	}
	if err := r.cmd.Wait(); r.cmd.ProcessState.ExitCode() != code {
		r.t.Errorf("coordctl: %v, want exit code %d", err, code)
	}
}

func (r *endingRun) wantDone(done bool) {
	if done != (r.tick == "done") {
		r.t.Errorf("recorded as done: %v", done)
	}
}

func (r *endingRun) checkReleased(kind client.Kind) {
	r.wantExit(r.code)
	if d, err := r.client.Describe(r.t.Context(), kind, r.object); !errors.Is(err, client.ErrNotFound) && (err != nil || len(d.Holders) > 0) {
		r.t.Errorf("the object is %+v, error %v", d, err)
	}
}

func (r *endingRun) checkShards() {
	if r.code == app.ExitLost { // the worker reacquires the shard, and starts the command again
		r.await("ready ")
		r.signal(syscall.SIGTERM)
		r.code = 0
	}
	r.checkReleased(client.KindSemaphore)
}

func (r *endingRun) checkOnce() {
	r.wantExit(r.taskCode)
	done := true
	testenv.Must(r.t, r.client.Once(r.object).DoContext(r.t.Context(), func(context.Context, client.Token) error {
		done = false
		return nil
	}))
	r.wantDone(done)
}

func (r *endingRun) checkGroup() {
	r.wantExit(r.taskCode)
	err := r.client.WaitGroup(r.object).WaitContext(r.t.Context())
	if r.wantDone(err == nil); err != nil && !errors.Is(err, client.ErrCutShort) {
		r.t.Error(err)
	}
}

func (r *endingRun) queue() *client.Chan[[]byte] {
	return client.NewChan[[]byte](r.client, r.object, 1, client.WithCodec(client.Raw()))
}

func (r *endingRun) checkElement() {
	r.wantExit(r.taskCode)
	r.queue().Close()
	attempt := 0
	if d, err := r.queue().RecvAck(r.t.Context()); !errors.Is(err, client.ErrClosed) {
		testenv.Must(r.t, err)
		attempt = d.Attempt
		testenv.Must(r.t, d.Ack(r.t.Context()))
	}
	if attempt != r.attempt {
		r.t.Errorf("the next attempt is %d, want %d", attempt, r.attempt)
	}
}

func (r *endingRun) cronMap() *client.Map[string, string] {
	return client.NewMap[string, string](r.client, "cron/"+r.object, client.WithCodec(client.Raw()))
}

func (r *endingRun) checkCron() {
	checkTick := func() error {
		if record, _ := r.cronMap().Load("last"); !strings.Contains(record, `"state":"`+r.tick+`"`) {
			return fmt.Errorf("the record is %s, want the state %s", record, r.tick)
		}
		return nil
	}
	if r.act == nil || r.code == app.ExitLost { // the replica has not received a signal, so it continues
		testenv.Eventually(r.t, checkTick)
		r.signal(syscall.SIGTERM)
	}
	r.wantExit(0)
	testenv.Must(r.t, checkTick())
}
