package hraft

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// maxNetworkAllowance limits how much a slow network adds to each timeout.
	maxNetworkAllowance = 2 * time.Second

	// jitterAllowance is added to the leader lease after a delayed round trip.
	jitterAllowance = 800 * time.Millisecond

	// crowdAllowance replaces jitterAllowance while Config.Crowded returns true. It must be short enough that an
	// isolated leader steps down in time for its clients to renew their sessions on another node, given the default
	// session lease.
	crowdAllowance = 2 * time.Second

	// roundTripLifetime is how long a peer's round-trip time remains valid after its last measurement. The cluster
	// must recover from a fault within 5 s, and this value leaves time for an election after the measurement expires.
	roundTripLifetime = 3 * time.Second
)

// adaptiveTimeouts extends raft's heartbeat, election and lease timeouts while the network or the disks
// are slow. See "Adaptive timeouts" in the package documentation.
type adaptiveTimeouts struct {
	base       raft.Config
	maxBackoff time.Duration
	crowded    func() bool // may be nil

	mu         sync.Mutex
	raft       *raft.Raft // nil before start and after stop
	applied    raftTimeouts
	expiry     *time.Timer // calls the update method when a timeout extension expires
	peers      map[raft.ServerID]roundTrips
	heartbeat  time.Time // when the last heartbeat arrived
	hadLeader  time.Time // when an update last found a leader
	delayed    time.Time // when a round trip last took much longer than the ones before it
	backoff    time.Duration
	backoffEnd time.Time
}

// roundTrips holds the latest round-trip times to a peer. The samples do not overlap in time, and only
// the shortest is used, so a single partition or pause is not mistaken for a slow network.
type roundTrips struct {
	samples [3]time.Duration // newest first
	ended   time.Time        // when the newest round trip ended
}

func newAdaptiveTimeouts(cfg Config) *adaptiveTimeouts {
	return &adaptiveTimeouts{
		base:       *cfg.raft(),
		maxBackoff: cfg.rpcTimeout(), // a vote cannot take longer than this
		crowded:    cfg.Crowded,
		applied:    raftTimeouts{cfg.HeartbeatTimeout, cfg.ElectionTimeout},
		peers:      make(map[raft.ServerID]roundTrips),
	}
}

func (a *adaptiveTimeouts) start(r *raft.Raft) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.raft, a.expiry = r, time.AfterFunc(roundTripLifetime, a.update)
}

func (a *adaptiveTimeouts) stop() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.raft = nil
	a.expiry.Stop()
}

// observeRoundTrip records that a peer has just responded to a request that needs no disk write.
func (a *adaptiveTimeouts) observeRoundTrip(id raft.ServerID, sent time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now, p := time.Now(), a.peers[id]
	if sent.Before(p.ended) {
		p.samples[0] = min(p.samples[0], now.Sub(sent))
	} else {
		p = roundTrips{[...]time.Duration{now.Sub(sent), p.samples[0], p.samples[1]}, now}
	}
	if usual := slices.Min(p.samples[:]); p.samples[0]-usual > a.base.LeaderLeaseTimeout/4 {
		a.delayed = now
	}
	a.peers[id] = p
	a.updateLocked()
}

// observeLeader estimates the round-trip time on a follower, which sends no requests, from the interval between
// heartbeats. This works because the leader sends each heartbeat about a tenth of HeartbeatTimeout after receiving
// the response to the previous one.
func (a *adaptiveTimeouts) observeLeader(r *raft.AppendEntriesRequest) {
	if !isHeartbeat(r) || len(r.Leader) == 0 { //nolint:staticcheck // raft's heartbeats set this field, and those of Confirm do not
		return
	}
	a.mu.Lock()
	previous := a.heartbeat
	a.heartbeat = time.Now()
	a.mu.Unlock()
	if !previous.IsZero() {
		a.observeRoundTrip(raft.ServerID(r.ID), previous.Add(a.base.HeartbeatTimeout/10))
	}
}

// observeVote allows more time for the next vote, in case this one arrived too late. It ignores a request that was sent
// before the latest leader was known. A voter that was down answers such a request late, even if elections are fast.
func (a *adaptiveTimeouts) observeVote(sent time.Time) {
	a.mu.Lock()
	isCurrent := !a.hadLeader.After(sent)
	a.mu.Unlock()
	if isCurrent {
		a.backOff(time.Since(sent) * 3 / 2)
	}
}

// backOff postpones the next election by d plus jitter. It does nothing if there is a leader, or if the
// configured timeout leaves enough time.
func (a *adaptiveTimeouts) backOff(d time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.raft == nil || d < a.base.ElectionTimeout/2 {
		return
	}
	if _, leader := a.raft.LeaderWithID(); leader != "" {
		return
	}
	d = min(d, a.maxBackoff) + rand.N(a.base.ElectionTimeout)
	if end := time.Now().Add(d); end.After(a.backoffEnd) {
		a.backoff, a.backoffEnd = d, end
		a.updateLocked()
	}
}

// checkHeartbeatNow makes a follower start an election unless it has had contact within the heartbeat timeout. raft
// checks that whenever the timeout decreases.
func (a *adaptiveTimeouts) checkHeartbeatNow() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.raft != nil {
		raftTimeouts{a.applied.heartbeat + 1, a.applied.election + 1}.apply(a.raft)
		a.applied.apply(a.raft)
	}
}

