package app

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/input"
)

// A Duration is a flag that takes what [input.ParseDuration] does or, as flock(1) does, a number of seconds.
type Duration time.Duration

func (d *Duration) String() string { return (*input.DurationFlag)(d).String() }

// Type returns the placeholder that help texts show for the value.
func (d *Duration) Type() string { return "DUR" }

// Set parses the value of the flag.
func (d *Duration) Set(s string) error {
	v, err := ParseDuration(s)
	if err != nil {
		return err
	}
	*d = Duration(v)
	return nil
}

// An IdleTimeout is the flag --idle-timeout.
type IdleTimeout struct{ Duration }

// Set parses and checks the value of the flag.
func (t *IdleTimeout) Set(s string) error {
	err := t.Duration.Set(s)
	if d := time.Duration(t.Duration); err == nil && (d < core.MinIdleTimeout || d > core.MaxKeep) {
		return errors.New("must be between 1s and 3660d")
	}
	return err
}

// Option returns the option for a semaphore or a map.
func (t *IdleTimeout) Option() client.HandleOption {
	return client.WithIdleTimeout(time.Duration(t.Duration))
}

// ParseDuration reads the text of a [Duration].
func ParseDuration(s string) (time.Duration, error) {
	if seconds, err := strconv.ParseFloat(strings.TrimSpace(s), 64); err == nil {
		s = strconv.FormatFloat(seconds, 'f', -1, 64) + "s"
	}
	return input.ParseDuration(s)
}
