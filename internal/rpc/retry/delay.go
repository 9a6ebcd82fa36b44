package retry

import "time"

// The Go client's retries back off exponentially from MinDelay to MaxDelay. If the nodes are reachable but have no
// leader, the delay is capped at MaxElectionDelay instead. This cap is lower because elections finish quickly.
const (
	MinDelay         = 5 * time.Millisecond
	MaxElectionDelay = 100 * time.Millisecond
	MaxDelay         = time.Second
)
