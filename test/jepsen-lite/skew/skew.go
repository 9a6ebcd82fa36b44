// Package skew simulates clock skew. When package rig builds coordd and the client, it replaces calls
// to time.Now with this package's Now. Each process reads its skew from a file, which a test may
// update at any time.
package skew

import (
	"fmt"
	"os"
	"sync"
	"time"
	"unsafe"
)

// EnvVar is the environment variable that names the file. Without it, Now is time.Now.
const EnvVar = "COORDD_SKEW"

// readInterval is how often the process reads the file, if it asks for the time that often.
const readInterval = 2 * time.Millisecond

// A Setting says how wrong a clock is.
type Setting struct {
	// Rate is the speed of the monotonic clock and the wall clock. 1 is the right speed, and 0 means 1.
	Rate float64
	// Jump is added to the wall clock, but not to the monotonic clock.
	Jump time.Duration
}

// Write writes the setting to a file. Processes that read the file see the old setting or the new one,
// never a part.
func (s Setting) Write(file string) error {
	next := file + ".next"
	err := os.WriteFile(next, fmt.Appendln(nil, s.Rate, int64(s.Jump)), 0o600)
	if err == nil {
		err = os.Rename(next, file)
	}
	if err != nil {
		return fmt.Errorf("set clock: %w", err)
	}
	return nil
}

func read(file string) (s Setting, err error) {
	data, err := os.ReadFile(file)
	if err == nil {
		_, err = fmt.Sscanln(string(data), &s.Rate, (*int64)(&s.Jump))
	}
	if err != nil {
		return Setting{}, fmt.Errorf("read clock: %w", err)
	}
	if s.Rate == 0 {
		s.Rate = 1
	}
	return s, nil
}

//nolint:gochecknoglobals // a process has one clock, and the edited code cannot pass another one around
var process = sync.OnceValue(func() *clock {
	return &clock{file: os.Getenv(EnvVar), setting: Setting{Rate: 1}}
})

// Now returns the time on the wrong clock. As with time.Now, the result has a monotonic reading.
func Now() time.Time { return process().now() }

// RealDuration returns how long a timer has to run until the wrong clock has advanced by d.
func RealDuration(d time.Duration) time.Duration { return process().realDuration(d) }

type clock struct {
	file string // empty if the clock is right

	mu      sync.Mutex
	setting Setting
	readAt  time.Time     // when the file was last read
	since   time.Time     // when the current rate began
	ahead   time.Duration // how far earlier rates had brought both clocks ahead
}

func (c *clock) now() time.Time {
	t := time.Now()
	if c.file == "" {
		return t
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.Sub(c.readAt) >= readInterval {
		c.update(t)
	}
	return addToWall(t.Add(c.gained(t)), c.setting.Jump)
}

// gained returns how far both clocks are ahead at time t. The caller holds mu.
func (c *clock) gained(t time.Time) time.Duration {
	return c.ahead + time.Duration(float64(t.Sub(c.since))*(c.setting.Rate-1))
}

// update reads the file. If that fails, the clock keeps its setting. The caller holds mu.
func (c *clock) update(t time.Time) {
	if c.readAt.IsZero() {
		c.since = t
	}
	c.readAt = t
	if s, err := read(c.file); err == nil && s != c.setting {
		c.ahead, c.since, c.setting = c.gained(t), t, s
	}
}

func (c *clock) realDuration(d time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(float64(d) / c.setting.Rate)
}

// addToWall adds d to the wall clock reading of t, but not to its monotonic reading. Package time has no
// function for that, so addToWall changes the memory of t. The first word of a Time with both readings
// has a 1 bit, 33 bits of seconds since 1885 and 30 bits of nanoseconds. A Time without a monotonic
// reading, which time.Now never returns, stays as it is.
func addToWall(t time.Time, d time.Duration) time.Time {
	const hasMonotonic = 1 << 63
	wall := (*uint64)(unsafe.Pointer(&t)) // TestAddToWall fails if Go changes the layout
	if d == 0 || *wall&hasMonotonic == 0 {
		return t
	}
	to := t.Add(d)
	seconds := to.Unix() - time.Date(1885, 1, 1, 0, 0, 0, 0, time.UTC).Unix()
	*wall = hasMonotonic | uint64(seconds)<<30 | uint64(to.Nanosecond())
	return t
}
