package disk_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/disk"
)

// TestNodes runs real nodes on disks with injected faults.
//
// To test power failures for a longer time, run POWER_TIME=10m go test -run Nodes/power.
// POWER_COORDD names the coordd binary to test; the default is a new build.
func TestNodes(t *testing.T) {
	if err := disk.Available(); err != nil {
		t.Skip(err)
	}
	binary := os.Getenv("POWER_COORDD")
	if binary == "" {
		binary = daemons.BuildForTest(t, daemons.CoorddPackage)
	}
	for _, test := range []struct {
		name string
		run  func(t *testing.T, binary string)
	}{
		{"snapshots", testSnapshots},
		{"kill during sync", testKillAtSync},
		{"sync fails", func(t *testing.T, binary string) { testSyncFailure(t, binary, "write log:") }},
		{"disks of a cluster fail in turn", testOneOfThree},
		{"power failures of one node", func(t *testing.T, binary string) { testPowerFailures(t, binary, 1) }},
		{"power failures of three nodes", func(t *testing.T, binary string) { testPowerFailures(t, binary, 3) }},
		{"sync fails with etcd", func(t *testing.T, binary string) { testSyncFailure(t, binary, "etcd:", "--engine", "etcd") }},
		{"power failures of one node with etcd", func(t *testing.T, binary string) { testPowerFailures(t, binary, 1, "--engine", "etcd") }},
		{"power failures of three nodes with etcd", func(t *testing.T, binary string) { testPowerFailures(t, binary, 3, "--engine", "etcd") }},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel() // the tests mostly wait
			test.run(t, binary)
		})
	}
}

// testSnapshots checks that a snapshot is complete after a power failure. The node needs it,
// because it has deleted the log before the snapshot.
func testSnapshots(t *testing.T, binary string) {
	c := newTestCluster(t, binary, 1)
	testenv.Must(t, c.cluster.Start(c.ctx))
	u := c.newUser(0)
	find := func() []string {
		names, err := filepath.Glob(filepath.Join(c.nodes[0].Data, "raft", "snapshots", "*[0-9]"))
		testenv.Must(t, err)
		return names
	}
	for len(find()) == 0 {
		u.workTimes(20)
	}
	testenv.Must(t, c.nodes[0].Kill(), c.disks[0].Crash(disk.LoseAll))
	for _, name := range find() {
		if got := contentOf(t, name); !strings.Contains(got, "meta.json={") || !strings.Contains(got, "state.bin=") {
			t.Errorf("after the power failure, snapshot %s has %.200q", name, got)
		}
	}
	testenv.Must(t, c.nodes[0].Start())
	c.awaitReady(c.nodes[0])
	u.workTimes(2 * keys)
}

// testKillAtSync kills a node during a sync of its first start. The next start finds the files of
// the first one, and must sync them again before it acknowledges anything: what it acknowledges
// must survive a power failure. With POWER_TIME, the test kills the node at every sync.
func testKillAtSync(t *testing.T, binary string) {
	// The first fault hits the sync of the data directory, the second that of the first log entry.
	moments := []disk.Fault{{Files: "."}, {Files: "*.wal"}}
	if extraTime(t) > 0 {
		c := newTestCluster(t, binary, 1)
		testenv.Must(t, c.cluster.Start(c.ctx))
		c.newUser(0).workTimes(1)
		moments = make([]disk.Fault, c.disks[0].Stats().Syncs)
		for i := range moments {
			moments[i].After = i
		}
	}
	for _, moment := range moments {
		t.Run(fmt.Sprint(moment.Files, moment.After), func(t *testing.T) {
			c := newTestCluster(t, binary, 1)
			moment.Ops, moment.Stall = disk.Sync, true
			removeFault := c.disks[0].Inject(moment)
			testenv.Must(t, c.nodes[0].Start())
			if moment.After == 0 {
				awaitFaults(t, c.disks[0], 1)
			} else { // the last syncs belong to the calls of the user, and do not come before the node is ready
				testenv.Eventually(t, func() error {
					if c.disks[0].Stats().Faults > 0 {
						return nil
					}
					return c.nodes[0].Ready(c.ctx)
				})
			}
			testenv.Must(t, c.nodes[0].Kill())
			removeFault()
			testenv.Must(t, c.nodes[0].Start())
			c.awaitReady(c.nodes[0])
			u := c.newUser(0)
			u.workTimes(keys)
			testenv.Must(t, c.nodes[0].Kill(), c.disks[0].Crash(disk.LoseAll), c.nodes[0].Start())
			c.awaitReady(c.nodes[0])
			u.workTimes(keys)
		})
	}
}

