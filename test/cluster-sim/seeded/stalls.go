package seeded

import "time"

// Stalls make goroutines of a Process sleep before they lock a mutex, as threads do on a busy machine. Each place
// in the code gets the same number of chances, however often it runs. So code that runs for the first time in a
// while, such as that of a new leader, is likely to stall. The zero value is no stalls.
type Stalls struct {
	Interval time.Duration // between two chances at one place, on average
	OneIn    uint32        // of this many chances is taken
	Longest  time.Duration // at most 4 s; the shortest stall is a 64th of it
}
