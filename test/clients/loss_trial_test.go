package clients_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

var (
	errOverlap = errors.New("the work overlaps the next holder")
	errNotTold = errors.New("the work was not told before the next grant")
	errKilled  = errors.New("the process was ended")
)

// A task is work under one hold.
type task struct {
	way
	listen string // how it hears a notice, or "" if it does not
	fields object // other fields of the command "work"

	object  string
	granted chan struct{} // closed when the rival has the object
	attempt int           // of the job that the rival was granted
}

func (k *task) isGranted() bool {
	select {
	case <-k.granted:
		return true
	default:
		return false
	}
}

// A stage is the node and the rival client that all trials share.
type stage struct {
	node  string
	rival *client.Client
}

func newStage(t *testing.T) stage {
	cluster := daemons.StartForTest(t, 1)
	return stage{cluster.Nodes()[0].Client, dial(testContext(t), t, cluster)}
}

// A trial is a holder's process whose tasks are all running, with the rival waiting for each of their objects.
type trial struct {
	stage
	*driver
	ctx   context.Context // unlike that of the driver, it outlasts the process
	relay *testenv.Relay  // between the process and the node
	tasks []*task
}

func (s stage) begin(t *testing.T, h holder, settings object, tasks ...*task) *trial {
	t.Helper()
	h.need(t)
	var rivals sync.WaitGroup
	t.Cleanup(rivals.Wait)
	r := &trial{stage: s, ctx: testContext(t), relay: testenv.StartRelay(t, s.node), tasks: tasks}
	r.driver = h.connect(r.ctx, t, r.relay.Addr, settings)
	for i, k := range tasks {
		// The suffix is the key of a flight, or the number of a shard.
		k.object, k.granted = fmt.Sprintf("%s/%d %s %s/0", t.Name(), i, k.name, k.listen), make(chan struct{})
		if k.kind == client.KindChan {
			testenv.Must(t, client.NewChan[int](s.rival, k.object, capacity).SendContext(r.ctx, 7))
		}
		testenv.Must(t, r.send(merge(k.fields, object{"do": "work", "id": k.object, "way": k.name, "listen": k.listen})))
	}
	for _, k := range tasks {
		r.expect(k.object, "held")
		rivals.Go(func() {
			if err := r.compete(k); r.ctx.Err() == nil {
				t.Errorf("the rival for %s: %v", k.object, err)
			}
		})
	}
	for _, k := range tasks {
		testenv.Eventually(t, func() error {
			if n := r.describe(k).Waiting; n != 1 {
				return fmt.Errorf("%d calls wait for %s, want 1", n, k.object)
			}
			return nil
		})
	}
	return r
}

// compete acquires the task's object, and keeps it until the end of the test, so that no loop of the holder gets it again.
func (r *trial) compete(k *task) error {
	keep := func(context.Context, client.Token) error {
		close(k.granted)
		<-r.ctx.Done()
		return r.ctx.Err()
	}
	switch k.kind {
	case client.KindSemaphore:
		return r.rival.Semaphore(k.object, 1).Do(r.ctx, 1, func(ctx context.Context) error { return keep(ctx, 0) })
	case client.KindElection:
		return r.rival.Election(k.object).Run(r.ctx, "rival", keep)
	case client.KindOnce:
		if err := r.rival.Once(k.object).DoContext(r.ctx, keep); err != nil {
			return err
		}
		return keep(r.ctx, 0) // the holder has completed it
	case client.KindChan:
		job, err := client.NewChan[int](r.rival, k.object, capacity).RecvAck(r.ctx)
		if err != nil {
			return err
		}
		defer runtime.KeepAlive(job) // the client warns of a forgotten one
		k.attempt = job.Attempt
		return keep(r.ctx, 0)
	default:
		return r.rival.Mutex(k.object).Do(r.ctx, keep)
	}
}

