//go:build !seeded

package seeded

import "net"

// Enabled reports whether the program has the overlay.
const Enabled = false

// Seed sets the seed. Call it before the bubble begins. A goroutine gives way before one in yields of its locks,
// or never if that is 0.
func Seed(seed uint64, yields uint32) {}

// SetStalls sets how goroutines stall from now on.
func SetStalls(Stalls) {}

// OnHandshake sets a function that TLS servers call before the key exchange, and before they verify a client.
func OnHandshake(func(net.Conn)) {}

// ScalePace sets how many times nodes count each stream or waiting call when they pace their clients, and how many
// times Go clients count each session when they pace themselves.
func ScalePace(stream int, session int64) {}

// A Process is a group of goroutines. A new goroutine belongs to the process of its creator, and a function of
// time.AfterFunc to the process that has set the timer. The zero value is a process that runs.
type Process struct{}

// Enter adds the calling goroutine to the process.
func (*Process) Enter() {}

// Pause keeps the goroutines of the process from running. Call synctest.Wait first.
func (*Process) Pause() {}

// Resume ends a pause.
func (*Process) Resume() {}

// Current returns the process of the calling goroutine, or nil.
func Current() *Process { return nil }
