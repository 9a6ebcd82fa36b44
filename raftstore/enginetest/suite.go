package enginetest

import (
	"sync"
	"testing"
	"testing/synctest"

	"coordd.dev/raftstore"
)

// A Cluster is a set of nodes running the engine under test. Nodes are numbered from 0, and all of
// them start as voters.
type Cluster interface {
	// Start starts a node, or restarts one that was killed or whose engine was closed.
	Start(node int, m raftstore.Machine) (raftstore.Engine, error)

	// Kill simulates a crash of a running node: unsynced data is lost, and the other nodes are not
	// notified. It closes the engine before returning.
	Kill(node int)

	// Partition splits the nodes into groups that cannot reach each other. Any node that is not listed
	// is isolated.
	Partition(sides ...[]int)

	// Heal removes all network partitions.
	Heal()
}

// A Suite configures the conformance tests for an engine.
type Suite struct {
	// New returns a cluster of n nodes without starting them. It must register any cleanup with t.
	New func(t *testing.T, n int) Cluster

	// Bubble runs each test in a testing/synctest bubble. Set it only if the clusters run entirely in
	// memory.
	Bubble bool

	// Parallel runs all tests concurrently. This is faster, because the tests spend most of their time
	// waiting. Do not set Parallel if the test clusters compete for a limited resource.
	Parallel bool

	// Uncut skips the tests that require network partitions. Set it if the clusters cannot be
	// partitioned.
	Uncut bool
}

type test struct {
	name            string
	nodes           int
	needsPartitions bool
	do              func(h *harness)
}

// tests returns all tests in the suite.
func tests() []test {
	return []test{
		{"TotalOrder", 3, false, testTotalOrder},
		{"SubmitOrder", 3, false, testSubmitOrder},
		{"Members", 3, false, testMembers},
		{"Changes", 3, false, testChanges},
		{"Clock", 3, false, testClock},
		{"OtherTerm", 3, false, testOtherTerm},
		{"Barrier", 3, false, testBarrier},
		{"Transfer", 3, false, testTransfer},
		{"Deposed", 3, true, testDeposed},
		{"LostBatch", 3, true, testLostBatch},
		{"Flapping", 3, true, testFlapping},
		{"CloseLog", 3, true, testCloseLog},
		{"Confirm", 3, false, testConfirm},
		{"ConfirmAlone", 1, false, testConfirm},
		{"ConfirmDeposed", 3, true, testConfirmDeposed},
		{"ConfirmLateAnswers", 3, true, testConfirmLateAnswers},
		{"RestartAll", 3, false, testRestartAll},
		{"RestartAlone", 1, false, testRestartAll},
		{"CaughtUp", 3, false, testCaughtUp},
		{"Snapshot", 3, false, testSnapshot},
		{"SnapshotAlone", 1, false, testSnapshot},
		{"SlowFollower", 3, false, testSlowFollower},
		{"CutOffFollower", 3, true, testCutOffFollower},
		{"Chaos", 3, true, testChaos},
		{"Chaos5", 5, true, testChaos},
		{"DamagedEntry", 3, false, testDamagedEntry},
		{"RefusedEntry", 3, false, testRefusedEntry},
	}
}

// Run runs the conformance tests as subtests of t.
func (s Suite) Run(t *testing.T) {
	var running sync.WaitGroup
	defer running.Wait()
	for _, test := range tests() {
		if test.needsPartitions && s.Uncut {
			continue
		}
		run := func() {
			t.Run(test.name, func(t *testing.T) {
				if s.Bubble {
					synctest.Test(t, func(t *testing.T) { s.run(t, test) })
					return
				}
				s.run(t, test)
			})
		}
		if s.Parallel { // t.Parallel would limit the concurrency to the number of CPUs
			running.Go(run)
			continue
		}
		run()
	}
}

func (s Suite) run(t *testing.T, test test) {
	h := newHarness(t, s.New(t, test.nodes), test.nodes, s.Bubble)
	h.startAll()
	h.awaitMembers()
	test.do(h)
}
