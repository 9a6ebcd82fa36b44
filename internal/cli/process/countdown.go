package process

import "time"

const (
	SuspendCheckInterval = time.Second           // the latest time at which a suspend of the machine is noticed
	exitCheckInterval    = 20 * time.Millisecond // how often to look for grandchildren: only their parents learn of their end
	slowStop             = 10 * time.Second      // a command that takes longer to stop may be ignoring TERM
)

// A countdown is the time from TERM to KILL. It takes whichever clock says that more time has passed,
// because the monotonic clock, and with it each timer, stands still while the machine is suspended.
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
