package script

import (
	"crypto/sha1" //nolint:gosec // Redis names scripts by their SHA1.
	"encoding/hex"
	"errors"
	"strconv"
	"time"

	"coordd.dev/internal/keyop"
)

// A Script is the meaning of one or more Lua texts. It never changes.
type Script struct {
	verb    keyop.Verb
	missing Reply // the answer if the lock is free
}

// BySHA1 returns the script whose text has this SHA1, in lower-case hex (rule S3).
func BySHA1(sum string) (*Script, bool) {
	switch sum {
	case "c3f8721cbb97f72bc19e972846bd7aaf91901658", "cf0e94b2e9ffc7e04395cf88f7583fc309985910":
		return &Script{keyop.Free, integer(0)}, true
	case "e950836ed1e694540c503ef9972b8de518044d3b":
		return &Script{keyop.Free, integer(-1)}, true
	case "1cac51482acf5858da00f6d685d68f886cd6b6b2", "d75bb8b5bd13532ddedd17762e772346e39b321e":
		return &Script{keyop.ExtendTo, integer(0)}, true
	}
	return nil, false
}

// ByText returns the script with this text. It returns the SHA1 of the text also if it knows no such script.
func ByText(text string) (s *Script, sum string, ok bool) {
	digest := sha1.Sum([]byte(text)) //nolint:gosec // Redis names scripts by their SHA1.
	sum = hex.EncodeToString(digest[:])
	s, ok = BySHA1(sum)
	return s, sum, ok
}

// Op returns what the script does with these KEYS and ARGV. now is the wall clock, for scripts that name
// the time at which a key ends. Op.Names are the keys that are locks, as given: perhaps not all of keys, and
// perhaps with duplicates. The text of an error is meant for the client, after "ERR ".
func (s *Script) Op(keys, args []string, _ time.Time) (keyop.Op, error) {
	if len(keys) < 1 || len(args) < 1 || s.verb == keyop.ExtendTo && len(args) < 2 {
		return keyop.Op{}, errors.New("wrong number of keys or arguments for this script")
	}
	op := keyop.Op{Verb: s.verb, Names: keys[:1], Match: keyop.MatchValue, Compare: args[0]}
	if s.verb == keyop.ExtendTo {
		ms, err := strconv.ParseInt(args[1], 10, 40)
		if err != nil || ms <= 0 {
			return keyop.Op{}, errors.New("value is not an integer or out of range")
		}
		op.TTL = time.Duration(ms) * time.Millisecond
	}
	return op, nil
}

// Reply returns the answer of the script. args are those for which Op has succeeded, and keys has one
// element for each of the names that it has returned, also for duplicates. For a keyop.HolderOther,
// Key.Value must be what GET shows.
func (s *Script) Reply(_ []string, keys []keyop.Key) Reply {
	switch {
	case len(keys) == 0:
		return null()
	case keys[0].Applied:
		return integer(1)
	case keys[0].Holder == keyop.HolderNone:
		return s.missing
	}
	return integer(0)
}
