package core

import (
	"time"
	"unicode"
	"unicode/utf8"
)

// Both the client and the cluster check these limits. They are constants rather than flags, because
// every node must enforce the same values.
const (
	MinTTL         = 500 * time.Millisecond // session TTL
	MaxTTL         = 24 * time.Hour
	MaxLockDelay   = 24 * time.Hour
	MaxMinHold     = 24 * time.Hour         // minimum hold time of a lock
	MaxDelay       = 366 * 24 * time.Hour   // delay of an element or a reservation
	MaxKeep        = 3_660 * 24 * time.Hour // retention of a once's result; also the maximum idle timeout
	MinIdleTimeout = time.Second            // for semaphores and maps

	MaxName     = 256     // bytes in an object name
	MaxMetadata = 4 << 10 // bytes in a session's name and metadata
	MaxNote     = 4 << 10 // bytes in a hold's note
	MaxArms     = 1_024   // objects that one call waits for, such as the names of a LockAll
	MaxLineage  = 64      // holds that a wait can promise to keep

	MaxPermits   = 1 << 40  // limit of a semaphore
	MaxCandidate = 4 << 10  // bytes in the value of a candidate or leader
	MaxCapacity  = 1 << 20  // elements in a channel's buffer
	MaxElement   = 64 << 10 // bytes in a channel element
	MaxKey       = 1_024    // bytes in a map key
	MaxValue     = 64 << 10 // bytes in a map value
	MaxResult    = 64 << 10 // bytes in a once's result
	MaxCodec     = 64       // bytes in a codec name
	MaxSlots     = 4_096    // numbered permits per hold
	MaxTokens    = 1 << 40  // limiter tokens per call
	MaxReason    = 1_024    // bytes in the reason for a failed attempt
	MaxRedrive   = 4_096    // dead letters per redrive

	// DefaultCapacity is the capacity of a dead-letter channel that the cluster creates. Before
	// VersionOfBacklogs, it is also the maximum capacity.
	DefaultCapacity = 65_536

	MaxBatch         = 1_024     // elements in one bulk send or prefetch
	MaxBatchBytes    = 256 << 10 // total size of the elements in a bulk send
	MaxPrefetchBytes = 1 << 20   // total size of the elements in a prefetch, without the last one
)

// ValidName reports whether name is a valid object name: 1 to MaxName bytes of UTF-8 without control
// characters.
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