// testSyncFailure lets one sync of the log fail. The node must end and must not try the sync again,
// because the data that it should have written is lost: it can be read until the next power
// failure, but it is not on disk.
func testSyncFailure(t *testing.T, binary, says string, flags ...string) {
	c := newTestCluster(t, binary, 1, flags...)
	testenv.Must(t, c.cluster.Start(c.ctx))
	u := c.newUser(0)
	u.filling = strings.Repeat("x", 30<<10) // needs more than one page of the log
	u.workTimes(2)
	fault := disk.SyncFails("*.wal")
	fault.After = 1 // the first sync is for the lock, the second for the larger entry
	c.disks[0].Inject(fault)
	worked := make(chan error, 1)
	go func() { worked <- u.work(c.ctx) }() // returns when the node is back
	c.wantExit(c.nodes[0], "engine failed, this node cannot continue: "+says, "input/output error")
	// etcd syncs again when it closes, but does not acknowledge anything after that.
	if s := c.disks[0].Stats(); s.Retries > 0 && len(flags) == 0 {
		t.Errorf("the node repeated a sync that had failed: %+v", s)
	}
	testenv.Must(t, c.nodes[0].Start())
	c.awaitReady(c.nodes[0])
	testenv.Must(t, <-worked)
	u.workTimes(keys)
	testenv.Must(t, c.nodes[0].Kill(), c.disks[0].Crash(disk.LoseAll), c.nodes[0].Start())
	c.awaitReady(c.nodes[0])
	u.workTimes(keys)
}

// testOneOfThree lets the disk of one node after the other fail in a way that must end the node.
// The other nodes continue, and the node returns after the fault.
func testOneOfThree(t *testing.T, binary string) {
	const stallLimit = "10s" // a stall of the machine must not end the node before its disk hangs
	c := newTestCluster(t, binary, 3)
	// This is the node whose disk stalls.
	c.nodes[2].Args = append(c.nodes[2].Args, "--disk-stall-limit", stallLimit)
	testenv.Must(t, c.cluster.Start(c.ctx))
	u := c.newUser(0)
	for i, test := range []struct {
		fault disk.Fault
		says  string
	}{
		{disk.NoSpace(), "no space left on device"},
		{disk.WritesFail(), "input/output error"},
		{disk.Stalled(disk.Sync | disk.Write), "the disk has not responded for " + stallLimit},
	} {
		n := c.nodes[i]
		removeFault := c.disks[i].Inject(test.fault)
		u.workTimes(1)
		c.wantExit(n, "engine failed, this node cannot continue: write", test.says)
		u.workTimes(1)
		removeFault()
		testenv.Must(t, n.Start())
		c.awaitReady(n)
	}
	u.workTimes(keys)
}

const users = 4

// testPowerFailures cuts the power of one node or of all nodes at random moments. Each time, the
// nodes must start again by themselves, and everything that they acknowledged must still be there.
func testPowerFailures(t *testing.T, binary string, nodes int, flags ...string) {
	c := newTestCluster(t, binary, nodes, flags...)
	testenv.Must(t, c.cluster.Start(c.ctx))
	c.dial()
	held, err := c.client.Mutex("held").LockContext(c.ctx)
	testenv.Must(t, err)

	working, stop := context.WithCancel(c.ctx)
	var all sync.WaitGroup
	defer all.Wait()
	defer stop()
	for id := range users {
		u := c.newUser(id)
		if id == 0 && extraTime(t) > 0 {
			u.filling = strings.Repeat("x", 30<<10)
		}
		all.Go(func() {
			for working.Err() == nil {
				if err := u.work(c.ctx); err != nil {
					t.Errorf("user %d: %v", id, err)
					return
				}
			}
		})
	}
	until := time.Now().Add(extraTime(t))
	for round := 0; (round < testenv.Size(2, 5) || time.Now().Before(until)) && !t.Failed(); round++ {
		c.failPower()
	}
	stop()
	all.Wait()
	if err := held.Err(); err != nil {
		t.Errorf("the lock that was held during all power failures: %v", err)
	}
	testenv.Must(t, held.Unlock(c.ctx))
	t.Logf("the cluster acknowledged %d ops", c.acknowledged.Load())
}

