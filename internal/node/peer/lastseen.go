package peer

import (
	"context"
	"fmt"
	"maps"
	"time"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/raftstore"
)

// This file detects nodes whose data directory is an old copy (invariant 8).

const (
	// lastSeenInterval is how often a node asks the members for their applied index. The other nodes may therefore fail
	// to notice a data loss that is limited to the entries applied within the last interval.
	lastSeenInterval = 10 * time.Second
	lastSeenTimeout  = 2 * time.Second

	// detectTimeout limits each step of the check that runs before raft starts. A member whose host is
	// unreachable delays startup by this long.
	detectTimeout = time.Second
)

// LastSeen returns the highest log index that another node has ever reported to this one as
// applied. It is 0 if the node has reported none or is not a member.
func (id *Identity) LastSeen(nodeID string) uint64 {
	return id.current().LastSeen[nodeID]
}

// UpdateLastSeen stores the applied indexes that other nodes have reported. A stored index never decreases. The
// indexes of former members are discarded, because node ids are never reused.
func (id *Identity) UpdateLastSeen(applied map[string]uint64, members []raftstore.Member) error {
	id.writing.Lock()
	defer id.writing.Unlock()
	if id.reset || len(members) == 0 {
		return nil // raft has not started, so the members are not known yet
	}
	var lastSeen map[string]uint64
	for _, m := range members {
		index := max(id.record.LastSeen[m.ID], applied[m.ID])
		if m.ID == id.nodeID || index == 0 {
			continue
		}
		if lastSeen == nil {
			lastSeen = make(map[string]uint64, len(members))
		}
		lastSeen[m.ID] = index
	}
	if maps.Equal(lastSeen, id.record.LastSeen) {
		return nil
	}
	next := id.record
	next.LastSeen = lastSeen
	if err := writeRecord(id.dir, next); err != nil {
		return fmt.Errorf("store applied indexes of other members: %w", err)
	}
	failpoint.Here(failpoint.FloorsKept)
	id.publish(next)
	return nil
}

// LogIndex returns the highest index that was passed to SetLogIndex.
func (id *Identity) LogIndex() uint64 {
	return id.current().LogIndex
}

// SetLogIndex stores the index that an external log has reached. It never lowers the stored index.
func (id *Identity) SetLogIndex(index uint64) error {
	return id.update(func(r *record) bool {
		changed := index > r.LogIndex
		r.LogIndex = index
		return changed
	})
}

// TrackLastSeen periodically fetches and stores the other members' applied indexes, until ctx is cancelled. It
// returns Err if this node's data turns out to be a copy, old or not. A failure to store an index is only logged,
// because the older index on disk is still valid, and a full disk should not stop a working node. Each round also
// calls ContactLeader, so that the leader learns the address of a node that has lost contact with it.
func (m *Mux) TrackLastSeen(ctx context.Context) error {
	tick := time.NewTicker(lastSeenInterval)
	defer tick.Stop()
	for {
		members := m.cfg.Members()
		applied := m.askAppliedIndexes(ctx, members)
		if err := m.cfg.Identity.UpdateLastSeen(applied, members); err != nil {
			m.cfg.Logger.Warn("cannot store the applied indexes of the other members; retrying", "err", err)
		} else if err := m.storeContacts(members); err != nil {
			m.cfg.Logger.Warn("cannot store the names of the other members; retrying", "err", err)
		}
		m.ContactLeader(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-m.failed:
			return m.Err()
		case <-tick.C:
		}
	}
}

// DetectOldCopy asks the last known members whether they have recorded a higher index for this node than its
// log contains. If so, it returns ErrOldCopy. Call it before raft starts, because raft may vote immediately,
// even for a candidate that does not know this node. DetectOldCopy also finds members that have moved, and
// returns ErrCopy if this node has moved but is still running elsewhere.
func (m *Mux) DetectOldCopy(ctx context.Context) error {
	m.search(ctx, m.cfg.Identity.knownMembers(), detectTimeout)
	return m.Err()
}

// askAppliedIndexes returns the applied index of each member that responds in time, keyed by node id.
func (m *Mux) askAppliedIndexes(ctx context.Context, members []raftstore.Member) map[string]uint64 {
	ctx, cancel := m.withTimeout(ctx, lastSeenTimeout)
	defer cancel()
	applied := make(map[string]uint64, len(members))
	m.askAll(ctx, members, func(info NodeInfo) { applied[info.NodeID] = info.Applied })
	return applied
}

// Failed returns a channel that is closed when this node's data turns out to be a copy. The node must then exit.
func (m *Mux) Failed() <-chan struct{} { return m.failed }

// Err returns an error that wraps ErrOldCopy or ErrCopy after the Failed channel is closed, and nil before then.
func (m *Mux) Err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err
}

// checkLastSeen compares the end of this node's log with the last seen index that another node has recorded for it.
// It must run after the handshake has verified the other node's identity, and before any raft traffic is exchanged.
func (m *Mux) checkLastSeen(lastSeen uint64, nodeID, address string) (responseCode, string) {
	if err := m.Err(); err != nil {
		return refusedOldCopy, "this node's data is an old copy, so it is shutting down"
	}
	if lastSeen == 0 {
		return accepted, ""
	}
	lastIndex, known := m.cfg.LastIndex()
	switch {
	case !known:
		return refusedStarting, "this node is starting and has not read its log yet"
	case lastSeen <= lastIndex:
		return accepted, ""
	}
	m.fail(fmt.Errorf("data directory %s is %w, or its disk lost acknowledged writes: its log ends at entry %d, but node %s "+
		"(%s) recorded that this node had applied entry %d. This node must not vote. Empty the directory and restart the "+
		"node with --join, which makes it a new node. Then replace the old member by running: coordctl member replace %s %s",
		m.cfg.Identity.Dir(), ErrOldCopy, lastIndex, nodeID, address, lastSeen, m.cfg.Identity.NodeID(), shell.Operand(m.cfg.Address)))
	return refusedOldCopy, fmt.Sprintf("this node's data is an old copy: its log ends at entry %d, but the node had previously applied entry %d", lastIndex, lastSeen)
}

// fail records why the node must exit. Only the first error is kept.
func (m *Mux) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err == nil {
		m.err = err
		close(m.failed)
	}
}
