// Package search builds the simulation with the runtime overlay from package seeded, runs test cases, and shrinks
// those that fail. It also measures what a search has exercised: see [Census] and [Coverage].
//
// Each case runs in its own process. This isolates cases from each other and allows a panic or hang to be reported
// like any other violation.
package search
