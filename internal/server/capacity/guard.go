package capacity

import (
	"sync"
	"sync/atomic"

	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// A State is a node's copy of the replicated state. Package replica implements it.
type State interface {
	Size() machine.Size
	Ledger() *quota.Ledger
}

// maxCredit is how much a Guard admits before it reads the size of the state again. Reading it for every
// log entry would make locks measurably slower.
const maxCredit = 1 << 20

// A Guard decides whether the cluster has room to grow. It is safe for concurrent use.
type Guard struct {
	state    State
	limits   atomic.Pointer[[]Limit]
	database atomic.Pointer[func() Usage] // nil unless the log is in etcd
	credit   atomic.Int64                 // bytes that Fits may still admit

	pendingPayloads, pendingCoordination, pendingHistory atomic.Int64 // sums of the outstanding reservations
	serving                                              atomic.Int64 // cost of all connections, streams and waiting calls

	mu       sync.Mutex
	byClient map[quota.Client]int64 // cost of each client's streams and waiting calls; never zero
	streams  int64                  // sum of byClient
}

// NewGuard returns a Guard that admits everything until SetLimits is called.
func NewGuard(state State) *Guard {
	g := &Guard{state: state, byClient: map[quota.Client]int64{}}
	g.SetLimits(nil)
	return g
}

// SetLimits replaces the limits of all voters. The caller must not modify the slice afterwards.
func (g *Guard) SetLimits(limits []Limit) {
	g.limits.Store(&limits)
	g.credit.Store(0)
}

// ChargeNode records a cost whose client is unknown, such as a connection. A negative cost releases it.
func (g *Guard) ChargeNode(cost int64) { g.serving.Add(cost) }

// Charge records the cost of a client's stream or waiting call. A negative cost releases it.
func (g *Guard) Charge(c quota.Client, cost int64) {
	g.serving.Add(cost)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.streams += cost
	if g.byClient[c] += cost; g.byClient[c] == 0 {
		delete(g.byClient, c)
	}
}

// Serving returns the total cost of this node's connections, streams and waiting calls.
func (g *Guard) Serving() int64 { return g.serving.Load() }

// A Reservation is the space set aside for admitted ops until they are applied. The zero value is empty.
//
// An op counts twice from the time it is applied until its reservation is released, and its client may
// receive the outcome in between. Near a limit, the client's next op can therefore be rejected early.
type Reservation struct{ payloads, coordination, history int64 }

func bytesOf(d machine.Demand) int64 { return d.Records*machine.RecordSize + d.Bytes }

func reservationOf(d machine.Demand) Reservation {
	if d.Payload != 0 {
		return Reservation{payloads: bytesOf(d)}
	}
	return Reservation{coordination: bytesOf(d)}
}

// Reserve adds a demand to r. Call Release once the proposal has been applied or has failed.
func (g *Guard) Reserve(r *Reservation, d machine.Demand) {
	add := reservationOf(d)
	r.payloads += add.payloads
	r.coordination += add.coordination
	g.pendingPayloads.Add(add.payloads)
	g.pendingCoordination.Add(add.coordination)
}

// Release frees a reservation.
func (g *Guard) Release(r Reservation) {
	g.pendingPayloads.Add(-r.payloads)
	g.pendingCoordination.Add(-r.coordination)
	if r.history != 0 {
		g.pendingHistory.Add(-r.history)
	}
}

// project returns the usage that would result from admitting d. This node's clients count against the
// memory of every voter, because they move to the next leader.
func (g *Guard) project(d machine.Demand) machine.Size {
	r := reservationOf(d)
	r.payloads += g.pendingPayloads.Load()
	r.coordination += g.pendingCoordination.Load()
	s := g.state.Size() // read last, so that an op that is applied meanwhile is not missed
	return machine.Size{
		Payloads:     cow.Total(s.Payloads, cow.Size{Memory: r.payloads, Encoded: r.payloads}),
		Coordination: cow.Total(s.Coordination, cow.Size{Memory: r.coordination + g.serving.Load(), Encoded: r.coordination}),
	}
}

// Fits reports whether an earlier call of Exhausted has found room for d. It takes no locks. If it
// returns false, call Exhausted.
func (g *Guard) Fits(d machine.Demand) bool { return g.credit.Add(-bytesOf(d)) >= 0 }

// Exhausted returns a resource that has no room for a client's demand, or "" if there is none. It
// implements the stages in the package documentation.
func (g *Guard) Exhausted(c quota.Client, d machine.Demand) (exhausted Resource) {
	room, _ := g.databaseRoom()
	size, credit := g.project(d), min(maxCredit, room/2)
	for _, l := range *g.limits.Load() {
		if l.Assumed {
			continue
		}
		payloads, coordination := l.Resource.of(size.Payloads), l.Resource.of(size.Coordination)
		excess := payloads + coordination - l.Bytes
		credit = min(credit, -excess/2) // an op can use more than its demand
		fits, fitsReserve := excess <= 0, excess <= l.Reserve*3/2 && payloads <= l.Bytes+l.Reserve/2
		if d.Payload == 0 {
			excess = min(payloads, l.Bytes) + coordination - l.Bytes
			fits, fitsReserve = excess <= l.Reserve, excess <= 2*l.Reserve
		}
		if admitted := fits || fitsReserve && g.mayUseReserve(c, d, l.Reserve); !admitted {
			exhausted = l.Resource
			break
		}
	}
	g.credit.Store(credit)
	return exhausted
}

// mayUseReserve reports whether the client uses little, or the op only finishes work in progress.
func (g *Guard) mayUseReserve(c quota.Client, d machine.Demand, reserve int64) bool {
	ledger, little := g.state.Ledger(), reserve/8
	if d.Payload != 0 {
		return d.Finishes || storedBy(ledger, c, d.Payload)+g.pendingPayloads.Load()+bytesOf(d) <= little
	}
	// The fixed amount matters after a cleanup, while ended sessions take space but belong to nobody.
	return g.coordinationOf(ledger, c) <= max(little, g.coordinationOf(ledger, quota.Cluster)/4)
}

// storedBy estimates the size of a client's payloads of one kind, including the objects that hold them.
func storedBy(l *quota.Ledger, c quota.Client, payload quota.Resource) (n int64) {
	for r := range quota.Resources() {
		if r.Kind() == payload.Kind() || r == quota.WaitingBytes && payload == quota.ChannelBytes {
			n += sizeOf(l.Usage(c, r))
		}
	}
	return n
}

// coordinationOf estimates what a client, or quota.Cluster, uses apart from payloads.
func (g *Guard) coordinationOf(l *quota.Ledger, c quota.Client) int64 {
	n := g.streamsOf(c)
	for _, r := range [...]quota.Resource{
		quota.Sessions, quota.RedisKeys, quota.Holds, quota.Leaderships, quota.Waits,
		quota.Semaphores, quota.Limiters, quota.Reservations, quota.WaitGroups,
	} {
		n += sizeOf(l.Usage(c, r))
	}
	return n
}

// streamsOf returns the cost of the streams and waiting calls of a client, or of quota.Cluster.
func (g *Guard) streamsOf(c quota.Client) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c == quota.Cluster {
		return g.streams
	}
	return g.byClient[c]
}

func sizeOf(u quota.Usage) int64 {
	if u.Resource.IsBytes() {
		return u.Used
	}
	return u.Used * machine.RecordSize
}
