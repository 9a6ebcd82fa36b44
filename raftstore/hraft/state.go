package hraft

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

const (
	// maxLeaderSilence is how long a node can go without hearing from a leader and still count as caught up.
	// Even an idle leader sends several messages per second.
	maxLeaderSilence = 2 * time.Second

	// staleMessageWindow is how long catchUpTracker ignores messages after a silence longer than maxLeaderSilence.
	// Those messages may have been waiting in a connection's buffer, so their commit index may be far out of date.
	staleMessageWindow = 300 * time.Millisecond
)

// State implements [raftstore.Engine].
func (e *Engine) State() (raftstore.State, <-chan struct{}) {
	state, changed := e.state.Get()
	if !state.Leader && e.catchUp.mayBeBehind() {
		// Clear CaughtUp here, because it may be stale. The leader's next message also clears it, but that message
		// might not have arrived yet, or its effect might not have been published.
		state.CaughtUp = false
	}
	return state, changed
}

// Trouble implements [raftstore.Engine]. It returns an error if this node is a follower whose disk is
// full, or that has not heard from its leader recently. The latter can happen after the process is
// suspended: the node still has a leader on record, but might have missed commits.
func (e *Engine) Trouble() error {
	if full := e.transport.space.trouble.Load(); full != nil && e.raft.State() != raft.Leader {
		return *full
	}
	_, leader := e.raft.LeaderWithID()
	contact := e.raft.LastContact()
	if leader == "" || e.raft.State() != raft.Follower || contact.IsZero() || time.Since(contact) <= maxLeaderSilence {
		return nil
	}
	return fmt.Errorf("last heard from the leader %v ago", time.Since(contact).Round(time.Second))
}

// Stats implements [raftstore.Engine].
func (e *Engine) Stats() raftstore.Stats {
	s := raftstore.Stats{Last: e.raft.LastIndex()}
	s.First, _ = e.cfg.LogStore.FirstIndex() // any error makes the node fail when raft next reads the log
	if committed, applied := max(e.raft.CommitIndex(), e.committed.Load()), e.fsm.position().index; committed > applied {
		s.Behind = committed - applied
	}
	if newest, err := e.cfg.SnapshotStore.List(); err == nil && len(newest) > 0 {
		s.SnapshotBytes, s.SnapshotTime = newest[0].Size, snapshotTime(newest[0].ID)
	}
	s.Snapshot, _ = strconv.ParseUint(e.raft.Stats()["last_snapshot_index"], 10, 64)
	if e.cfg.Size != nil {
		s.Bytes = e.cfg.Size()
	}
	return s
}

// snapshotTime returns when a snapshot was taken. raft's stores name each one TERM-INDEX-MILLISECONDS.
func snapshotTime(id string) time.Time {
	millis, err := strconv.ParseInt(id[strings.LastIndexByte(id, '-')+1:], 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMilli(millis)
}

// isLeadershipChange selects the observations after which updateState must read raft's state again. updateState uses
// an observation only as a wakeup and ignores its content, because raft drops observations when the channel is full.
func isLeadershipChange(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.RaftState, raft.LeaderObservation:
		return true
	}
	return false
}

// updateState keeps e.state up to date, and is its only writer. If this node fails, updateState shuts
// raft down.
func (e *Engine) updateState(ctx context.Context) {
	defer func() {
		state, _ := e.state.Get()
		e.state.Set(raftstore.State{Term: state.Term, CaughtUp: state.CaughtUp})
	}()
	for {
		e.timeouts.update()
		e.state.Set(e.readState())
		select {
		case <-e.observations:
		case <-e.progress:
		case <-e.failure.failed:
			e.cfg.Logger.Error("raft failed; shutting down", "error", e.failure.get())
			// Close the connections first: raft sends heartbeats even while its disk hangs, and another node
			// can take over only when they stop.
			if err := e.transport.Close(); err != nil {
				e.cfg.Logger.Warn("cannot close the transport", "error", err)
			}
			e.drain()
			e.shutdown() // Close waits for the shutdown to finish
			return
		case <-ctx.Done():
			return
		}
	}
}

