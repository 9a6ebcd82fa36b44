package core

// A Clock is a time on the cluster clock, in nanoseconds since the cluster began (rule A1).
type Clock int64

// Never is later than any time on the cluster clock.
const Never Clock = 1<<63 - 1
