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
	// maxIdleHold is the longest time that an idle leader goes without sending its commit index. It must be well
	// below maxLeaderSilence.
	maxIdleHold = time.Second

	// settleTime is how long heartbeats must succeed without delay before any request is suppressed. The wait lets a
	// follower catch up after a restart or suspension. Its catchUpTracker ignores requests for staleMessageWindow,
	// and then needs two more requests.
	settleTime = time.Second
)

// An idleTracker determines whether a request would tell a follower anything new.
type idleTracker struct {
	mu        sync.Mutex
	committed uint64      // the commit index that the follower has acknowledged
	settled   time.Time   // when suppression may begin: settleTime after the last failure or late heartbeat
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

// holdIfIdle delays an empty request while the follower already knows that the whole log is committed. Blocking here
// also stops raft's timer from waking the process. holdIfIdle reports whether the request has become obsolete.
//
// The caller must not send an obsolete request, because its round trip would delay the next entry. The caller reports
// success to raft instead. That commits nothing, because the request has no entries. It does renew the leader lease,
// but it happens only if a real heartbeat succeeded within the last Config.HeartbeatTimeout/3.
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
