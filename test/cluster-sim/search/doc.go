// Package search builds the simulation with the runtime overlay from package seeded, runs test cases, and shrinks
// those that fail.
//
// Each case runs in its own process. This isolates cases from each other and allows a panic or hang to be reported
// like any other violation.
package search
