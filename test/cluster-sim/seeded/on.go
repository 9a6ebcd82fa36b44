//go:build seeded

package seeded

import "runtime"

// Enabled reports whether the program has the overlay.
const Enabled = true

// Seed sets the seed; see off.go.
func Seed(seed uint64, yields uint32) { runtime.SeededInit(seed, yields) }

// SetStalls sets how goroutines stall; see off.go.
func SetStalls(s Stalls) { runtime.SeededStalls(int64(s.Interval), int64(s.Longest), s.OneIn) }

// A Process is a group of goroutines; see off.go.
type Process = runtime.SeededProcess

// Current returns the process of the calling goroutine; see off.go.
func Current() *Process { return runtime.SeededCurrentProcess() }