func (r *trial) describe(k *task) *client.Description {
	d, err := r.rival.Describe(r.ctx, k.kind, k.object)
	testenv.Must(r.t, err)
	return d
}

func (r *trial) partition() { r.relay.Partition() }

// revoke revokes the hold of each task, as coordctl unlock --force does.
func (r *trial) revoke() {
	for _, k := range r.tasks {
		held := r.describe(k).Holders[0]
		session, err := strconv.ParseUint(string(held.Session), 16, 64)
		testenv.Must(r.t, err)
		body := encode(object{"kind": int(k.kind), "name": k.object, "session_id": fmt.Sprint(session), "seq": fmt.Sprint(held.Seq)})
		answer, err := http.Post("http://"+r.node+"/v1/holds:revoke", "application/json", strings.NewReader(body))
		testenv.Must(r.t, err)
		text, err := io.ReadAll(answer.Body)
		if err := errors.Join(err, answer.Body.Close()); err != nil || answer.StatusCode != http.StatusOK {
			r.t.Fatalf("revoke %s: %v %s", k.object, err, text)
		}
	}
}

// awaitGrant waits until the rival has the task's object, or the process has exited.
func (r *trial) awaitGrant(k *task) error {
	select {
	case <-k.granted:
	case <-r.driver.ctx.Done():
		if !r.exited() {
			return fmt.Errorf("wait until the rival has %s: %w", k.object, context.Cause(r.driver.ctx))
		}
	}
	return nil
}

// ping returns errKilled if the process has exited. Otherwise, everything that the process has written so far has been read.
func (r *trial) ping(id string) error {
	_ = r.send(object{"do": "ping", "id": "ping " + id}) // await reports an exit
	_, err := r.await("ping "+id, "ok")
	if err != nil && r.exited() {
		return errors.Join(errKilled, r.wait())
	}
	return err
}

// wrote reports whether the task has written this result.
func (r *trial) wrote(k *task, outcome string) bool {
	return slices.ContainsFunc(r.results.all(), func(line result) bool { return line.fields["id"] == k.object && line.outcome() == outcome })
}

// checkEnded checks that the process of the trial's only task ends before the next grant, and says why.
func (r *trial) checkEnded(h holder) error {
	k := r.tasks[0]
	if err := r.awaitGrant(k); err != nil {
		return err
	}
	if err := r.ping(k.object); err == nil {
		return errOverlap
	} else if !errors.Is(err, errKilled) {
		return err
	}
	if state := r.cmd.ProcessState; state.ExitCode() != h.exitCode {
		return fmt.Errorf("the process ended with %v, want exit status %d", state, h.exitCode)
	}
	lines := slices.DeleteFunc(strings.Split(r.stderr.String(), "\n"), func(line string) bool { return !strings.Contains(line, h.lastWords) })
	if len(lines) != 1 || !strings.Contains(lines[0], k.object) {
		return fmt.Errorf("the process explained its exit with %q, want one line that names %s", lines, k.object)
	}
	return nil
}

// checkTold checks that each task that listens is told before the next grant, and that the process outlasts all those grants.
// It does not wait for a lock delay.
func (r *trial) checkTold() error {
	errs := make([]error, len(r.tasks))
	var checks sync.WaitGroup
	for i, k := range r.tasks {
		if k.fields["lock_delay"] != nil {
			continue
		}
		checks.Go(func() {
			if errs[i] = errors.Join(r.awaitGrant(k), r.ping(k.object)); errs[i] == nil && k.listen != "" && !r.wrote(k, "told") {
				errs[i] = fmt.Errorf("%s: %w", k.object, errNotTold)
			}
		})
	}
	checks.Wait()
	if err := r.ping("last"); err != nil {
		return err
	}
	for _, k := range r.tasks {
		if r.wrote(k, "cancelled") {
			errs = append(errs, fmt.Errorf("%s: the loss has cancelled its asyncio task", k.object))
		}
	}
	return errors.Join(errs...)
}
