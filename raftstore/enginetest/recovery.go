package enginetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"coordd.dev/raftstore"
)

// All nodes are killed at once. The commands that had succeeded survive.
func testRestartAll(h *harness) {
	stop := h.startLoad()
	for range h.rounds() {
		for range 5 {
			h.commit()
		}
		for _, n := range h.running() {
			h.kill(n.number)
		}
		for i := range h.nodes {
			h.start(i)
		}
		h.awaitLeader()
	}
	stop()
	h.checkAll()
}

// A restarted node reports that it has caught up only after applying all commands that succeeded earlier.
func testCaughtUp(h *harness) {
	for range h.rounds() {
		leader := h.commit()
		late := allExcept(h, leader.number)[0]
		h.kill(late)
		for range 20 {
			h.commit()
		}
		succeeded := h.succeeded()
		n := h.start(late)
		h.awaitCaughtUp(n)
		h.wantApplied(n, succeeded)
	}
	h.checkAll()
}

func (h *harness) awaitCaughtUp(n *node) {
	h.t.Helper()
	deadline := time.After(patience)
	for {
		state, changed := n.engine.State()
		if state.CaughtUp {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			h.t.Fatalf("node %d has not caught up after %v: %+v", n.number, patience, state)
		}
	}
}

// takeSnapshots takes a snapshot on each node, once the node has applied all commands that succeeded
// earlier. If the engine shares one log among all nodes, only the leader takes a snapshot, and it must
// remain the leader until it is done.
func (h *harness) takeSnapshots(nodes []*node) {
	h.t.Helper()
	succeeded := len(h.succeeded())
	ctx, cancel := context.WithTimeout(h.t.Context(), patience)
	defer cancel()
	h.withStableLeader(func(leader *node) error {
		term := leader.leadingTerm()
		for _, n := range nodes {
			h.awaitCommands(n, succeeded)
			if err := n.engine.Snapshot(ctx); err != nil {
				return fmt.Errorf("snapshot on node %d: %w: %w", n.number, raftstore.ErrUnknown, err)
			}
		}
		if term == 0 || leader.leadingTerm() != term {
			return raftstore.ErrNotLeader
		}
		return nil
	})
}

// Nodes start from a snapshot and the entries after it.
func testSnapshot(h *harness) {
	stop := h.startLoad()
	for range h.rounds() {
		for range 20 {
			h.commit()
		}
		h.takeSnapshots(h.running())
		for range 5 {
			h.commit()
		}
		for _, n := range h.running() {
			h.kill(n.number)
		}
		for i := range h.nodes {
			if n := h.start(i); n.machine.restored() == 0 {
				h.t.Errorf("node %d did not restore its snapshot", i)
			}
		}
	}
	stop()
	h.checkAll()
}

// A node that was down while the log was truncated catches up from a snapshot.
func testSlowFollower(h *harness) {
	late := allExcept(h, h.awaitLeader().number)[0]
	h.kill(late)
	for range 30 {
		h.commit()
	}
	h.takeSnapshots(h.running())
	n := h.start(late)
	h.checkAll()
	if n.machine.restored() == 0 {
		h.t.Error("the follower caught up without a snapshot")
	}
	h.kill(late)
	h.start(late)
	h.checkAll()
}

// A node that was partitioned while the log was truncated catches up from a snapshot.
func testCutOffFollower(h *harness) {
	leader := h.awaitLeader()
	late := allExcept(h, leader.number)[0]
	h.cluster.Partition(allExcept(h, late))
	// A message that was sent before the partition can still reach the partitioned node. Commit more entries than fit
	// in one message, so that the node falls behind even then.
	for range 200 {
		h.commit(late)
	}
	h.takeSnapshots(slices.DeleteFunc(h.running(), func(n *node) bool { return n.number == late }))
	h.cluster.Heal()
	h.checkAll()
	if h.nodes[late].machine.restored() == 0 {
		h.t.Error("the follower caught up without a snapshot")
	}
}

// A node that cannot decode an entry stops and applies neither this entry nor a later one.
func testDamagedEntry(h *harness) {
	h.wantNodesStop(raftstore.ErrEntryDamaged, func(leader *node) error {
		state, _ := leader.engine.State()
		data := raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term, Commands: [][]byte{[]byte("lost")}})
		data[len(data)-1] ^= 1
		_, _, err := leader.engine.Append(h.t.Context(), data)
		return err
	})
}

