package crash

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A backlog is a number of jobs of one length.
type backlog struct{ jobs, length int }

func (b backlog) job(i int) []byte {
	return fmt.Appendf(nil, "%08d%s", i, strings.Repeat("x", b.length-8))
}

// budget returns the memory that docs/sizing.md recommends for a node, in bytes.
func (b backlog) budget() int64 {
	state := int64(b.jobs * (b.length + b.length/8 + 220))
	return max(160<<20+3*(state+state/4), 256<<20)
}

// A large backlog survives a snapshot, a follower's catch-up and a restart on nodes that follow the sizing guide.
// With -v, the test prints the time of each phase at the full size and at a tenth of it.
func TestLargeBacklog(t *testing.T) {
	if testenv.System(t); !*full {
		t.Skip("needs -full")
	}
	binary, err := build(t.Context(), t.TempDir())
	testenv.Must(t, err)
	for _, b := range []backlog{{100_000, 16}, {1_000_000, 16}, {10_000, 2_048}, {100_000, 2_048}} {
		t.Run(fmt.Sprintf("%dx%dB", b.jobs, b.length), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			nodes := daemons.NewForTest(t, binary, 3, "--snapshot-entries", "300", "--snapshot-interval", "1s")
			nodes.Setenv(fmt.Sprint("GOMEMLIMIT=", b.budget()))
			testenv.Must(t, nodes.Start(ctx))
			(&backlogRun{cluster: &cluster{Cluster: nodes, t: t, ctx: ctx}, backlog: b}).run()
		})
	}
}

// A backlogRun takes one backlog through a cluster. The victim is the node that falls behind and restarts.
type backlogRun struct {
	*cluster
	backlog
	client *client.Client
}

func (r *backlogRun) run() {
	r.client = r.dial(client.WithTTL(time.Hour))
	defer r.keepLock()()
	r.phase("send", r.send)
	r.phase("snapshot", func() {
		sent := r.leaderStatus().GetAppliedIndex()
		r.writeUntil(func() bool {
			return !slices.ContainsFunc(r.Nodes(), func(n *daemons.Node) bool { return newestSnapshot(n) < sent })
		})
	})
	leader, err := r.Leader(r.ctx)
	testenv.Must(r.t, err)
	r.victim = r.Nodes()[slices.IndexFunc(r.Nodes(), func(n *daemons.Node) bool { return n != leader })]
	r.phase("fall behind", func() {
		testenv.Must(r.t, r.victim.Kill())
		needed := r.leaderStatus().GetAppliedIndex() + 10 // the victim may have entries that are not applied yet
		r.writeUntil(func() bool { return r.leaderStatus().GetLog().GetFirstIndex() > needed })
	})
	r.phase("catch up", r.startVictim) // it holds its own snapshot and the leader's in memory
	r.phase("list", r.checkJobs)
	r.makeVictimLead()
	testenv.Must(r.t, r.victim.Kill())
	r.phase("restart", r.startVictim)
	r.phase("list again", r.checkJobs)
}

// phase runs f, and checks the peak memory usage of the running nodes.
func (r *backlogRun) phase(name string, f func()) {
	began, peak := time.Now(), int64(0)
	f()
	for _, n := range r.Nodes() {
		if n.PID() != 0 {
			u, err := n.Usage()
			testenv.Must(r.t, err)
			peak = max(peak, u.PeakMemory)
		}
	}
	r.t.Logf("%-11s %5.1f s; peak RSS %d of %d MiB", name, time.Since(began).Seconds(), peak>>20, r.budget()>>20)
	if peak > r.budget() {
		r.t.Errorf("%s: a node has exceeded its memory budget", name)
	}
}

func (r *backlogRun) dial(options ...client.Option) *client.Client {
	c, err := client.Dial(r.ctx, r.Target(), options...)
	testenv.Must(r.t, err)
	r.t.Cleanup(func() { _ = c.Close() })
	return c
}

// keepLock makes a client with the default TTL hold a lock and make calls. finish checks that nothing has failed.
func (r *backlogRun) keepLock() (finish func()) {
	c := r.dial()
	hold, err := c.Mutex("kept").LockContext(r.ctx)
	testenv.Must(r.t, err)
	ctx, stop := context.WithCancel(r.ctx)
	var running sync.WaitGroup
	var longest time.Duration
	running.Go(func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for ; ctx.Err() == nil && err == nil; <-tick.C {
			began := time.Now()
			err = c.Semaphore("busy", 1).Do(r.ctx, 1, func(context.Context) error { return nil })
			longest = max(longest, time.Since(began))
		}
	})
	return func() {
		stop()
		running.Wait()
		r.t.Logf("the other client's longest call took %v, including a failover", longest.Round(time.Millisecond))
		testenv.Must(r.t, err, hold.Err())
	}
}

func (r *backlogRun) send() {
	jobs := client.NewChan[[]byte](r.client, "jobs", core.MaxCapacity, client.WithCodec(client.Raw()))
	_, err := jobs.SendAll(r.ctx, func(yield func([]byte) bool) {
		for i := 0; i < r.jobs && yield(r.job(i)); {
			i++
		}
	})
	testenv.Must(r.t, err)
}

// writeUntil adds small entries to the log until done returns true.
func (r *backlogRun) writeUntil(done func() bool) {
	filler := client.NewChan[int](r.client, "filler", 1)
	for !done() {
		for i := range 25 {
			testenv.Must(r.t, filler.SendContext(r.ctx, i))
			_, _, err := filler.RecvContext(r.ctx)
			testenv.Must(r.t, err)
		}
		time.Sleep(50 * time.Millisecond) // leaves the CPU to the snapshots
	}
}

func (r *backlogRun) leaderStatus() *coordv1.StatusResponse {
	leader, err := r.Leader(r.ctx)
	testenv.Must(r.t, err)
	st, err := leader.AwaitStatus(r.ctx)
	testenv.Must(r.t, err)
	return st
}

func (r *backlogRun) startVictim() {
	testenv.Must(r.t, r.victim.Start())
	testenv.Must(r.t, r.victim.AwaitReady(r.ctx))
}

// checkJobs checks that the victim has each job once, in order.
func (r *backlogRun) checkJobs() {
	conn, err := grpc.NewClient(r.victim.Client, grpc.WithTransportCredentials(insecure.NewCredentials()))
	testenv.Must(r.t, err)
	defer conn.Close()
	req, listed := &coordv1.ListJobsRequest{Name: "jobs", PageSize: 1_000, Stale: true}, 0
	for more := true; more; more = req.GetPageToken() != "" {
		page, err := coordv1.NewUsageServiceClient(conn).ListJobs(r.ctx, req)
		testenv.Must(r.t, err)
		for _, job := range page.GetJobs() {
			if !slices.Equal(job.GetElement(), r.job(listed)) {
				r.t.Fatalf("job %d is %.20q", listed, job.GetElement())
			}
			listed++
		}
		req.PageToken = page.GetNextPageToken()
	}
	if listed != r.jobs {
		r.t.Errorf("%d of %d jobs are left", listed, r.jobs)
	}
}
