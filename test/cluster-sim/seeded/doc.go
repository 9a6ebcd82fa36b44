// Package seeded makes a testing/synctest bubble repeatable, by an overlay of Go's runtime.
//
// A bubble has virtual time, but four things in it are still random: which goroutine runs next, which case a
// select takes, the order of maps, and package math/rand. In a program that is built with [Edits] and the tag
// [Tag], all of them follow from the argument of [Seed]:
//
//   - One goroutine of the bubble runs at a time. When it blocks or ends, the seed chooses the next one. If Go
//     preempts it, for example for the garbage collector, no other goroutine of the bubble runs meanwhile.
//   - The seed can also make a goroutine give way or stall before it locks a mutex, which exposes races.
//   - A goroutine that waits for a mutex counts as blocked, so time goes on while the holder sleeps. Time also goes
//     on while one polls in a loop, as gRPC does.
//   - A [Process] is a group of goroutines that can be paused, as by SIGSTOP.
//
// Such a program must run with GOMAXPROCS=1, and has only one bubble. A map in it must have fewer than 7,000 keys
// if these are pointers or interfaces.
//
// Without the overlay, [Enabled] is false and the functions do nothing.
package seeded
