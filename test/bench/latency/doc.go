// Package latency runs a program as if each of its processes had a machine of its own in a data centre: the
// network and the disks take time, and no process waits for the disk of another. The processes need no changes, so
// all systems that are compared pay the same.
//
//	the caller ── Command ──► supervisor ──► the program and its descendants
//	                          │  ▲  ▲          │       │
//	                          │  │  └─ fsync ──┘       │     seccomp holds the call
//	                          │  └──── packets ────────┘     loopback is redirected to a TUN device
//	                          └─► lets each go on when it is due
//
// The supervisor has a network and a mount namespace of its own, so no packet leaves it. It needs Linux 5.19 and
// the programs ip and tc, but no netem, and no root if users may create namespaces.
//
// The delays are constant, and bandwidth has no limit. The processes still share the processors, also with the
// supervisor, whose wake-ups add to each delay. So measure the delays inside, and do not trust the Config.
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