// A node whose state machine rejects an entry also stops.
func testRefusedEntry(h *harness) {
	h.wantNodesStop(errPoison, func(leader *node) error {
		_, _, err := leader.log.Propose(h.t.Context(), []byte(poison))
		return err
	})
}

// wantNodesStop checks that the nodes fail with the given error once an entry is committed. It calls
// appendEntry on the leader, and retries on the next leader if leadership changes before the entry is
// committed.
func (h *harness) wantNodesStop(want error, appendEntry func(leader *node) error) {
	h.t.Helper()
	h.commit()
	h.withStableLeader(func(leader *node) error {
		err := appendEntry(leader)
		if !errors.Is(err, raftstore.ErrUnknown) && !h.leaderMayHaveChanged(err) {
			h.t.Errorf("append: %v", err)
		}
		if h.commitsAgain() {
			return fmt.Errorf("the nodes continue: %w", err)
		}
		return nil
	})
	h.wantMajorityFailed(want)
}

// commitsAgain waits until a node fails or a new command is committed, and reports whether the command was committed.
// A true result means that the outcome of every earlier entry is final: either all surviving nodes have applied the
// entry, or it will never be applied.
func (h *harness) commitsAgain() bool {
	h.t.Helper()
	failed := h.failures()
	for {
		n := h.awaitLeaderWhere(failed, func(n *node, _ uint64) bool { return n.engine.Err() == nil })
		if n == nil {
			return false
		}
		if o := h.propose(h.t.Context(), n); o.err == nil {
			return true
		}
	}
}

// failures returns a channel that receives each running node when it fails.
func (h *harness) failures() <-chan *node {
	failed := make(chan *node, len(h.nodes))
	for _, n := range h.running() {
		go func() {
			select {
			case <-n.engine.Failed():
				failed <- n
			case <-h.t.Context().Done():
			}
		}()
	}
	return failed
}

// wantMajorityFailed waits until a majority of the nodes have failed with the given error, and checks
// what they applied. The others may never learn that the entry is committed.
func (h *harness) wantMajorityFailed(want error) {
	h.t.Helper()
	deadline := time.After(patience)
	failed := h.failures()
	for range len(h.nodes)/2 + 1 {
		select {
		case n := <-failed:
			if err := n.engine.Err(); !errors.Is(err, want) {
				h.t.Errorf("node %d failed with %v", n.number, err)
			}
			if o := h.propose(h.t.Context(), n); o.err == nil {
				h.t.Errorf("node %d has failed, but still commits commands", n.number)
			}
			h.checkResults(n.machine.current().Commands)
		case <-deadline:
			h.t.Fatalf("fewer than a majority of the nodes have failed after %v", patience)
		}
	}
}

// Random faults hit random nodes. No caller gets a wrong result, and the cluster eventually recovers.
func testChaos(h *harness) {
	seed := rand.Uint64()
	h.t.Logf("seed %d", seed)
	c := &chaos{h, rand.New(rand.NewPCG(seed, 0))}
	stop := h.startLoad()
	for range 40 {
		c.step()
		<-time.After(time.Duration(c.IntN(1000)) * time.Millisecond)
	}
	h.cluster.Heal()
	for i, n := range h.nodes {
		if n == nil {
			h.start(i)
		}
	}
	stop()
	h.checkAll()
}

// chaos injects faults that are determined by a seed.
type chaos struct {
	*harness
	*rand.Rand
}

func (c *chaos) step() {
	i := c.IntN(len(c.nodes))
	n := c.nodes[i]
	switch what := c.IntN(7); {
	case what == 0:
		c.cluster.Heal()
	case what == 1:
		c.cluster.Partition(allExcept(c.harness, i))
	case n == nil:
		c.start(i)
	case what == 2:
		c.kill(i)
	case what == 3 && n.machine.current().Entries > 0:
		// Ignore the error. Snapshot may fail, for example if there are no new entries.
		_ = n.engine.Snapshot(c.t.Context())
	case what == 4:
		_ = n.engine.Transfer(c.t.Context(), "")
	}
}
