package core

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// Companions are a client-side convention. While the cluster stores other settings for a semaphore or limiter, a
// companion enforces the program's own. Its name is the original's stem followed by those settings. Nodes recognize
// such names only to give them the original's permissions.
const (
	semaphoreSuffix = "@limit=%d"
	limiterSuffix   = "@rate=%g,burst=%d"
	maxStem         = MaxName - 64 // leaves room for the longest suffix
)

// SemaphoreCompanion returns the name of the companion that enforces a limit for the named semaphore.
func SemaphoreCompanion(name string, limit int64) string {
	return Stem(name) + fmt.Sprintf(semaphoreSuffix, limit)
}

// LimiterCompanion returns the name of the companion that enforces a rate and a burst for the named limiter.
func LimiterCompanion(name string, rate float64, burst int64) string {
	return Stem(name) + fmt.Sprintf(limiterSuffix, rate, burst)
}

// Stem returns name, with its end replaced by a hash if it is too long for a companion's suffix.
func Stem(name string) string {
	if len(name) <= maxStem {
		return name
	}
	hash := fmt.Sprintf("~%.8x", sha256.Sum256([]byte(name)))
	return strings.ToValidUTF8(name[:maxStem-len(hash)], "") + hash
}

// CompanionStem reports whether on is a companion, and returns the stem of its original.
func CompanionStem(on Object) (stem string, ok bool) {
	stem, settings, found := strings.CutLast(on.Name, "@")
	switch {
	case found && on.Kind == Semaphore && strings.HasPrefix(settings, "limit="):
		var limit int64
		_, _ = fmt.Sscanf("@"+settings, semaphoreSuffix, &limit) // the comparison detects a failure
		return stem, on.Name == SemaphoreCompanion(stem, limit)
	case found && on.Kind == Limiter && strings.HasPrefix(settings, "rate="):
		var rate float64
		var burst int64
		_, _ = fmt.Sscanf("@"+settings, limiterSuffix, &rate, &burst)
		return stem, on.Name == LimiterCompanion(stem, rate, burst)
	}
	return "", false
}
