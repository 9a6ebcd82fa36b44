package keys

import (
	"context"
	"hash/maphash"
	"sync"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

const (
	// sweepInterval is how often the leader looks for queued clients that have stopped polling.
	sweepInterval = keyop.PlaceTTL / 10

	// maxRefusals limits how many rejected acquisitions the leader records in each PlaceTTL period. If the limit is
	// exceeded, some polling clients take longer to get a place in the lock's queue.
	maxRefusals = 100_000
)

// A tries value is the leader's record of the attempts that polling clients have made (rule R9). The record is
// not replicated, so an attempt creates no log entry. Losing the record can never cause a lock to be granted
// to two clients.
type tries struct {
	seed maphash.Seed

	mu     sync.Mutex
	places map[core.SessionID]time.Time // time of each queued client's last attempt

	// These maps track clients that are not queued yet. They map the hash of a takeID to the time of its last
	// rejection, and are rotated every PlaceTTL.
	recent, older map[uint64]time.Time
	recentSince   time.Time
}

func newTries() tries {
	return tries{seed: maphash.MakeSeed(), places: make(map[core.SessionID]time.Time)}
}

// noteRefusal records that an acquisition was rejected, and reports whether an identical one was rejected
// within the last PlaceTTL.
func (t *tries) noteRefusal(op *keyop.Op, now time.Time) bool {
	id := maphash.Comparable(t.seed, idOf(op))
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.recentSince) >= keyop.PlaceTTL {
		t.older, t.recent, t.recentSince = t.recent, make(map[uint64]time.Time), now
	}
	last, ok := t.recent[id]
	if !ok {
		last = t.older[id]
	}
	if ok || len(t.recent) < maxRefusals {
		t.recent[id] = now
	}
	return now.Sub(last) <= keyop.PlaceTTL
}

// notePlace records that a queued client has retried.
func (t *tries) notePlace(place core.SessionID, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.places[place] = now
}

// silent filters the given places, and returns the ones whose client has not retried for PlaceTTL. It returns at most
// machine.MaxEndsPerEntry places. A place that t has not seen before is treated as if its client had just retried. As
// a side effect, t forgets the returned places and any places that were not passed in.
func (t *tries) silent(places []core.SessionID, now time.Time) (silent []core.SessionID) {
	remaining := make(map[core.SessionID]time.Time, len(places))
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range places {
		switch last, known := t.places[p]; {
		case !known:
			remaining[p] = now
		case now.Sub(last) >= keyop.PlaceTTL && len(silent) < machine.MaxEndsPerEntry:
			silent = append(silent, p)
		default:
			remaining[p] = last
		}
	}
	t.places = remaining
	return silent
}

// EndSilentPlaces removes clients that have stopped polling from their queues, until ctx is cancelled. Run
// it while this node is the leader. It uses no timer while there are no places.
func (c *Checker) EndSilentPlaces(ctx context.Context) {
	c.tries.silent(nil, time.Now()) // forget the attempts from earlier terms
	for c.replica.AwaitPlaces(ctx) && sleep.For(ctx, sweepInterval) {
		if silent := c.tries.silent(c.replica.Places(), time.Now()); len(silent) > 0 {
			c.log.Submit(machine.AppendCommand(nil, &machine.EndPlaces{Sessions: silent}), 0, raftstore.Urgent, nil)
		}
	}
}
