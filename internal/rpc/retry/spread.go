package retry

import "time"

const (
	smallFleet       = 256                  // number of sessions that the nodes can serve at the same moment
	spreadPerSession = 5 * time.Millisecond // about three times a node's CPU time for a new TLS connection
	maxSpread        = 20 * time.Second
)

// Spread returns the period over which clients should spread non-urgent work after a failure that affects all
// of them. The period grows with the cluster's number of sessions, and is zero for a small cluster.
func Spread(sessions int64) time.Duration {
	return time.Duration(min(max(sessions-smallFleet, 0), int64(maxSpread/spreadPerSession))) * spreadPerSession
}
