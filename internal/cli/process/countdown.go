package process

import "time"

const (
	SuspendCheckInterval = time.Second // maximum delay in detecting that the machine was suspended
	// exitCheckInterval is how often grandchildren are polled. Only a process's parent is notified of its exit.
	exitCheckInterval = 20 * time.Millisecond
	slowStop          = 10 * time.Second // a command that takes longer than this to stop may be ignoring TERM
)

// A countdown measures the time from TERM to KILL. It uses the wall clock or the monotonic clock, whichever
// has advanced further, because the monotonic clock and all timers stop while the machine is suspended.
type countdown struct {
	from   time.Time
	length time.Duration
}

func (d countdown) left() time.Duration {
	now := time.Now()
	return d.length - max(now.Sub(d.from), now.Round(0).Sub(d.from.Round(0)))
}

func (d countdown) over() bool { return d.left() <= 0 }

// step returns how long to wait until the next check.
func (d countdown) step() time.Duration { return max(0, min(d.left(), SuspendCheckInterval)) }
