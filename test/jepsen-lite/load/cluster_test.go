package load

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/engine"
	"coordd.dev/test/jepsen-lite/history"
)

// The workloads run on a cluster that loses its leader, while one of three client processes is paused. Two of these
// keep locks that nobody else wants. The checkers must pass.
func TestWorkloads(t *testing.T) {
	r := newTestRun(t, 3)
	ctx, cancel := context.WithCancel(t.Context())
	processes := []*client.Client{r.cluster.Dial(client.WithDelegation()), r.cluster.Dial(client.WithDelegation()), r.cluster.Dial()}
	var workers []func() // started together, because it takes long to open a session while others work
	for i, process := range processes {
		for _, w := range testedWorkloads() {
			for thread := range testenv.Size(1, w.Threads) {
				session, err := process.NewSession(ctx, client.WithTTL(ttlOf(w)))
				if err != nil {
					t.Fatal(err)
				}
				worker := r.newWorker(session, w, uint64(10*i+thread))
				workers = append(workers, func() {
					w.Run(ctx, worker)
					_ = session.Close()
				})
			}
		}
	}
	var running sync.WaitGroup
	for _, work := range workers {
		running.Go(work)
	}
	stop := func() { cancel(); running.Wait() }
	defer stop()
	r.awaitProgress() // so that the faults hit all workloads
	r.causeFaults(processes[0])
	stop()
	r.finalReads()
	reportViolations(t, r.ops())
}

// A session ends between the read and the write of its client, so that the write replaces the update of another
// client, unless there is a fencing token. This proves that the token is what protects the updates.
func TestLateWrite(t *testing.T) {
	for _, c := range []struct {
		w      Workload
		fenced bool
		want   map[string]int
	}{
		{fencedRegisterWorkload(), true, map[string]int{CountUpdates: 2, CountLostUpdates: 0, CountLateWrites: 1, CountFenceViolations: 0}},
		{unfencedRegisterWorkload(), false, map[string]int{CountUpdates: 3, CountLostUpdates: 1, CountLateWrites: 0}},
	} {
		t.Run(c.w.Name, func(t *testing.T) {
			r := newTestRun(t, 1)
			newClient := func(seed uint64) *registerClient {
				return newRegisterClient(r.newWorker(r.cluster.Dial(client.WithTTL(time.Hour)), c.w, seed), c.fenced)
			}
			late, other := newClient(0), newClient(1)
			defer late.close()
			defer other.close()
			object := c.w.Name + "/a"
			other.update(t.Context(), object)
			_, locked, ok := late.lock(t.Context(), object)
			if !ok {
				t.Fatalf("lock %s: %s", object, locked.Error)
			}
			old, err := late.read(t.Context(), "read", locked)
			if err != nil {
				t.Fatal(err)
			}
			r.cluster.Expire(late.Client)
			other.update(t.Context(), object)
			late.write(t.Context(), locked, old)
			if r.store.LostUpdate() == c.fenced {
				t.Errorf("LostUpdate returned %v", c.fenced)
			}
			if err := c.w.Final(t.Context(), other.Worker); err != nil {
				t.Fatal(err)
			}
			v := checkUpdates(r.ops(), c.fenced)[0]
			if !maps.Equal(v.Counts, c.want) || len(v.Violations) > 0 {
				t.Errorf("checkUpdates counted %v, want %v; violations: %q", v.Counts, c.want, v.Violations)
			}
		})
	}
}

// On a slow machine, a receive can time out before it learns that its channel is closed.
func TestFinalReadContinuesPastAClosedChannel(t *testing.T) {
	r, series := newTestRun(t, 1), channelSeries{name: "channel/ack", capacity: 8, ack: true}
	worker := r.newWorker(r.cluster.Dial(client.WithTTL(time.Hour)), channelWorkload(), 0)
	u := newChannelUser(worker, series)
	u.closeAndAdvance(t.Context())
	worker.Pace = 0 // every receive times out
	testenv.Must(t, finishChannels(t.Context(), worker, []channelSeries{series}))
	if u.close(t.Context()).Value != closedResult {
		t.Errorf("the final read did not reach %s", u.object())
	}
}

// The final read must find the elements of a worker that could not close some channels.
func TestFailedCloseHidesNoElement(t *testing.T) {
	r, w, series := newTestRun(t, 1), channelWorkload(), channelSeries{name: "channel/small", capacity: 3}
	worker := r.newWorker(r.cluster.Dial(client.WithTTL(time.Hour)), w, 0)
	u := newChannelUser(worker, series)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for range 2 {
		u.sent = elementsPerWorker
		u.step(cancelled)
	}
	u.send(t.Context(), 0)
	testenv.Must(t, w.Final(t.Context(), worker))
	for _, v := range checkChannels([]channelSeries{series}, r.ops()) {
		if len(v.Violations) > 0 {
			t.Errorf("%s: %q", v.Checker, v.Violations)
		}
	}
}

// testedWorkloads returns the workloads for TestWorkloads. The nodes of coordtest serve no JSON. Shards and flights
// are left to the tests of cluster-sim, because their many sessions would take the few seconds from the others.
func testedWorkloads() []Workload {
	return slices.DeleteFunc(Workloads(), func(w Workload) bool { return w.Name == "json" || w.Name == "shards" || w.Name == "flight" })
}

