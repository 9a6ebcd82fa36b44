package capacity

import "time"

// After a leader change, session streams and watches reconnect to the new leader. Reconnecting sessions
// are never rejected, so the leader must reserve room for them instead of giving it to a backlog or to
// new clients.

// handoverTime is how long a new leader reserves room for reconnecting clients. A large fleet takes up
// to 20 s to reconnect.
const handoverTime = 30 * time.Second

// BeginTerm tells the guard that this node has become the leader.
func (g *Guard) BeginTerm() {
	g.mu.Lock()
	defer g.mu.Unlock()
	clear(g.overdrafts)
	g.expected, g.expectedUntil = g.reportedClients(), time.Now().Add(handoverTime)
}

func (g *Guard) reportedClients() (clients Load) {
	for _, l := range *g.limits.Load() {
		clients = busiest(clients, l.clients())
	}
	return clients
}

// clientsFor returns the cost of the clients that a request must leave room for.
func (g *Guard) clientsFor(r *Request) Load {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.Resumes || time.Now().After(g.expectedUntil) {
		return g.clients
	}
	g.expected = busiest(g.expected, g.reportedClients()) // a node that has just started may receive the reports late
	return busiest(g.clients, g.expected)
}
