package app

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/platform/input"
)

// A Duration is a flag value that accepts the syntax of [input.ParseDuration] or, like flock(1), a
// plain number of seconds.
type Duration time.Duration

func (d *Duration) String() string { return (*input.DurationFlag)(d).String() }

// Type returns the value's placeholder in help text.
func (d *Duration) Type() string { return "DUR" }

// Set parses the flag value.
func (d *Duration) Set(s string) error {
	v, err := ParseDuration(s)
	if err != nil {
		return err
	}
	*d = Duration(v)
	return nil
}

// An IdleTimeout is the value of the --idle-timeout flag.
type IdleTimeout struct{ Duration }

// Set parses and validates the flag value.
func (t *IdleTimeout) Set(s string) error {
	err := t.Duration.Set(s)
	if d := time.Duration(t.Duration); err == nil && (d < core.MinIdleTimeout || d > core.MaxKeep) {
		return errors.New("must be between 1s and 3660d")
	}
	return err
}

// Option returns the timeout as an option for a semaphore or map.
func (t *IdleTimeout) Option() client.HandleOption {
	return client.WithIdleTimeout(time.Duration(t.Duration))
}

// ParseDuration parses s using the syntax of [Duration].
func ParseDuration(s string) (time.Duration, error) {
	if seconds, err := strconv.ParseFloat(strings.TrimSpace(s), 64); err == nil {
		s = strconv.FormatFloat(seconds, 'f', -1, 64) + "s"
	}
	return input.ParseDuration(s)
}
