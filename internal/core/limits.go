package core

import (
	"time"
	"unicode"
	"unicode/utf8"
)

// Limits that the client checks before it sends a request, and the cluster before it accepts one.
// They are constants because all nodes must decide alike: a flag could differ between them.
const (
	MinTTL         = 500 * time.Millisecond // of a session
	MaxTTL         = 24 * time.Hour
	MaxLockDelay   = 24 * time.Hour
	MaxMinHold     = 24 * time.Hour         // for which a lock is held at least
	MaxDelay       = 366 * 24 * time.Hour   // of an element or a reservation
	MaxKeep        = 3_660 * 24 * time.Hour // of the result of a once; also the longest idle timeout
	MinIdleTimeout = time.Second            // of a semaphore or a map

	MaxName     = 256     // bytes in the name of an object
	MaxMetadata = 4 << 10 // bytes in the name and the metadata of a session
	MaxNote     = 4 << 10 // bytes in the note of a hold
	MaxArms     = 1_024   // objects that one call waits for, such as the names of a LockAll
	MaxLineage  = 64      // holds that a wait names as those of its caller

	MaxPermits   = 1 << 40  // limit of a semaphore
	MaxCandidate = 4 << 10  // bytes in the value of a candidate or leader
	MaxCapacity  = 65_536   // elements in the buffer of a channel
	MaxElement   = 64 << 10 // bytes in an element of a channel
	MaxKey       = 1_024    // bytes in a key of a map
	MaxValue     = 64 << 10 // bytes in a value of a map
	MaxResult    = 64 << 10 // bytes in the result of a once
	MaxCodec     = 64       // bytes in the name of a codec
	MaxSlots     = 4_096    // numbered permits of one hold
	MaxTokens    = 1 << 40  // that one call takes from a limiter
	MaxReason    = 1_024    // bytes in the reason for which an attempt at an element failed
	MaxRedrive   = 4_096    // dead letters that one call sends back
)

// The state machine version that each feature requires. Package machine lists the ones that clients do not need.
const (
	VersionOfLimiters   = 6 // rate limiters
	VersionOfSlots      = 6 // numbered semaphore permits
	VersionOfGroups     = 6 // groups of waiters that take turns
	VersionOfMinHold    = 6 // minimum hold times
	VersionOfOnceExpiry = 6 // once results that expire
	VersionOfDelays     = 6 // delayed channel elements
	VersionOfRetries    = 6 // retry policies, dead letters and unused deliveries
	VersionOfQuotas     = 9 // quotas, idle timeouts and cleanup commands
)

// ValidName reports whether an object may have that name: 1 to MaxName bytes of UTF-8 without
// control characters.
func ValidName(name string) bool {
	if name == "" || len(name) > MaxName || !utf8.ValidString(name) {
		return false
	}
	for _, c := range name {
		if unicode.IsControl(c) {
			return false
		}
	}
	return true
}
