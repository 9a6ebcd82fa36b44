package world

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"coordd.dev/internal/core"
)

// conditions describe the environment of a run. Unlike faults, they remain in effect while progress is checked.
type conditions struct {
	names []string

	slowness
	secure     bool   // all ports use TLS, and the nodes have a credentials file
	jwt        bool   // see issuer.go; requires secure
	oldVersion uint64 // the initial state machine version, or 0 for the latest; see olderMachine
	largeFleet bool   // Go clients pace themselves as if each session stood for a thousand
	crowded    bool   // crowds fill the cluster; see crowd.go
	scale      int64  // divides the limits of the nodes
	maxStreams uint32 // per connection of a Go client, as behind a proxy; 0 keeps the node's limit
}

// slowness is added to every disk sync, connection attempt and round trip.
type slowness struct{ sync, connect, roundTrip time.Duration }

// newConditions returns the named conditions, or random ones if names is empty.
func newConditions(r *rand.Rand, seed uint64, names []string, secureOneIn, crowdedOneIn int) (c conditions, err error) {
	const ms = time.Millisecond
	known := []string{"none"}
	has := func(name string, oneIn int) bool {
		known = append(known, name)
		if chosen := r.IntN(oneIn) == 0 && len(names) == 0; !chosen && !slices.Contains(names, name) {
			return false
		}
		c.names = append(c.names, name)
		return true
	}
	if has("slow-disk", 20) {
		c.sync = logUniform(r, 200*ms, 500*ms)
	}
	if has("slow-connect", 20) {
		c.connect = logUniform(r, 1200*ms, 5*time.Second)
	}
	if has("slow-network", 20) {
		c.roundTrip = logUniform(r, 150*ms, 300*ms)
	}
	c.secure = has("secure", secureOneIn)
	old := has("old-version", 8)
	c.jwt = c.secure && has("jwt", 2)
	if !c.secure && has("few-streams", 10) { // see limitStreams
		c.maxStreams = oneOf[uint32](r, 8, 16)
	}
	r = rand.New(rand.NewPCG(seed, ^seed)) // further conditions do not change the plans of recorded seeds
	c.largeFleet = has("large-fleet", 6)
	if old {
		c.oldVersion = core.OldestServed
	}
	c.scale = 1
	if c.crowded = has("crowded", crowdedOneIn); c.crowded {
		c.scale = crowdedScale
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return c, fmt.Errorf("the condition %q is not available; choose from %q", name, known)
		}
	}
	return c, nil
}

// slow returns the current slowness. It ends just before the workloads read their final state, because some of them use
// leases that are shorter than a slow commit.
func (w *world) slow() slowness {
	if w.spedUp.Load() {
		return slowness{}
	}
	return w.plan.slowness
}

// allow extends a time limit in a slow environment, which may delay progress but must not prevent it.
func (w *world) allow(limit time.Duration) time.Duration {
	s := w.plan.slowness
	return limit + 60*(s.sync+s.roundTrip) + 15*s.connect
}
