package retry

import "time"

const (
	smallFleet       = 256                  // sessions; the nodes can serve this many at the same moment
	spreadPerSession = 5 * time.Millisecond // about three times a node's CPU time for a new TLS connection
	maxSpread        = 20 * time.Second
)

// Spread returns the period over which the clients of a cluster with this many sessions distribute work that
// a fault causes in all of them, and that can wait. It is zero for a small cluster.
func Spread(sessions int64) time.Duration {
	return time.Duration(min(max(sessions-smallFleet, 0), int64(maxSpread/spreadPerSession))) * spreadPerSession
}
