package core

import (
	"math"
	"time"
)

// A worker that only fails is always free for the next job, and would use up the attempts of all of them. So the
// workers of the Go client and of coordctl slow down from a failure until their next success.
const (
	// MinFailurePause is the time until the next job. It doubles with each one, up to MaxFailurePause.
	MinFailurePause = 100 * time.Millisecond
	MaxFailurePause = 10 * time.Second

	// FailingPriority is the priority with which such a worker receives, so that all others go first.
	FailingPriority = math.MinInt32
)