func (a *adaptiveTimeouts) isBackingOff() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.backoff > 0
}

// extension returns the time that is currently added to the timeouts.
func (a *adaptiveTimeouts) extension() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.applied.election - a.base.ElectionTimeout
}

// leaseExtension returns the time that is currently added to the leader lease. It is like the extension method, but
// also allows for jitter. Jitter usually indicates CPU starvation, in which case an election would only add to the
// load. While Config.Crowded returns true, crowdAllowance applies even without jitter, because a sudden burst of
// calls from many clients can outlast the lease.
func (a *adaptiveTimeouts) leaseExtension() time.Duration {
	extension, crowded := a.extension(), a.crowded != nil && a.crowded()
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case crowded:
		return max(extension, crowdAllowance)
	case time.Since(a.delayed) < roundTripLifetime:
		return max(extension, jitterAllowance)
	}
	return extension
}

// update recomputes the timeouts. It must be called when the leader changes.
func (a *adaptiveTimeouts) update() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.updateLocked()
}

func (a *adaptiveTimeouts) updateLocked() {
	if a.raft == nil {
		return
	}
	role, remaining := a.raft.State(), time.Until(a.backoffEnd)
	if role == raft.Leader {
		// Keep the backoff for longer. A new leader needs the extended lease until it has reached its followers and
		// measured their latency.
		remaining += a.maxBackoff
	}
	_, leader := a.raft.LeaderWithID()
	if leader != "" {
		a.hadLeader = time.Now()
	}
	if role == raft.Follower && leader != "" || remaining <= 0 {
		a.backoff, a.backoffEnd = 0, time.Time{}
	}
	allowance, lifetime := a.networkAllowance()
	extra := a.backoff + allowance
	next := raftTimeouts{a.base.HeartbeatTimeout + extra, a.base.ElectionTimeout + extra}
	if role == raft.Leader {
		next.heartbeat = a.base.HeartbeatTimeout // on a leader, this value determines the heartbeat interval
	}
	if next != a.applied {
		// raft restarts a candidate's election timer only when HeartbeatTimeout decreases. Force a decrease by
		// applying slightly larger timeouts first.
		if role == raft.Candidate {
			raftTimeouts{next.heartbeat + 1, next.election + 1}.apply(a.raft)
		}
		next.apply(a.raft)
		a.applied = next
	}
	if a.backoff > 0 {
		a.expiry.Reset(remaining)
	} else if extra > 0 {
		a.expiry.Reset(lifetime)
	}
}

// networkAllowance returns twice the round-trip time to the slowest peer, and the remaining lifetime of that
// measurement. The allowance is rounded down to a multiple of the leader lease. As a result, it rarely changes, and
// it is zero if the configured timeouts are long enough for the network.
func (a *adaptiveTimeouts) networkAllowance() (allowance, lifetime time.Duration) {
	var slowest time.Duration
	for id, p := range a.peers {
		switch age, roundTrip := time.Since(p.ended), slices.Min(p.samples[:]); {
		case age < roundTripLifetime && roundTrip > slowest:
			slowest, lifetime = roundTrip, roundTripLifetime-age
		case age > time.Hour: // the peer may have been removed
			delete(a.peers, id)
		}
	}
	return min(2*slowest, maxNetworkAllowance).Truncate(a.base.LeaderLeaseTimeout), lifetime
}

// raftTimeouts are the timeouts that can be reconfigured while raft is running. For the lease, see renewLease.
type raftTimeouts struct{ heartbeat, election time.Duration }

func (t raftTimeouts) apply(r *raft.Raft) {
	cfg := r.ReloadableConfig()
	cfg.HeartbeatTimeout, cfg.ElectionTimeout = t.heartbeat, t.election
	_ = r.ReloadConfig(cfg) // cannot fail, because extending valid timeouts preserves their required order
}

// setTrailingLogs changes raft's TrailingLogs. raft reloads all of its settings together, so this change
// needs the same mutex as timeout changes.
func (a *adaptiveTimeouts) setTrailingLogs(n uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	cfg := a.raft.ReloadableConfig()
	cfg.TrailingLogs = n
	_ = a.raft.ReloadConfig(cfg) // any value is valid
}

// A timedStable is a stable store that postpones the next election if this node is slow to store a term
// or a vote.
type timedStable struct {
	raft.StableStore
	timeouts *adaptiveTimeouts
}

// Set implements [raft.StableStore].
func (s timedStable) Set(key, value []byte) error {
	defer s.observe(time.Now())
	return s.StableStore.Set(key, value)
}

// SetUint64 implements [raft.StableStore].
func (s timedStable) SetUint64(key []byte, value uint64) error {
	defer s.observe(time.Now())
	return s.StableStore.SetUint64(key, value)
}

// observe postpones the next election by three times the duration of the write that started at the given time. That
// leaves time for the three writes that can follow in an election: the candidate's vote, a voter's term, and that
// voter's vote.
func (s timedStable) observe(began time.Time) { s.timeouts.backOff(3 * time.Since(began)) }