// A testRun has a cluster, a register server and a history for the workers of a test.
type testRun struct {
	t        *testing.T
	cluster  *coordtest.Cluster
	nodes    int
	store    *Register
	register string // address of store
	path     string // of the history
	history  *history.Recorder
}

func newTestRun(t *testing.T, nodes int) *testRun {
	t.Helper()
	testenv.System(t)
	store := NewRegister()
	register := httptest.NewServer(store)
	t.Cleanup(register.Close)
	path := filepath.Join(t.ArtifactDir(), "ops.jsonl")
	recorder, err := history.NewRecorder(path, "test")
	if err != nil {
		t.Fatal(err)
	}
	return &testRun{
		t: t, cluster: coordtest.NewCluster(t, nodes, engine.FromEnv(t)), register: register.Listener.Addr().String(),
		store: store, nodes: nodes, path: path, history: recorder,
	}
}

// slowly stretches a time under the race detector. With it, the nodes and all workers can overload their one process
// until no lease is renewed in time.
func slowly(d time.Duration) time.Duration { return d * time.Duration(testenv.Size(3, 1)) }

func ttlOf(w Workload) time.Duration { return slowly(cmp.Or(w.TTL, time.Second)) }

func (r *testRun) newWorker(c *client.Client, w Workload, seed uint64) *Worker {
	return &Worker{
		Client: c, TTL: ttlOf(w), Rand: rand.New(rand.NewPCG(seed, 0)), History: r.history,
		Dial: func(_ context.Context, opts ...client.Option) (*client.Client, error) {
			return r.cluster.Dial(append([]client.Option{client.WithTTL(ttlOf(w))}, opts...)...), nil
		},
		DialRedis: func(ctx context.Context) (net.Conn, error) {
			return r.cluster.Node(rand.IntN(r.nodes)).DialRedis(ctx)
		},
		Register: r.register, Pace: slowly(10 * time.Millisecond),
	}
}

// awaitProgress waits until an operation of each workload has succeeded, and each kind of Redis client has had its lock.
// Checks that expect this within a time would need a fast machine.
func (r *testRun) awaitProgress() {
	r.t.Helper()
	testenv.Eventually(r.t, func() error {
		ops, err := history.Read(r.path)
		if err != nil {
			r.t.Fatal(err)
		}
		for _, w := range testedWorkloads() {
			if !slices.ContainsFunc(ops, func(o *history.Op) bool {
				return o.Outcome == history.OK && workloadOf([]*history.Op{o}) == w.Name
			}) {
				return fmt.Errorf("no operation of the workload %s succeeded", w.Name)
			}
		}
		verdicts := checkRedis(slices.DeleteFunc(ops, func(o *history.Op) bool { return o.Object != redisLock }))
		if holds := verdicts[len(verdicts)-1].Counts; len(holds) < len(clientKinds()) { // from checkProgressOfKinds
			return fmt.Errorf("the Redis clients had only %v", holds)
		}
		return nil
	})
}

// causeFaults kills the leader once, and pauses a client for longer than its leases.
func (r *testRun) causeFaults(paused *client.Client) {
	steps := []func(){
		func() { r.cluster.KillLeader().Restart() },
		func() { r.cluster.Pause(paused) },
		r.cluster.Heal,
		func() {}, // the paused client has time to continue
	}
	tick := time.NewTicker(slowly(1200 * time.Millisecond))
	defer tick.Stop()
	for _, step := range steps {
		<-tick.C
		step()
	}
}

func (r *testRun) finalReads() {
	ctx, cancel := context.WithTimeout(r.t.Context(), testenv.Patience)
	defer cancel()
	for _, w := range testedWorkloads() {
		if w.Final == nil {
			continue
		}
		if err := w.Final(ctx, r.newWorker(r.cluster.Dial(client.WithTTL(time.Hour)), w, 99)); err != nil {
			r.t.Errorf("final reads of workload %s: %v", w.Name, err)
		}
	}
}

// ops closes the history and returns its operations.
func (r *testRun) ops() []*history.Op {
	r.t.Helper()
	if err := r.history.Close(); err != nil {
		r.t.Fatal(err)
	}
	ops, err := history.Read(r.path)
	if err != nil {
		r.t.Fatal(err)
	}
	return ops
}

// reportViolations runs all checkers, and logs what they counted.
func reportViolations(t *testing.T, ops []*history.Op) {
	t.Helper()
	byWorkload := map[string][]*history.Op{}
	for _, o := range ops {
		name, _, _ := strings.Cut(o.Object, "/")
		byWorkload[name] = append(byWorkload[name], o)
	}
	for _, w := range testedWorkloads() {
		begin := time.Now()
		verdicts := w.Check(byWorkload[w.Name])
		t.Logf("%s: %d operations checked in %v", w.Name, len(byWorkload[w.Name]), time.Since(begin))
		for _, v := range verdicts {
			t.Logf("  %s of %s: %d operations %v", v.Checker, v.Object, v.Checked, v.Counts)
			for _, violation := range v.Violations {
				t.Errorf("%s of %s: %s", v.Checker, v.Object, violation)
			}
		}
	}
}
