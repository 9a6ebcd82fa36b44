package script

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"coordd.dev/internal/core/keyop"
)

var (
	errTooFew     = errors.New("too few keys or arguments for this script")
	errTooMany    = fmt.Errorf("too many keys: a script may use at most %d", keyop.MaxKeys)
	errNotInteger = errors.New("value is not an integer or out of range")
	errTTL        = fmt.Errorf("invalid expire time in script: the TTL must be between 1 ms and %d days", keyop.MaxTTL/(24*time.Hour))
	errDatabase   = errors.New("DB index is out of range")
	errPrefix     = errors.New("the token passed to this script must not be empty")
)

// A call is one execution of a script. Its methods read KEYS and ARGV, which are indexed from 1 as in Lua, and
// record the first error. As in Lua, extra keys and arguments are ignored.
type call struct {
	keys, args []string
	now        int64 // Unix time in milliseconds
	err        error
}

func (c *call) fail(err error) {
	if c.err == nil {
		c.err = err
	}
}

// firstKey returns a slice that contains only KEYS[1].
func (c *call) firstKey() []string {
	if len(c.keys) == 0 {
		c.fail(errTooFew)
		return nil
	}
	return []string{c.keys[0]}
}

// allKeys returns a copy of KEYS.
func (c *call) allKeys() []string {
	switch {
	case len(c.keys) == 0:
		c.fail(errTooFew)
	case len(c.keys) > keyop.MaxKeys:
		c.fail(errTooMany)
	default:
		return slices.Clone(c.keys)
	}
	return nil
}

// distinctKeys returns KEYS without duplicates. Use it for scripts whose behavior does not depend on duplicates.
func (c *call) distinctKeys() []string {
	names := c.allKeys()
	slices.Sort(names)
	return slices.Compact(names)
}

func (c *call) arg(i int) string {
	if i > len(c.args) {
		c.fail(errTooFew)
		return ""
	}
	return c.args[i-1]
}

// argIs reports whether argument i exists and equals text.
func (c *call) argIs(i int, text string) bool { return i <= len(c.args) && c.args[i-1] == text }

// integer parses argument i as Redis does, rejecting plus signs and leading zeros.
func (c *call) integer(i int) int64 {
	text := c.arg(i)
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || strconv.FormatInt(n, 10) != text {
		c.fail(errNotInteger)
		return 0
	}
	return n
}

// duration returns n times unit, or 0 if n is not positive.
func (c *call) duration(n int64, unit time.Duration) time.Duration {
	if n > int64(keyop.MaxTTL/unit) {
		c.fail(errTTL)
		return 0
	}
	return time.Duration(max(n, 0)) * unit
}

// remaining reads an argument as PEXPIRE and EXPIRE do. 0 means that the key expires immediately.
func (c *call) remaining(i int, unit time.Duration) time.Duration {
	return c.duration(c.integer(i), unit)
}

// remainingUntil reads an argument as PEXPIREAT does. 0 means that the key expires immediately.
func (c *call) remainingUntil(i int) time.Duration {
	return c.duration(max(c.integer(i), c.now)-c.now, time.Millisecond)
}

// ttl reads an argument as SET does after PX or EX: it must be positive.
func (c *call) ttl(i int, unit time.Duration) time.Duration {
	d := c.remaining(i, unit)
	if d == 0 {
		c.fail(errTTL)
	}
	return d
}

// ttlUntil reads an argument as SET does after PXAT. A time in the past becomes the shortest TTL.
func (c *call) ttlUntil(i int) time.Duration {
	if c.integer(i) <= 0 {
		c.fail(errTTL)
	}
	return max(c.remainingUntil(i), keyop.MinTTL)
}