// failPower waits until the users have done some more ops. It then cuts the power of one node or of
// all nodes, or only kills them, and waits until they are ready again.
func (c *testCluster) failPower() {
	c.awaitOps(c.acknowledged.Load() + c.random.Int64N(400))
	first, last := 0, len(c.nodes)
	if c.random.IntN(3) > 0 {
		first = c.random.IntN(len(c.nodes))
		last = first + 1
	}
	for range 1 + c.random.IntN(2) { // the second failure hits nodes that are starting
		for i := first; i < last; i++ {
			c.stopNode(i)
		}
		for i := first; i < last; i++ {
			if c.random.IntN(4) > 0 {
				testenv.Must(c.t, c.disks[i].Crash(disk.Loss(1+c.random.IntN(2))))
			}
			testenv.Must(c.t, c.nodes[i].Start())
		}
		// The next failure hits any moment of the start.
		moment := time.NewTimer(time.Duration(c.random.IntN(300)) * time.Millisecond)
		<-moment.C
	}
	for _, n := range c.nodes[first:last] {
		c.awaitReady(n)
	}
}

// stopNode ends a node: in one of four cases by a failed sync, if the node syncs within a second,
// and otherwise by SIGKILL.
func (c *testCluster) stopNode(i int) {
	c.t.Helper()
	if c.random.IntN(4) == 0 {
		fault := disk.SyncFails("")
		fault.After = c.random.IntN(30)
		removeFault := c.disks[i].Inject(fault)
		timer := time.NewTimer(time.Second)
		select {
		case <-c.nodes[i].Done():
		case <-timer.C:
		}
		removeFault()
	}
	if c.nodes[i].PID() != 0 {
		_ = c.nodes[i].Signal(syscall.SIGKILL) // fails if the node has just ended
	}
	_, err := c.nodes[i].AwaitExit(c.ctx)
	testenv.Must(c.t, err)
}

func (c *testCluster) awaitOps(ops int64) {
	c.t.Helper()
	testenv.Eventually(c.t, func() error {
		if c.t.Failed() {
			c.t.FailNow()
		}
		if done := c.acknowledged.Load(); done < ops {
			return fmt.Errorf("the users did %d ops, want %d", done, ops)
		}
		return nil
	})
}

func TestMain(m *testing.M) {
	if dir := os.Getenv("DISK_TERMS"); dir != "" {
		if err := openStores(dir, os.Getenv("DISK_RAISE") != ""); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// openStores opens the stores of a node and prints its term. With raise, it then stores the next
// term.
func openStores(dir string, raise bool) error {
	d, err := hraft.OpenDisk(dir, nil)
	if err != nil {
		return err
	}
	key := []byte("CurrentTerm")
	term, err := d.StableStore.GetUint64(key)
	if err != nil {
		return err
	}
	fmt.Println(term)
	if raise {
		err = d.StableStore.SetUint64(key, term+1)
	}
	return errors.Join(err, d.Close())
}

// A node must not vote twice in one term. The term with which it starts must therefore be on disk,
// even if the sync that should have written it failed and ended the previous process.
func TestTermSurvives(t *testing.T) {
	f, at := mountDisk(t)
	start := func(env ...string) (term int, err error) {
		child := exec.Command(os.Args[0])
		child.Env = slices.Concat(os.Environ(), []string{"DISK_TERMS=" + filepath.Join(at, "raft")}, env)
		out, err := child.Output()
		if err == nil {
			_, err = fmt.Sscan(string(out), &term)
		}
		return term, err
	}
	_, err := start("DISK_RAISE=1")
	testenv.Must(t, err)
	for failed := 0; ; failed++ {
		fault := disk.SyncFails("wal-meta.db")
		fault.After = failed
		removeFault := f.Inject(fault)
		_, err := start("DISK_RAISE=1")
		removeFault()
		if err == nil { // all syncs have been tested
			if failed < 2 {
				t.Errorf("raising the term took only %d syncs, want at least 2", failed)
			}
			return
		}
		began, err := start()
		testenv.Must(t, err, f.Crash(disk.LoseAll))
		if again, err := start(); err != nil || again < began {
			t.Errorf("after failed sync %d the node started with term %d, but after a power failure with term %d, %v", failed, began, again, err)
		}
	}
}
