package e2e

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

const (
	testTimeout = 8 * time.Minute // ends a test that hangs

	// longTTL is the TTL of clients whose leases must not end.
	longTTL = time.Minute

	// awaitedTTL is the TTL of a client that must keep its session until the test kills it or its
	// cluster, after which the test waits for the end of the lease. It outlasts a stall of the machine
	// and the election that follows.
	awaitedTTL = 15 * time.Second

	// shortTTL is the TTL of a client whose lease may end earlier than the test intends.
	shortTTL = 3 * time.Second
)

func TestMain(m *testing.M) {
	if role := os.Getenv("E2E_ROLE"); role != "" {
		exitOnError(play(role))
		return
	}
	testenv.ResetSignals()
	// The tests mostly wait, so more of them can run at once than there are processors. The flag
	// -parallel still overrides this.
	exitOnError(flag.Set("test.parallel", strconv.Itoa(2*runtime.NumCPU())))
	m.Run()
}

func exitOnError(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func coorddBinary(t *testing.T) string { return daemons.BuildForTest(t, daemons.CoorddPackage) }

func coordctlBinary(t *testing.T) string { return daemons.BuildForTest(t, daemons.CoordctlPackage) }

// play runs a role in a process that startRole has started.
func play(role string) error {
	roles := map[string]func(context.Context) error{
		"attack": attack, "campaign": campaign, "consume": consume, "exclude": exclude,
		"hold traced": holdTraced, "lock both": lockBoth, "lose": lose, "take tokens": takeTokens,
	}
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := roles[role](ctx); err != nil {
		return fmt.Errorf("%s: %w", role, err)
	}
	return nil
}

// needRaft skips a test of what only the raft engine has.
func needRaft(t *testing.T) {
	t.Helper()
	if !onRaft() {
		t.Skip("the test needs the files of the raft engine")
	}
}

// needEtcd leaves a test of the etcd engine to `make test-etcd`, so that CI runs it once.
func needEtcd(t *testing.T) {
	t.Helper()
	if onRaft() {
		t.Skip("tests the etcd engine: set COORDD_ENGINE=etcd, or run make test-etcd")
	}
}

// onRaft reports whether nodes without the flag --engine use raft.
func onRaft() bool {
	engine := os.Getenv("COORDD_ENGINE")
	return engine == "" || engine == "raft"
}

// testContext builds the binaries, which may take long, and then returns a context that ends a test
// that hangs.
func testContext(t *testing.T) context.Context {
	t.Helper()
	coorddBinary(t)
	coordctlBinary(t)
	daemons.BuildForTest(t, daemons.EtcdPackage)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// waitForText calls get until the text that it returns contains want.
func waitForText(t *testing.T, want string, get func() string) {
	t.Helper()
	testenv.Eventually(t, func() error {
		if text := get(); !strings.Contains(text, want) {
			return fmt.Errorf("%q is not in: %s", want, text)
		}
		return nil
	})
}

// killLeader kills the leader of a cluster of coordd or etcd with SIGKILL, waits until another node
// leads, and starts the killed one again.
func killLeader[Node interface {
	Kill() error
	Start() error
	AwaitReady(ctx context.Context) error
}](ctx context.Context, t *testing.T, c interface {
	Leader(ctx context.Context) (Node, error)
}) {
	t.Helper()
	old, err := c.Leader(ctx)
	testenv.Must(t, err)
	testenv.Must(t, old.Kill())
	killed := time.Now()
	_, err = c.Leader(ctx)
	testenv.Must(t, err)
	t.Logf("another node led %v after the leader was killed", time.Since(killed).Round(time.Millisecond))
	testenv.Must(t, old.Start())
	testenv.Must(t, old.AwaitReady(ctx))
}

// leaderStatus returns the status of a cluster as its leader knows it.
func leaderStatus(ctx context.Context, t *testing.T, c *daemons.Cluster) *coordv1.StatusResponse {
	t.Helper()
	leader, err := c.Leader(ctx)
	testenv.Must(t, err)
	st, err := leader.AwaitStatus(ctx)
	testenv.Must(t, err)
	return st
}

// counts returns the numbers of sessions, holds and waiters in a cluster.
func counts(ctx context.Context, c *daemons.Cluster) (*coordv1.Counts, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	st, err := leader.Status(ctx)
	return st.GetCounts(), err
}

func waitForWaiters(ctx context.Context, t *testing.T, c *daemons.Cluster, n int64) {
	t.Helper()
	testenv.Eventually(t, func() error {
		got, err := counts(ctx, c)
		if err == nil && got.GetWaiters() != n {
			err = fmt.Errorf("%d calls wait, want %d", got.GetWaiters(), n)
		}
		return err
	})
}

// waitUntilEmpty waits until all sessions have ended, and with them all holds. A client that could
// not close its session in time leaves it to the end of the lease.
func waitUntilEmpty(ctx context.Context, t *testing.T, c *daemons.Cluster) {
	t.Helper()
	testenv.Eventually(t, func() error {
		n, err := counts(ctx, c)
		if err == nil && (n.GetHolds() != 0 || n.GetWaiters() != 0 || n.GetSessions() != 0) {
			err = fmt.Errorf("the cluster still has %v", n)
		}
		return err
	})
}

// dial returns a client with a TTL of longTTL, unless the options set another. At the end of the
// test it is closed without waiting for the cluster, which may not exist any more.
func dial(ctx context.Context, t *testing.T, c *daemons.Cluster, options ...client.Option) *client.Client {
	t.Helper()
	cl, err := client.Dial(ctx, c.Target(), append([]client.Option{client.WithTTL(longTTL)}, options...)...)
	testenv.Must(t, err)
	t.Cleanup(func() {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = cl.Shutdown(ended)
	})
	return cl
}

func lock(ctx context.Context, t *testing.T, c *client.Client, name string) *client.Hold {
	t.Helper()
	h, err := c.Mutex(name).LockContext(ctx)
	testenv.Must(t, err)
	return h
}

// isFree reports whether a client gets a lock without waiting. Mutex.TryLock would give up after a second.
func isFree(ctx context.Context, t *testing.T, c *client.Client, name string) bool {
	t.Helper()
	_, err := c.Mutex(name).TryLockContext(ctx)
	if !errors.Is(err, client.ErrBusy) {
		testenv.Must(t, err)
	}
	return err == nil
}

// coordctl runs coordctl on a cluster and returns what it prints on both streams.
func coordctl(ctx context.Context, t *testing.T, c *daemons.Cluster, args ...string) (string, error) {
	return run(ctx, t, append([]string{"--endpoints", c.Target(), "--timeout", "60s"}, args...)...)
}

// run runs coordctl with exactly these arguments.
func run(ctx context.Context, t *testing.T, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, coordctlBinary(t), args...).CombinedOutput()
	return string(out), err
}

// startRole starts this test binary once more, to play a role as a client of the cluster.
func startRole(ctx context.Context, t *testing.T, c *daemons.Cluster, role string, env ...string) *testenv.Process {
	t.Helper()
	return startClient(t, c, exec.CommandContext(ctx, os.Args[0]), append(env, "E2E_ROLE="+role)...)
}

func startClient(t *testing.T, c *daemons.Cluster, cmd *exec.Cmd, env ...string) *testenv.Process {
	t.Helper()
	cmd.Env = append(append(os.Environ(), "COORD_ENDPOINTS="+c.Target()), env...)
	return testenv.Start(t, cmd)
}

// waitForTest blocks a role until the test sends it a line.
func waitForTest() error {
	_, err := bufio.NewReader(os.Stdin).ReadString('\n')
	return err
}
