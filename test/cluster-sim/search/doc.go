// Package search builds the simulated world with the overlay of package seeded, runs cases in it, and shrinks
// those that fail.
//
// Each case runs in a process of its own. So no case depends on those before it, and a panic or a hang is a
// violation like any other.
package search
