// Package seeded makes a testing/synctest bubble deterministic by patching the Go runtime with a build overlay.
//
// A bubble provides virtual time, but four sources of randomness remain: goroutine scheduling, select statements, map
// iteration order and math/rand. In a program built with [Edits] and the build tag [Tag], the value passed to [Seed]
// determines all four:
//
//   - Only one goroutine in the bubble runs at a time. When it blocks or exits, the seed determines which runs next.
//     If the runtime preempts it, for example for garbage collection, the other goroutines keep waiting.
//   - To expose races, a goroutine may be made to yield or stall before locking a mutex.
//   - A goroutine waiting for a mutex counts as blocked, so time advances while the holder sleeps. Time also advances
//     while a goroutine polls in a loop, as gRPC does.
//   - A [Process] is a group of goroutines that can be paused to simulate SIGSTOP.
//
// The program must run with GOMAXPROCS=1 and use only one bubble. Maps keyed by pointers or interfaces must have
// fewer than 7,000 entries.
//
// Without the overlay, [Enabled] is false and the functions do nothing.
package seeded
