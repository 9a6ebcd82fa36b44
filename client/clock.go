package client

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// skewSlack is the tolerance for detecting that the wall clock has been set back relative to the
// monotonic clock. It is much smaller than any lease safety margin, but much larger than the time it
// takes to read both clocks.
const skewSlack = time.Millisecond

// A clock measures the time elapsed since its creation, including time during which the machine was
// suspended. Linux's monotonic clock stops during suspend, while the wall clock appears to jump
// forward. To compensate, every forward jump is added to the monotonic time (rule A4).
//
// A clock never runs backwards. Setting the wall clock back does not reduce the elapsed time, and does
// not cancel out a later forward jump.
//
// Simply taking the maximum of the wall clock and the monotonic clock is unsafe. If the client renewed
// a lease while the wall clock was running ahead, correcting the wall clock would make that lease
// expire too late.
type clock struct {
	start time.Time
	skew  atomic.Pointer[skew]

	mu sync.Mutex // serializes updates to skew
}

// A skew records how far the wall clock is ahead of the monotonic clock, and the sum of the wall
// clock's forward jumps.
type skew struct{ lead, counted time.Duration }

func newClock() *clock {
	c := &clock{start: time.Now()}
	c.skew.Store(&skew{})
	return c
}

// now returns the time since the clock was created.
func (c *clock) now() time.Duration {
	mono, lead := c.read()
	s := c.skew.Load()
	if s.differs(lead) {
		s = c.adjust()
	}
	return mono + s.counted
}

// suspended returns how long the machine has been suspended in total. Go timers do not count this
// time.
func (c *clock) suspended() time.Duration {
	c.now()
	return c.skew.Load().counted
}

// read reads both clocks.
func (c *clock) read() (mono, lead time.Duration) {
	t := time.Now()
	mono = t.Sub(c.start)
	return mono, time.Duration(t.UnixNano()-c.start.UnixNano()) - mono
}

// adjust updates the skew. It uses the median of three samples, because the thread might be preempted
// between reading the two clocks.
func (c *clock) adjust() *skew {
	c.mu.Lock()
	defer c.mu.Unlock()
	var leads [3]time.Duration
	for i := range leads {
		_, leads[i] = c.read()
	}
	slices.Sort(leads[:])
	s := c.skew.Load().after(leads[1])
	c.skew.Store(&s)
	return &s
}

// differs reports whether the offset between the two clocks has changed enough to require an
// adjustment.
func (s *skew) differs(lead time.Duration) bool {
	return lead > s.lead || lead < s.lead-skewSlack
}

// after returns the updated skew. The lead argument is how far the wall clock is now ahead of the
// monotonic clock.
func (s *skew) after(lead time.Duration) skew {
	switch {
	case lead > s.lead:
		return skew{lead: lead, counted: s.counted + lead - s.lead}
	case lead < s.lead-skewSlack:
		return skew{lead: lead, counted: s.counted}
	}
	return *s
}

// localTime converts a clock reading to wall-clock time.
func (c *clock) localTime(d time.Duration) time.Time { return time.Now().Add(d - c.now()) }
