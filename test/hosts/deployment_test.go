package hosts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

const (
	replicas       = 2
	jobsPerReplica = 2                           // as in worker.py
	jobCount       = replicas*jobsPerReplica + 1 // a new replica shows that it is ready by taking the spare job
)

func TestRollingDeployment(t *testing.T) {
	c := startCluster(t)
	var deployments sync.WaitGroup // t.Parallel would run only one for each processor
	for _, w := range []struct{ job, shutdown, ttl, wantError string }{
		{job: "checking", shutdown: "stop"},
		{job: "checking", shutdown: "shutdown"},
		{job: "blocking", shutdown: "stop"}, // its thread never looks at its hold
		{job: "blocking", shutdown: "shutdown"},
		{job: "awaiting", shutdown: "stop"},
		{job: "awaiting", shutdown: "shutdown"},
		{job: "checking", shutdown: "crash", ttl: "3", wantError: "used up an attempt"}, // a planted mistake
	} {
		deployments.Go(func() {
			t.Run(w.job+"-"+w.shutdown, func(t *testing.T) {
				d := &deployment{t: t, cluster: c, dir: t.TempDir(), args: w.job + " " + w.shutdown, ttl: w.ttl}
				t.Cleanup(func() { daemons.PrintLogsIfFailed(t, d.dir) })
				d.run()
				if err := d.checkJournal(); w.wantError == "" {
					testenv.Must(t, err)
				} else if err == nil || !strings.Contains(err.Error(), w.wantError) {
					t.Errorf("the check reports %v, want %q", err, w.wantError)
				}
			})
		})
	}
	deployments.Wait()
}

// A deployment is the replicas of testdata/python/worker.py that share a queue and a journal.
type deployment struct {
	t              *testing.T
	cluster        *cluster
	dir, args, ttl string
	started        int
}

// run replaces each replica twice while all jobs are running, and then lets the jobs finish.
func (d *deployment) run() {
	t, ctx := d.t, d.t.Context()
	queue := client.NewChan[int](d.cluster.observer, t.Name(), 100)
	for job := range jobCount {
		testenv.Must(t, queue.SendContext(ctx, job))
	}
	finish := filepath.Join(d.dir, "finish")
	defer write(t, finish, "") // after a failure, the replicas could not stop otherwise
	var running []*daemons.Process
	for range replicas {
		running = append(running, d.start(jobsPerReplica))
	}
	for range 2 * replicas {
		successor := d.start(1)
		testenv.Must(t, terminate(running[0], d.dir))
		d.awaitJobs(successor, jobsPerReplica)
		running = append(running[1:], successor)
	}
	write(t, finish, "")
	testenv.Eventually(t, func() error {
		if n, err := queue.LenContext(ctx); n > 0 || err != nil {
			return errors.Join(fmt.Errorf("%d jobs are left", n), err)
		}
		if ended := strings.Count(d.journal(), "end "); ended < jobCount {
			return fmt.Errorf("only %d of %d jobs have finished", ended, jobCount)
		}
		return nil
	})
	for _, replica := range running {
		testenv.Must(t, terminate(replica, d.dir))
	}
}

// start starts a replica, and waits until it has begun so many jobs.
func (d *deployment) start(jobs int) *daemons.Process {
	starting <- struct{}{}
	defer func() { <-starting }()
	checkout, err := filepath.Abs(root)
	testenv.Must(d.t, err)
	d.started++
	replica := newProcess(d.t, d.dir, strconv.Itoa(d.started), `python3 -B "$ROOT/test/hosts/testdata/python/worker.py" `+d.args,
		"ROOT="+checkout, "PYTHONPATH="+checkout+"/clients/python/src",
		"COORD_ENDPOINTS="+d.cluster.Target(), "QUEUE="+d.t.Name(), "TTL="+d.ttl)
	testenv.Must(d.t, replica.Start())
	d.awaitJobs(replica, jobs)
	return replica
}

func (d *deployment) awaitJobs(replica *daemons.Process, jobs int) {
	testenv.Eventually(d.t, func() error {
		if begun := strings.Count(d.journal(), fmt.Sprintf(" %d\n", replica.PID())); begun < jobs {
			return fmt.Errorf("replica %s has begun %d jobs, want %d:\n%s", replica.Name, begun, jobs, d.journal())
		}
		return nil
	})
}

// journal returns lines of the form "begin|end JOB ATTEMPT PID".
func (d *deployment) journal() string {
	text, err := os.ReadFile(filepath.Join(d.dir, "journal"))
	if !errors.Is(err, os.ErrNotExist) {
		testenv.Must(d.t, err)
	}
	return string(text)
}

// checkJournal checks that every run was a first attempt, and that each job has finished exactly once.
func (d *deployment) checkJournal() error {
	finished := make([]int, jobCount)
	for line := range strings.Lines(d.journal()) {
		var event string
		var job, attempt int
		if _, err := fmt.Sscan(line, &event, &job, &attempt); err != nil {
			return fmt.Errorf("read %q: %w", line, err)
		}
		if attempt != 1 {
			return fmt.Errorf("job %d has used up an attempt:\n%s", job, d.journal())
		}
		if event == "end" {
			finished[job]++
		}
	}
	if slices.Min(finished) != 1 || slices.Max(finished) != 1 {
		return fmt.Errorf("the jobs have finished %v times:\n%s", finished, d.journal())
	}
	return nil
}
