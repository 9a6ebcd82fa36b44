package enginetest

import (
	"sync"
	"testing"
	"testing/synctest"

	"coordd.dev/raftstore"
)

// A Cluster is a number of nodes that use the engine under test. They are numbered from 0 and are all
// voters from the beginning.
type Cluster interface {
	// Start starts a node, for the first time, or after Kill or after its engine was closed.
	Start(node int, m raftstore.Machine) (raftstore.Engine, error)

	// Kill ends a running node as if its process had been killed: data that were not synced are lost,
	// and the other nodes get no message. The engine is closed when Kill returns.
	Kill(node int)

	// Partition divides the nodes into sides that cannot reach each other. A node on no side is alone.
	Partition(sides ...[]int)

	// Heal ends all partitions.
	Heal()
}

// A Suite describes an engine to Run.
type Suite struct {
	// New returns a cluster of n nodes that are not started yet. It registers its own cleanup.
	New func(t *testing.T, n int) Cluster

	// Bubble is true if the clusters are in memory, so that each test can run in a synctest bubble.
	Bubble bool

	// Parallel is true if the clusters share nothing that a test could use up. All tests then run at
	// once, because they mostly wait.
	Parallel bool

	// Uncut is true if the clusters cannot be partitioned. The tests that need partitions are skipped.
	Uncut bool
}

// A test is one test of the suite.
type test struct {
	name            string
	nodes           int
	needsPartitions bool
	do              func(h *harness)
}

// tests returns the suite.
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

// Run runs all tests of the suite.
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
		if s.Parallel { // t.Parallel would run no more than there are processors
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
