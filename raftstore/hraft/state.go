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
	// maxLeaderSilence is how long a node may hear no leader and still count as caught up. An idle leader
	// sends several messages a second.
	maxLeaderSilence = 2 * time.Second

	// staleMessageWindow is the time after such a silence in which messages do not count. They may have
	// waited in the buffer of a connection, with a commit index that is long out of date.
	staleMessageWindow = 300 * time.Millisecond
)

// State implements [raftstore.Engine].
func (e *Engine) State() (raftstore.State, <-chan struct{}) {
	state, changed := e.state.Get()
	if !state.Leader && e.catchUp.mayBeBehind() {
		// The next message of a leader will set this too, but it may arrive, or be published, only after this call.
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
	s.First, _ = e.cfg.LogStore.FirstIndex() // an error fails the node when raft reads the log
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

// isLeadershipChange selects the observations after which updateState must read raft's state again. Their
// content does not matter, because raft drops an observation if the channel is full.
func isLeadershipChange(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.RaftState, raft.LeaderObservation:
		return true
	}
	return false
}

// updateState keeps the state of the engine up to date, and is the only writer of it. If this node has
// failed, updateState shuts raft down.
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
			e.shutdown() // Close waits until it has ended
			return
		case <-ctx.Done():
			return
		}
	}
}

// readState reads raft's state. Terms only rise, and a node gives up its role before it enters the next
// term. If the term is the same before and after the reads, the role therefore belongs to that term.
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
			state.LeaderID = "" // this node was the leader, or would never forget it (fault 24)
		}
		state.CaughtUp = e.catchUp.update(state, e.fsm.position())
		return state
	}
}

// onAppendEntries is called with each message of a leader, before raft gets it.
func (e *Engine) onAppendEntries(a *raft.AppendEntriesRequest) {
	if a.LeaderCommitIndex > e.committed.Load() { // messages come one after the other, and Stats need not be exact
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

// fellBehind is called when this node rejects what its leader sent.
func (e *Engine) fellBehind() {
	e.catchUp.reset()
	signal(e.progress)
}

// signal sends to a channel that holds one value, unless there is one already.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// A catchUpTracker decides whether this node has applied everything that was committed when it started.
// The leader can decide this as soon as it has applied an entry of its own term, such as the barrier of
// raftstore.Log. A follower must have applied
//
//   - an entry of the leader's term, because it comes after all entries of earlier terms, and
//   - everything up to the commit index in the second message that this node got from the leader. The
//     leader may have prepared the first message before this node started, but it prepares a message only
//     after the previous one was answered.
//
// If a node hears no leader for longer than maxLeaderSilence, for example because the process was
// suspended, it has to catch up again.
type catchUpTracker struct {
	mu          sync.Mutex
	caughtUp    bool
	lastMessage time.Time // of any leader
	resumedAt   time.Time // when the last silence ended
	term        uint64    // of the leader that sent the last messages
	messages    int       // with a commit index, of that leader; at most 2
	commitIndex uint64    // in the second of these
}

// observe records a message of a leader. It returns true if update may now have another result.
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

// reset makes this node catch up again.
func (c *catchUpTracker) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.caughtUp, c.messages = false, 0
}

// mayBeBehind reports whether this node has to catch up, or has heard no leader for so long that it will have to.
func (c *catchUpTracker) mayBeBehind() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.caughtUp || !c.lastMessage.IsZero() && time.Since(c.lastMessage) > maxLeaderSilence
}

// update returns whether this node has caught up, given its state and the last entry that it applied.
func (c *catchUpTracker) update(state raftstore.State, applied position) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.caughtUp:
	case state.Leader: // but not if there is a later leader, whose message raft has yet to handle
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
