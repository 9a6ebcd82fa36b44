// Package core defines the types that clients, nodes and the state machine share. These include object
// kinds ([Kind]) and their limits, identifiers for calls and objects ([ID], [Object]), requests
// ([Arm]), outcomes ([Code], [Result]), fencing tokens and the cluster clock. Every list of kinds is
// derived from this package, so a new primitive needs to be registered only once.
//
// This package and its subpackages are pure: they use no clock, randomness, goroutines, locks or I/O.
// Enum values appear in logs, snapshots and messages, and must never be reordered.
//
// The primitives themselves are implemented in packages lock, election, channel, latch, limiter and
// table.
package core
