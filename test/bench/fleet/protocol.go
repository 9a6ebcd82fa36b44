package fleet

import "time"

// An Action is what a [Request] asks a worker to do.
type Action string

// The actions, with the fields of the request that they use.
const (
	Hold    Action = "hold"    // start Count clients with the TTL, Parallel at a time; Name is the prefix of their locks
	Wait    Action = "wait"    // have the client with the index Client wait for the lock Name, and release it at once
	Reset   Action = "reset"   // begin a measurement by resetting the Counters
	Report  Action = "report"  // only respond
	Profile Action = "profile" // write Name.cpu.pprof until the next Profile, and then Name.heap.pprof; only in Go
)

// A Request is a line of a worker's input.
type Request struct {
	Do       Action        `json:"do"`
	Name     string        `json:"name"`
	Client   int           `json:"client"`
	Count    int           `json:"count"`
	Parallel int           `json:"parallel"`
	TTL      time.Duration `json:"ttl_ns"`
}

// A Status is a line of a worker's output.
type Status struct {
	Counters
	Holding int `json:"holding"` // clients that hold their lock now

	// Grants has the fencing token of each client whose last Wait has ended, or 0 if it failed.
	Grants map[int]uint64 `json:"grants"`
}

// Counters describe what has happened since the last [Reset].
type Counters struct {
	Lost        int           `json:"lost"`        // locks; never reset, so that no loss falls between two measurements
	Failures    int           `json:"failures"`    // attempts to acquire a lock that returned an error
	LastError   string        `json:"last_error"`  // of a loss or a failure
	Connections int           `json:"connections"` // established TCP connections
	Handshakes  int           `json:"handshakes"`  // TLS handshakes to which a node responded
	Lag         time.Duration `json:"lag_ns"`      // the longest delay of a timer, which shows a lack of CPU time

	// Only clients that expose their lease report these two.
	EarlyHandshakes int           `json:"early_handshakes"` // before the client's first renewal
	LeaseLeft       time.Duration `json:"lease_left_ns"`    // the closest that a holder came to its deadline; 0 if unknown
}

// Add merges the counters of another worker into c.
func (c *Counters) Add(other Counters) {
	c.Lost += other.Lost
	c.Failures += other.Failures
	c.Connections += other.Connections
	c.Handshakes += other.Handshakes
	c.EarlyHandshakes += other.EarlyHandshakes
	c.Lag = max(c.Lag, other.Lag)
	if other.LastError != "" {
		c.LastError = other.LastError
	}
	if c.LeaseLeft == 0 || other.LeaseLeft != 0 && other.LeaseLeft < c.LeaseLeft {
		c.LeaseLeft = other.LeaseLeft
	}
}