// readState returns a consistent view of raft's state. Terms only increase, and a node gives up its role
// before it enters the next term. If the term is the same before and after the other reads, the role
// therefore belongs to that term.
func (e *Engine) readState() raftstore.State {
	for {
		term := e.raft.CurrentTerm()
		role := e.raft.State()
		leader := role == raft.Leader
		_, id := e.raft.LeaderWithID()
		if e.raft.CurrentTerm() != term {
			continue
		}
		state := raftstore.State{Term: term, Leader: leader, LeaderID: string(id)}
		switch {
		case leader:
			state.LeaderID = e.cfg.LocalID
		case state.LeaderID == e.cfg.LocalID, role == raft.Candidate:
			state.LeaderID = "" // outdated: this node has stepped down, or is a candidate that remembers an old leader (fault 24)
		}
		state.CaughtUp = e.catchUp.update(state, e.fsm.position())
		return state
	}
}

// onAppendEntries is called for each AppendEntries request, before raft receives it.
func (e *Engine) onAppendEntries(a *raft.AppendEntriesRequest) {
	// A separate Load and Store suffice, because requests are handled one at a time and Stats need not be exact.
	if a.LeaderCommitIndex > e.committed.Load() {
		e.committed.Store(a.LeaderCommitIndex)
	}
	e.timeouts.observeLeader(a)
	if e.catchUp.observe(a) {
		signal(e.progress)
	}
}

// onApplied is called by the goroutine that drives the Machine, with the size of the entries that it
// applied.
func (e *Engine) onApplied(size int64) {
	if !e.catchUp.isCaughtUp() {
		signal(e.progress)
	}
	e.checkLogSize(size)
	e.checkRoom(size)
}

// fellBehind marks this node as not caught up. It is called when the node rejects the leader's entries or snapshot.
func (e *Engine) fellBehind() {
	e.catchUp.reset()
	signal(e.progress)
}

// signal does a non-blocking send on a channel with a buffer of one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// A catchUpTracker decides whether this node has applied everything that was committed before the node
// started. A leader is caught up once it has applied an entry from its own term, such as raftstore.Log's
// barrier. A follower must have applied both of the following:
//
//   - An entry from the leader's term, because such an entry comes after all entries from earlier terms.
//   - All entries up to the commit index in the leader's second message to this node. The leader may
//     have prepared the first message before this node started, but it prepares the second only after
//     receiving the response to the first.
//
// If a node does not hear from a leader for longer than maxLeaderSilence, for example because its
// process was suspended, it must catch up again.
type catchUpTracker struct {
	mu          sync.Mutex
	caughtUp    bool
	lastMessage time.Time // time of the last message from any leader
	resumedAt   time.Time // when the last silence ended
	term        uint64    // term of the leader that sent the latest messages
	messages    int       // number of messages with a commit index from that leader; at most 2
	commitIndex uint64    // commit index in the second of those messages
}

// observe records a message from a leader. It returns true if the result of update may have changed.
func (c *catchUpTracker) observe(a *raft.AppendEntriesRequest) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	fellBehind := false
	if (c.caughtUp || !c.lastMessage.IsZero()) && now.Sub(c.lastMessage) > maxLeaderSilence {
		fellBehind = c.caughtUp
		c.caughtUp, c.messages, c.resumedAt = false, 0, now
	}
	c.lastMessage = now
	if a.Term > c.term {
		c.term, c.messages = a.Term, 0
	}
	if a.LeaderCommitIndex == 0 {
		return fellBehind // a heartbeat has no commit index
	}
	if c.caughtUp || a.Term < c.term || c.messages == 2 || now.Sub(c.resumedAt) < staleMessageWindow {
		return fellBehind
	}
	c.messages++
	c.commitIndex = a.LeaderCommitIndex
	return fellBehind || c.messages == 2
}

// reset marks this node as not caught up.
func (c *catchUpTracker) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.caughtUp, c.messages = false, 0
}

// mayBeBehind reports whether this node is not caught up, or has not heard from a leader for longer than
// maxLeaderSilence.
func (c *catchUpTracker) mayBeBehind() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.caughtUp || !c.lastMessage.IsZero() && time.Since(c.lastMessage) > maxLeaderSilence
}

// update recomputes whether this node has caught up, given its state and the last entry that it applied, and returns
// the result.
func (c *catchUpTracker) update(state raftstore.State, applied position) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.caughtUp:
	case state.Leader: // not caught up if the tracker has seen a newer term than raft has
		c.caughtUp = applied.term == state.Term && c.term <= state.Term
	case c.messages == 2:
		c.caughtUp = applied.term >= c.term && applied.index >= c.commitIndex
	}
	return c.caughtUp
}

func (c *catchUpTracker) isCaughtUp() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.caughtUp
}
