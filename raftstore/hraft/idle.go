package hraft

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Besides heartbeats, raft sends each follower the commit index every Config.CommitTimeout, even if it
// has not changed. This file suppresses these redundant requests, which would make up most of an idle
// cluster's messages.

const (
	// maxIdleHold is the longest time for which an idle leader suppresses its commit index. It must be
	// well below maxLeaderSilence.
	maxIdleHold = time.Second

	// settleTime is how long heartbeats must succeed on time before any request is suppressed. A
	// follower that was restarted or suspended needs two requests after staleMessageWindow; see
	// catchUpTracker.
	settleTime = time.Second
)

// An idleTracker determines whether a request would tell a follower anything new.
type idleTracker struct {
	mu        sync.Mutex
	committed uint64      // the commit index that the follower has acknowledged
	settled   time.Time   // suppression may begin at this time, settleTime after the last failure or late heartbeat
	deadline  time.Time   // when the next heartbeat response is due
	overdue   *time.Timer // fires at deadline
}

// observe records the outcome of a request. maxGap is the longest normal time between two heartbeats.
func (i *idleTracker) observe(a *raft.AppendEntriesRequest, succeeded bool, maxGap time.Duration) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if succeeded && !isHeartbeat(a) {
		i.committed = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
		return
	}
	now := time.Now()
	if !now.Before(i.deadline) {
		i.settled = now.Add(settleTime)
	}
	if !succeeded {
		maxGap = 0
	}
	i.deadline = now.Add(maxGap)
	if i.overdue == nil {
		i.overdue = time.NewTimer(maxGap)
	} else {
		i.overdue.Reset(maxGap)
	}
}

// knows reports whether the follower is responsive and knows that index is committed. If so, the
// channel receives a value when the follower stops being responsive.
func (i *idleTracker) knows(index uint64) (overdue <-chan time.Time, ok bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if now := time.Now(); i.committed != index || now.Before(i.settled) || !now.Before(i.deadline) {
		return nil, false
	}
	return i.overdue.C, true
}

// holdIfIdle blocks while the follower knows that the whole log is committed, which also stops raft's
// timer from waking the process. It reports whether the request has become obsolete.
//
// An obsolete request must not be sent, because the next entry would wait for its round trip.
// Reporting success instead commits nothing, because the request has no entries. It does renew the
// leader lease, but only if a heartbeat has already renewed the lease within the last third of
// Config.HeartbeatTimeout.
func (t *checkedTransport) holdIfIdle(id raft.ServerID, a *raft.AppendEntriesRequest) (obsolete bool) {
	if len(a.Entries) > 0 {
		return false
	}
	overdue, ok := t.leases.follower(id, a.Term).idle.knows(a.PrevLogEntry)
	if !ok {
		return false
	}
	appended, ok := t.log.endsAt(a.PrevLogEntry)
	if !ok {
		return false
	}
	select {
	case <-appended:
		return true
	case <-t.stop:
		return true
	case <-overdue:
	case <-time.After(maxIdleHold):
	}
	return !leadsIn(t.state.raft, a.Term)
}
