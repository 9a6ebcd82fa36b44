package enginetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"coordd.dev/raftstore"
)

// By the time a node reports that it is the leader, it has applied all commands that succeeded earlier.
func testBarrier(h *harness) {
	stop := h.startLoad()
	for range h.rounds() {
		leader := h.commit()
		h.kill(leader.number)
		succeeded := h.succeeded()
		next := h.awaitLeader()
		h.wantApplied(next, succeeded)
		h.start(leader.number)
	}
	stop()
	h.checkAll()
}

// Transfer moves leadership to another node. It fails on any node other than the leader.
func testTransfer(h *harness) {
	stop := h.startLoad()
	ctx, cancel := context.WithTimeout(h.t.Context(), patience)
	defer cancel()
	h.withStableLeader(func(leader *node) error {
		term := leader.leadingTerm()
		for _, n := range h.running() {
			if n == leader {
				continue
			}
			// Outside a bubble, this node may have become the leader by now.
			if err := n.engine.Transfer(ctx, ""); h.bubble && !errors.Is(err, raftstore.ErrNotLeader) {
				h.t.Errorf("transfer from a follower: %v", err)
			}
		}
		if err := leader.engine.Transfer(ctx, ""); err != nil {
			return err
		}
		next := h.awaitLeaderWhere(nil, func(_ *node, t uint64) bool { return t > term })
		if next == leader {
			return fmt.Errorf("%w: the old leader won the election", raftstore.ErrNotLeader)
		}
		return nil
	})
	stop()
	h.checkAll()
}

// submissions collects the results of several commands, in arrival order.
type submissions struct {
	mu      sync.Mutex
	results []commandResult
	pending sync.WaitGroup
}

func (a *submissions) submit(h *harness, n *node) string {
	a.pending.Add(1)
	return h.submit(n, func(o commandResult) {
		a.mu.Lock()
		a.results = append(a.results, o)
		a.mu.Unlock()
		a.pending.Done()
	})
}

// A partitioned leader cannot commit. The commands that it has already written have an unknown
// outcome, and the others are rejected.
func testDeposed(h *harness) {
	h.withStableLeader(func(leader *node) error {
		if o := h.propose(h.t.Context(), leader); o.err != nil {
			return o.err
		}
		h.cluster.Partition(allExcept(h, leader.number))
		defer h.cluster.Heal()
		var got submissions
		got.submit(h, leader) // this command is proposed immediately; the others are queued
		for range 100 {
			got.submit(h, leader)
		}
		got.pending.Wait()
		if err := h.checkCutOff(got.results); err != nil {
			return err
		}
		h.commit(leader.number)
		if lead, _ := leader.log.Leadership(); lead.Leading {
			h.t.Errorf("the node that is cut off still leads: %+v", lead)
		}
		if o := h.propose(h.t.Context(), leader); !errors.Is(o.err, raftstore.ErrNotLeader) {
			h.t.Errorf("the node that is cut off answers a command with %v, want ErrNotLeader", o.err)
		}
		return nil
	})
	h.checkAll()
}

// checkCutOff checks the results from a partitioned leader: the first ones must be ErrUnknown, and all the rest must
// be ErrNotLeader. If no result is ErrUnknown, the node had already lost leadership before the partition, and
// checkCutOff returns an error.
func (h *harness) checkCutOff(outcomes []commandResult) error {
	unknown := 0
	for i, o := range outcomes {
		switch {
		case errors.Is(o.err, raftstore.ErrUnknown) && unknown == i:
			unknown++
		case errors.Is(o.err, raftstore.ErrNotLeader) && !errors.Is(o.err, raftstore.ErrUnknown):
		default:
			h.t.Errorf("command %d was answered with %v", i, o.err)
		}
	}
	if unknown == 0 {
		return fmt.Errorf("%w: no command has an unknown outcome", raftstore.ErrNotLeader)
	}
	return nil
}

// allExcept returns the numbers of all nodes except one.
func allExcept(h *harness, except int) []int {
	var numbers []int
	for i := range h.nodes {
		if i != except {
			numbers = append(numbers, i)
		}
	}
	return numbers
}

// One goroutine submits commands to a leader, which is then partitioned. The cluster applies a
// prefix of the commands.
func testLostBatch(h *harness) {
	for range 3 {
		leader := h.awaitLeader()
		var got submissions
		var commands []string
		for i := range 300 {
			if i == 150 {
				h.cluster.Partition(allExcept(h, leader.number))
			}
			commands = append(commands, got.submit(h, leader))
			if i%10 == 0 {
				h.pause(h.t.Context())
			}
		}
		got.pending.Wait()
		h.awaitLeader(leader.number)
		h.cluster.Heal()
		h.checkAll()
		h.wantPrefixApplied(commands)
	}
}

