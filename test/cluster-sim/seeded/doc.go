// Package seeded makes a testing/synctest bubble deterministic by patching the Go runtime with a build overlay.
//
// A bubble provides virtual time, but four sources of randomness remain: goroutine scheduling, select
// statements, map iteration order and math/rand. To make all four deterministic, build the program
// with [Edits] and the build tag [Tag], and call [Seed]. The patched runtime behaves as follows:
//
//   - Only one goroutine in the bubble runs at a time. When it blocks or exits, the seed determines
//     which goroutine runs next. Preemption, such as for garbage collection, does not let another
//     goroutine run.
//   - To expose races, the runtime sometimes makes a goroutine yield or stall before it locks a mutex.
//   - A goroutine is treated as blocked while it waits for a mutex. This lets virtual time advance
//     while the mutex's holder sleeps. Time also advances while a goroutine polls in a loop, as gRPC
//     does.
//   - A [Process] is a group of goroutines that can be paused to simulate SIGSTOP.
//   - [OnHandshake] lets the cryptography of a TLS handshake take virtual time. With [PaceEdits],
//     [ScalePace] lets one client stand for many.
//
// The program must run with GOMAXPROCS=1 and use only one bubble. Maps keyed by pointers or interfaces must have
// fewer than 28,000 entries, or the program crashes with a message that says so.
//
// Without the overlay, [Enabled] is false and the functions do nothing.
package seeded
