package core

// A RetryPolicy specifies what a channel does with an element after a failed attempt (rule E11).
type RetryPolicy struct {
	MaxAttempts int64  // 0 for no limit
	Backoff     int64  // delay after the first attempt, in nanoseconds; doubles with each further attempt
	MaxBackoff  int64  // maximum delay, in nanoseconds; 0 means MaxDelay
	DeadLetter  string // name of the dead-letter channel
}

// A DeadLetter records why a channel stopped retrying an element. It is never modified in place.
type DeadLetter struct {
	Channel  string
	Attempts int64
	Reason   string // why the last attempt failed; empty if the cluster had no room for it
}

// Size returns the total length of d's strings in bytes, or 0 if d is nil.
func (d *DeadLetter) Size() int {
	if d == nil {
		return 0
	}
	return len(d.Channel) + len(d.Reason)
}
