package keys

import (
	"context"
	"hash/maphash"
	"sync"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/raftstore"
)

const (
	// sweepInterval is how often the leader looks for places whose clients have stopped polling.
	sweepInterval = keyop.PlaceTTL / 10

	// maxRefusals limits the refused takes that the leader remembers for each second. Further clients get
	// their places later.
	maxRefusals = 100_000
)

// tries is what the leader remembers of clients that poll (rule R9). It is not replicated, so that a try makes
// no entry. Nothing that is lost with it can give a lock to two clients.
type tries struct {
	seed maphash.Seed

	mu     sync.Mutex
	places map[core.SessionID]time.Time // the last try of each

	// The last refusal of takes without a place, by the hash of their takeID. Each PlaceTTL, recent becomes older.
	recent, older map[uint64]time.Time
	recentSince   time.Time
}

func newTries() tries {
	return tries{seed: maphash.MakeSeed(), places: make(map[core.SessionID]time.Time)}
}

// noteRefusal notes that a take was refused, and reports whether an equal one was within PlaceTTL.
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

// notePlace notes that the client of a place has tried again.
func (t *tries) notePlace(place core.SessionID, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.places[place] = now
}

// silent returns those of the places whose last try was PlaceTTL ago, as many as may end in one entry, and
// forgets all others than the remaining ones. A place that it does not know counts as tried now.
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

// EndSilentPlaces ends the places of clients that have stopped polling, until ctx ends. Run it while the node
// leads. It sets no timer while there are no places.
func (c *Checker) EndSilentPlaces(ctx context.Context) {
	c.tries.silent(nil, time.Now()) // the tries of an earlier term say nothing about this one
	for c.replica.AwaitPlaces(ctx) && pause(ctx, sweepInterval, nil) {
		if silent := c.tries.silent(c.replica.Places(), time.Now()); len(silent) > 0 {
			c.log.Submit(machine.AppendCommand(nil, &machine.EndPlaces{Sessions: silent}), 0, raftstore.Urgent, nil)
		}
	}
}
