package core

import "math"

// A Rate is the rate of a limiter. It has the bits of a float64, so that each rate has one encoding
// and is equal to itself.
type Rate uint64

// InfiniteRate allows everything. It is the largest float64, like Inf of golang.org/x/time/rate.
const InfiniteRate Rate = 0x7fefffffffffffff

// NewRate returns the Rate for the given number of tokens per second.
func NewRate(perSecond float64) Rate {
	if perSecond == 0 { // also the negative zero
		return 0
	}
	return Rate(math.Float64bits(min(perSecond, math.MaxFloat64)))
}

// PerSecond returns the rate in tokens a second.
func (r Rate) PerSecond() float64 { return math.Float64frombits(uint64(r)) }

// Valid reports whether the rate is a number and not negative.
func (r Rate) Valid() bool { return r <= InfiniteRate }
