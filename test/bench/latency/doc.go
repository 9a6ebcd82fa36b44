// Package latency runs a program as if each of its processes were on a separate machine in a data center. It adds
// network and disk latency, and keeps processes from contending for a disk. The processes run unmodified, so every
// system in a comparison sees the same delays.
//
//	the caller ── Command ──► supervisor ──► the program and its descendants
//	                          │  ▲  ▲          │       │
//	                          │  │  └─ fsync ──┘       │     seccomp holds the call
//	                          │  └──── packets ────────┘     loopback is redirected to a TUN device
//	                          └─► releases each after its delay
//
// The supervisor runs in its own network and mount namespaces, so no packets reach the host's network.
// It requires Linux 5.19 and the ip and tc commands, but not netem. Root access is needed only if the
// system prevents unprivileged users from creating namespaces.
//
// Delays are constant and bandwidth is unlimited. The processes still share CPUs with each other and with the
// supervisor, whose scheduling latency adds to every delay. Measure the actual delays from inside the program instead
// of relying on the values in Config.
package latency

import "time"

// A Config describes the network and the disks.
type Config struct {
	RoundTrip time.Duration // over loopback with IPv4
	Sync      time.Duration // of each fsync and fdatasync, besides its own time

	// Dir is an existing directory. The program sees an empty file system in memory there, where a sync takes no time
	// of its own.
	Dir string
}
