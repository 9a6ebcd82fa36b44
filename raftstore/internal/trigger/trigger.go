// Package trigger decides when an engine takes a snapshot. The engines measure their logs and their
// free space themselves.
//
// A snapshot rewrites the whole state, so fixed thresholds would make the cost of a write grow with
// the state. An engine with enough space therefore postpones a snapshot until the log has grown by
// the size of the previous one. Each byte is then written about twice.
package trigger

import "time"

const (
	// If a snapshot is larger than bytesPerThreshold, Thresholds.Entries is scaled up in proportion to the snapshot's
	// size. The value matches the default threshold of 16,384 entries. Even a small entry costs a 4 KiB page write,
	// so 16,384 entries write at least 64 MiB.
	bytesPerThreshold = 64 << 20

	// maxReplayTime limits how much a postponed snapshot can slow down a restart. It matters for logs
	// of many small commands, which take much longer to apply than large values do.
	maxReplayTime = 10 * time.Second
)

// Growth describes the entries that were applied since the latest snapshot.
type Growth struct {
	Entries   uint64
	Bytes     int64
	ApplyTime time.Duration
}

// Thresholds are an engine's configured limits for [Growth].
type Thresholds struct {
	Entries uint64
	Bytes   int64
}

// Reached reports whether g has reached either threshold.
func (t Thresholds) Reached(g Growth) bool { return g.Entries >= t.Entries || g.Bytes >= t.Bytes }

// Premature reports whether g is too small to justify replacing a snapshot of the given size.
func (t Thresholds) Premature(g Growth, size int64) bool {
	entries := float64(t.Entries) * max(1, float64(size)/bytesPerThreshold)
	return float64(g.Entries) < entries && g.Bytes < max(t.Bytes, size) && g.ApplyTime < maxReplayTime
}
