package capacity

import (
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// A State is a node's copy of the replicated state. Package replica implements it.
type State interface {
	Size() machine.Size
	Ledger() *quota.Ledger
}

// maxCredit is the number of bytes that a Guard admits before it rechecks the state's size. Checking it
// for every log entry would make locks measurably slower.
const maxCredit = 1 << 20

// A Guard decides whether the cluster has room to grow. It is safe for concurrent use.
type Guard struct {
	state    State
	limits   atomic.Pointer[[]Limit]
	database atomic.Pointer[func() Usage] // nil unless the log is in etcd
	credit   [endClass]atomic.Int64       // bytes that Fits may still admit

	pendingPayloads, pendingCoordination, pendingHistory atomic.Int64 // sums of the outstanding reservations

	mu         sync.Mutex
	clients    Load                  // cost of this node's connections, streams and waiting calls
	byClient   map[quota.Client]Load // per-client breakdown of the clients field; omits unknown clients and zero loads
	overdrafts map[overdraftKey]overdraft

	expected      Load // cost of the previous leader's clients; see handover.go
	expectedUntil time.Time
}

// NewGuard returns a Guard that admits everything until SetLimits is called.
func NewGuard(state State) *Guard {
	g := &Guard{state: state, byClient: map[quota.Client]Load{}, overdrafts: map[overdraftKey]overdraft{}}
	g.SetLimits(nil)
	return g
}

// SetLimits replaces the limits, of which there must be at most one per resource; see [Enforced]. The
// caller must not modify the slice afterwards.
func (g *Guard) SetLimits(limits []Limit) {
	g.limits.Store(&limits)
	for c := range g.credit {
		g.credit[c].Store(0)
	}
}

// ChargeNode records a cost of class Serving whose client is unknown, such as a connection. A negative
// cost releases it.
func (g *Guard) ChargeNode(cost int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.clients[Serving] += cost
}

// Charge records the cost of a client's stream or waiting call. A negative cost releases it.
func (g *Guard) Charge(c quota.Client, class Class, cost int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.clients[class] += cost
	own := g.byClient[c]
	if own[class] += cost; own == (Load{}) {
		delete(g.byClient, c)
	} else {
		g.byClient[c] = own
	}
}

// Clients returns the cost of this node's connections, streams and waiting calls.
func (g *Guard) Clients() Load {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clients
}

// A Reservation is the space set aside for admitted ops until they are applied. The zero value is empty.
//
// An op is counted twice, in the state and in its reservation, from the time it is applied until its
// reservation is released, and its client may receive the outcome in between. Near a limit, the client's
// next op can therefore be rejected early.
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

// ClassOf returns the class that an op's demand belongs to.
func ClassOf(d machine.Demand) Class {
	if d.Payload != 0 {
		return Payloads
	}
	return Coordination
}

// Fits is a lock-free fast path. It reports whether d fits in the room that an earlier call to Exhausted
// found. If it returns false, call Exhausted.
func (g *Guard) Fits(d machine.Demand) bool { return g.credit[ClassOf(d)].Add(-bytesOf(d)) >= 0 }

// A Request asks for room in one class. A stream has no Demand, because it is charged beforehand.
type Request struct {
	Class   Class
	Resumes bool // the request resumes a watch, possibly one that the previous leader served
	machine.Demand
	machine.Forecast
}

// Exhausted returns a resource that has no room for a request, or "" if there is none. This node's
// clients count against the memory of the smallest voter, because any voter could become the leader and
// inherit them.
func (g *Guard) Exhausted(r *Request) (exhausted Resource) {
	credit, _ := g.databaseRoom()
	pending := Load{Payloads: g.pendingPayloads.Load(), Coordination: g.pendingCoordination.Load()}
	pending[r.Class] += bytesOf(r.Demand)
	size, clients := g.state.Size(), g.clientsFor(r) // read last, so that a concurrently applied op is not missed
	for _, l := range *g.limits.Load() {
		if l.Assumed || r.Class == Serving && l.Resource != Memory {
			continue
		}
		load := l.loadOf(size, clients)
		for c := range load {
			load[c] += pending[c]
		}
		credit = min(credit, l.room(r.Class, load, 0))
		if !g.admits(&l, r, load) {
			exhausted = l.Resource
			break
		}
	}
	// Give Fits only a quarter of the room, because two classes share the pool and an op can use more than
	// its demand.
	g.credit[r.Class].Store(min(maxCredit, credit/4))
	return exhausted
}

// HasSpareRoom reports whether a payload that the cluster can do without leaves a tenth of each limit free. Such
// payloads therefore cannot fill the cluster, or use a reserve or an overdraft.
func (g *Guard) HasSpareRoom(d machine.Demand) bool {
	payloads, coordination := g.pendingPayloads.Load()+bytesOf(d), g.pendingCoordination.Load()
	size, clients := g.state.Size(), g.clientsFor(&Request{})
	for _, l := range *g.limits.Load() {
		load := l.loadOf(size, clients)
		load[Payloads] += payloads
		load[Coordination] += coordination
		if !l.Assumed && l.room(Payloads, load, 0) < l.Bytes/10 {
			return false
		}
	}
	return true
}

// admits reports whether a limit has room for a load that includes the request.
func (g *Guard) admits(l *Limit, r *Request, load Load) bool {
	switch {
	case r.Class == Payloads:
		return g.admitsPayload(l, r, load)
	case l.room(r.Class, load, 0) >= 0:
		return true
	case r.Class == Coordination:
		return l.room(Coordination, load, l.Reserve) >= 0 && g.usesLittle(l, r.Client, Coordination)
	default: // a request without a client is for the node's watch buffers, which must leave the reserve free
		return r.Client != quota.Nobody && l.room(Serving, load, l.Reserve/2) >= 0 && g.usesLittle(l, r.Client, Serving)
	}
}

// usesLittle reports whether a client's usage of Coordination or Serving is small, either in absolute terms or
// compared with the cluster's total.
func (g *Guard) usesLittle(l *Limit, c quota.Client, class Class) bool {
	var own, all int64
	if class == Coordination {
		ledger := g.state.Ledger()
		own, all = coordinationOf(ledger, c), coordinationOf(ledger, quota.Cluster)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	own, all = own+g.byClient[c][class], all+g.clients[class]
	if class == Serving && time.Now().Before(g.expectedUntil) {
		own += max(g.expected[Serving]-g.clients[Serving], 0) // the watches that have yet to resume may be this client's
	}
	// The absolute threshold, l.little(), matters after a cleanup. Ended sessions then still take up space, but they
	// belong to no client.
	return own <= max(l.little(), all/4)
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

// coordinationOf estimates how much of the state a client uses, excluding payloads. For quota.Cluster,
// it returns the total.
func coordinationOf(l *quota.Ledger, c quota.Client) (n int64) {
	for _, r := range [...]quota.Resource{
		quota.Sessions, quota.RequestIDs, quota.RedisKeys, quota.Holds, quota.Leaderships, quota.Waits,
		quota.Semaphores, quota.Limiters, quota.Reservations, quota.WaitGroups,
	} {
		n += sizeOf(l.Usage(c, r))
	}
	return n
}

// sizeOf estimates the size of a usage in bytes. The ledger does not track the size of notes and metadata.
func sizeOf(u quota.Usage) int64 {
	const requestIDSize = 300
	switch {
	case u.Resource.IsBytes():
		return u.Used
	case u.Resource == quota.RequestIDs:
		return u.Used * requestIDSize
	default:
		return u.Used * machine.RecordSize
	}
}
