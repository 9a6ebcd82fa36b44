//go:build seeded

package seeded

import (
	"crypto/tls"
	"net"
	"runtime"

	"coordd.dev/internal/rpc/retry"
	"coordd.dev/internal/server/admission"
)

// Enabled reports whether the program has the overlay.
const Enabled = true

// Seed sets the seed; see off.go.
func Seed(seed uint64, yields uint32) { runtime.SeededInit(seed, yields) }

// SetStalls sets how goroutines stall; see off.go.
func SetStalls(s Stalls) { runtime.SeededStalls(int64(s.Interval), int64(s.Longest), s.OneIn) }

// OnHandshake sets a hook in TLS handshakes; see off.go.
func OnHandshake(f func(net.Conn)) { tls.SeededHandshake = f }

// ScalePace sets the weights of streams and sessions; see off.go.
func ScalePace(stream int, session int64) { admission.SeededScale, retry.SeededScale = stream, session }

// A Process is a group of goroutines; see off.go.
type Process = runtime.SeededProcess

// Current returns the process of the calling goroutine; see off.go.
func Current() *Process { return runtime.SeededCurrentProcess() }
