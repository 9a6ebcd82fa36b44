package script

import (
	"crypto/sha1"
	"encoding/hex"
	"math"

	"coordd.dev/internal/core/keyop"
)

// A Script is the meaning of one or more Lua texts. It never changes.
type Script struct {
	op     func(*call) keyop.Op
	answer func([]keyop.Key) Reply

	// selects says that ARGV[1] names the database. op then counts the arguments from the next one.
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

// hash returns the name that Redis gives to a text.
func hash(text string) string {
	sum := sha1.Sum([]byte(text))
	return hex.EncodeToString(sum[:])
}

// Op returns what the script does with these KEYS and ARGV. now is the Unix time in milliseconds, for scripts
// that name the time at which a key ends. Op.Names are the keys that are locks, as given: perhaps not all of
// keys, and perhaps with duplicates. They are in the database of the connection, unless Database names another.
//
// The text of an error is meant for the client, after "ERR ". Unlike Redis, Op checks all arguments,
// whatever the state of the keys.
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

// Database returns the database that the script selects for itself, if it does. The database of the
// connection stays as it is. args are those for which Op has succeeded.
func (s *Script) Database(args []string) (n int64, selects bool) {
	if !s.selects {
		return 0, false
	}
	return (&call{args: args}).integer(1), true
}

// Reply returns the answer of the script. keys has one element for each of the names that Op has returned,
// also for duplicates. For a keyop.HolderOther, Key.Value must be what GET shows.
func (s *Script) Reply(keys []keyop.Key) Reply { return s.answer(keys) }