// wantPrefixApplied checks that the applied commands are a prefix of the submitted ones, in the
// same order.
func (h *harness) wantPrefixApplied(commands []string) {
	h.t.Helper()
	places := make(map[string]int)
	for i, c := range h.awaitLeader().machine.current().Commands {
		places[c] = i
	}
	last, missing := -1, ""
	for _, c := range commands {
		place, applied := places[c]
		switch {
		case !applied:
			missing = c
		case missing != "":
			h.t.Errorf("%s was applied, although %s before it was not", c, missing)
		case place < last:
			h.t.Errorf("%s was applied before one that was submitted earlier", c)
		}
		if applied {
			last = place
		}
	}
}

// The leader changes repeatedly under load, through partitions, crashes and transfers.
func testFlapping(h *harness) {
	stop := h.startLoad()
	for i := range 9 {
		leader := h.awaitLeader()
		switch i % 3 {
		case 0:
			h.cluster.Partition(allExcept(h, leader.number))
			h.commit(leader.number)
			h.cluster.Heal()
		case 1:
			h.kill(leader.number)
			h.commit()
			h.start(leader.number)
		case 2:
			// Ignore the error. If the transfer fails, the old leader must still be able to commit.
			_ = leader.engine.Transfer(h.t.Context(), "")
			h.commit()
		}
	}
	stop()
	h.checkAll()
}

// Close fails all pending commands with either ErrUnknown or ErrClosed.
func testCloseLog(h *harness) {
	leader := h.awaitLeader()
	h.cluster.Partition(allExcept(h, leader.number))
	var got submissions
	for range 100 {
		got.submit(h, leader)
	}
	if err := leader.log.Close(); err != nil {
		h.t.Errorf("close: %v", err)
	}
	got.pending.Wait()
	for i, o := range got.results {
		if !errors.Is(o.err, raftstore.ErrUnknown) && !errors.Is(o.err, raftstore.ErrClosed) {
			h.t.Errorf("command %d was answered with %v", i, o.err)
		}
	}
	if o := h.propose(h.t.Context(), leader); !errors.Is(o.err, raftstore.ErrClosed) {
		h.t.Errorf("propose on a closed log: %v", o.err)
	}
	h.cluster.Heal()
	h.kill(leader.number)
	h.start(leader.number)
	h.checkAll()
}

// Under load, a follower is removed, added back as a non-voter, promoted, and then made the leader.
// Only the leader can make these changes, and each one is idempotent.
func testChanges(h *harness) {
	stop := h.startLoad()
	ctx, cancel := context.WithTimeout(h.t.Context(), patience)
	defer cancel()
	state, _ := h.awaitLeader().engine.State()
	members := h.awaitLeader().engine.Members()
	m := members[slices.IndexFunc(members, func(m raftstore.Member) bool { return m.ID != state.LeaderID })]
	without := m
	without.Voter = false
	for _, step := range []struct {
		do   func(raftstore.Engine) error
		want *raftstore.Member
	}{
		{func(e raftstore.Engine) error { return e.RemoveMember(ctx, m.ID) }, nil},
		{func(e raftstore.Engine) error { return e.SetMember(ctx, without) }, &without},
		{func(e raftstore.Engine) error { return e.SetMember(ctx, m) }, &m},
		{func(e raftstore.Engine) error { return e.SetMember(ctx, without) }, &m}, // SetMember never demotes a voter
	} {
		h.withStableLeader(func(leader *node) error { return h.changeMember(leader, m.ID, step.do, step.want) })
	}
	h.withStableLeader(func(leader *node) error {
		if err := leader.engine.Transfer(ctx, "nobody"); !errors.Is(err, raftstore.ErrNoVoter) {
			return fmt.Errorf("transfer to nobody: %w", err)
		}
		state, _ := leader.engine.State()
		if state.LeaderID == m.ID {
			return nil
		}
		if err := leader.engine.Transfer(ctx, m.ID); err != nil {
			return err
		}
		// Outside a bubble, the new leader may stall, and the old one may be elected again.
		next := h.awaitLeaderWhere(nil, func(n *node, term uint64) bool { return n != leader || !h.bubble && term > state.Term })
		if state, _ := next.engine.State(); h.bubble && state.LeaderID != m.ID {
			h.t.Errorf("%s leads, want %s", state.LeaderID, m.ID)
		}
		return nil
	})
	stop()
	h.checkAll()
}

// changeMember makes a change twice on the leader, and checks that other nodes reject it.
func (h *harness) changeMember(leader *node, id string, do func(raftstore.Engine) error, want *raftstore.Member) error {
	for _, n := range h.running() {
		if n == leader || !h.bubble { // outside a bubble, n may have become the leader by now
			continue
		}
		if err := do(n.engine); !errors.Is(err, raftstore.ErrNotLeader) {
			h.t.Errorf("change on a follower: %v", err)
		}
	}
	for range 2 {
		if err := do(leader.engine); err != nil {
			return fmt.Errorf("change member %s: %w", id, err)
		}
	}
	var got *raftstore.Member
	for _, m := range leader.engine.Members() {
		if m.ID == id {
			got = &m
		}
	}
	if (got == nil) != (want == nil) || got != nil && *got != *want {
		// Outside a bubble, the node may have stalled, lost its lease and rejoined.
		return fmt.Errorf("%w: the leader has member %+v, want %+v", raftstore.ErrUnknown, got, want)
	}
	return nil
}
