package script

import (
	"crypto/sha1"
	"encoding/hex"
	"math"

	"coordd.dev/internal/core/keyop"
)

// A Script describes the behavior of one or more equivalent Lua scripts. It is immutable.
type Script struct {
	op     func(*call) keyop.Op
	answer func([]keyop.Key) Reply

	// selects is true if ARGV[1] is the database number. The op function then sees only the remaining arguments.
	selects bool
}

// BySHA1 returns the script whose text has this SHA1, in lower-case hex (rule S3).
func BySHA1(sum string) (*Script, bool) {
	s, ok := known.bySHA1[sum]
	return s, ok
}

// ByText looks up a script by its source text or by that text's reduced form (rule S2). It returns the
// SHA1 of the text even if the script is unknown.
func ByText(text string) (s *Script, sum string, ok bool) {
	sum = hash(text)
	if s, ok = BySHA1(sum); ok {
		return s, sum, true
	}
	if form, reduced := reduce(text); reduced {
		s, ok = known.byForm[hash(form)]
	}
	return s, sum, ok
}

// hash returns the SHA1 by which Redis identifies a script.
func hash(text string) string {
	sum := sha1.Sum([]byte(text))
	return hex.EncodeToString(sum[:])
}

// Op returns the op that the script performs for the given KEYS and ARGV. now is the Unix time in milliseconds,
// for scripts that take an absolute expiration time. Op.Names lists the keys that are locks, as the client sent
// them. It may contain duplicates, and need not include every element of KEYS. The names refer to the
// connection's database, unless Database returns another one.
//
// An error's text is meant to be sent to the client, prefixed with "ERR ". Unlike Redis, Op validates all
// arguments regardless of the state of the keys.
func (s *Script) Op(keys, args []string, now int64) (keyop.Op, error) {
	c := &call{keys: keys, args: args, now: now}
	if s.selects {
		if n := c.integer(1); n < 0 || n > math.MaxInt32 {
			c.fail(errDatabase)
		}
		c.args = args[min(1, len(args)):]
	}
	op := s.op(c)
	if c.err != nil {
		return keyop.Op{}, c.err
	}
	return op, nil
}

// Database returns the database that the script selects, if any. The selection does not affect the connection's
// database. args must be arguments that Op has accepted.
func (s *Script) Database(args []string) (n int64, selects bool) {
	if !s.selects {
		return 0, false
	}
	return (&call{args: args}).integer(1), true
}

// Reply returns the script's reply. keys must have one element for each name that Op returned, including
// duplicates. For a keyop.HolderOther, Key.Value must be the value that GET returns.
func (s *Script) Reply(keys []keyop.Key) Reply { return s.answer(keys) }
