package keys

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"unicode"
	"unicode/utf8"

	"coordd.dev/internal/core"
)

// If a key is not a valid lock name, its lock name keeps this many bytes from the key's start and end, so that
// people can recognize it and access rules can match it. Never change these values: mutual exclusion depends on
// all nodes computing the same name.
const (
	keptHead = 150
	keptTail = 40
)

// lockNames returns the name of the lock for each key (rule R1).
func lockNames(keys []string) []string {
	names := keys
	for i, key := range keys {
		if !core.ValidName(key) {
			names = slices.Clone(names)
			names[i] = digestName(key)
		}
	}
	return names
}

// digestName returns a valid name for any key.
func digestName(key string) string {
	readable := func(r rune) bool { return r != utf8.RuneError && !unicode.IsControl(r) }
	head, tail := 0, len(key)
	for {
		r, size := utf8.DecodeRuneInString(key[head:])
		if !readable(r) || head+size > keptHead {
			break
		}
		head += size
	}
	for {
		r, size := utf8.DecodeLastRuneInString(key[:tail])
		if !readable(r) || len(key)-tail+size > keptTail {
			break
		}
		tail -= size
	}
	return fmt.Sprintf("%s#%x#%s", key[:head], sha256.Sum256([]byte(key)), key[tail:])
}
