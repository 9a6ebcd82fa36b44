// Package core defines the terms that clients, nodes and the state machine share: the kinds of objects
// ([Kind]) and their limits, the names of calls and objects ([ID], [Object]), what a call waits for ([Arm])
// and how it ends ([Code], [Result]), fencing tokens, and the cluster clock. Every list of all kinds
// comes from here, so that a new primitive is added in one place.
//
// The package and all packages below it are pure: they have no clock, randomness, goroutine, lock or I/O.
// Logs, snapshots and messages contain the values of its enumerations, so these are never reordered.
//
// The package knows nothing about how a primitive works: the packages lock, election, channel, latch,
// limiter and table do.
package core
