package core

// A RetryPolicy specifies what a channel does with an element after a failed attempt (rule E11).
type RetryPolicy struct {
	MaxAttempts int64  // 0 for no limit
	Backoff     int64  // pause after the first attempt, in nanoseconds; it doubles with each further one
	MaxBackoff  int64  // longest pause, in nanoseconds; 0 for MaxDelay
	DeadLetter  string // name of the dead-letter channel
}

// A DeadLetter records why a channel stopped retrying an element. It is never modified in place.
type DeadLetter struct {
	Channel  string
	Attempts int64
	Reason   string // why the last attempt failed
}

// Size returns the length of the texts in bytes, or 0 if d is nil.
func (d *DeadLetter) Size() int {
	if d == nil {
		return 0
	}
	return len(d.Channel) + len(d.Reason)
}
