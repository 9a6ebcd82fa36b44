package core

import "math"

// A Rate is a limiter's refill rate. It stores the bits of a float64, so that each rate has a
// single encoding and always compares equal to itself.
type Rate uint64

// InfiniteRate allows everything. It is the largest float64, like Inf in golang.org/x/time/rate.
const InfiniteRate Rate = 0x7fefffffffffffff

// NewRate returns the Rate for the given number of tokens per second.
func NewRate(perSecond float64) Rate {
	if perSecond == 0 { // also matches negative zero
		return 0
	}
	return Rate(math.Float64bits(min(perSecond, math.MaxFloat64)))
}

// PerSecond returns the rate in tokens per second.
func (r Rate) PerSecond() float64 { return math.Float64frombits(uint64(r)) }

// Valid reports whether the rate is a number and not negative.
func (r Rate) Valid() bool { return r <= InfiniteRate }
