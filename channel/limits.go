package channel

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// These limits are constants rather than flags, because every node must enforce the same values.
const (
	// MaxElement and MaxCodec are the maximum lengths of an element and a codec name, in bytes.
	MaxElement = core.MaxElement
	MaxCodec   = core.MaxCodec

	// MinSizeLimit is the lowest limit on the size of a channel, in bytes; see [Table.SizeLimit]. A sender
	// blocks until its element fits.
	MinSizeLimit = 64 << 20

	// MaxStored is the default limit on the total size of one client's elements, in bytes. Each
	// element is charged its length plus Overhead, so even empty elements count against the limit.
	//
	// If a send exceeds MaxStored, it is rejected instead of blocking. The quota spans all of a
	// client's channels, but a receive wakes only the senders on its own channel. A blocked sender
	// therefore has no way to notice that another channel has freed up quota.
	//
	// The quota is checked only when a send arrives. Waiting senders are not checked again, because
	// the cluster already stores their elements.
	MaxStored = quota.BytesShare
	Overhead  = 128

	// recordSize is roughly the memory that an element needs apart from its value.
	recordSize = 192
)

// Size returns the size of a channel that has n elements with the given total length. Elements beyond the
// default capacity also count their records, so that a channel of tiny elements fills up before the nodes do.
func Size(n, bytes int64) int64 { return bytes + max(n-core.DefaultCapacity, 0)*recordSize }

// Share returns the part of a larger limit that one channel may use. It leaves enough room for the channel's
// senders to block before that limit rejects them.
func Share(limit int64) int64 { return limit / 4 * 3 }

// MemoryShare is like Share for a limit on memory. It also leaves room for the records that Size does not count.
func MemoryShare(limit int64) int64 { return Share(limit) - core.DefaultCapacity*recordSize }

// EnableBacklogs raises the maximum capacity. The state machine calls it at core.VersionOfBacklogs.
func (t *Table) EnableBacklogs() { t.maxCapacity = core.MaxCapacity }

func (t *Table) hasBacklogs() bool { return t.maxCapacity > core.DefaultCapacity }

// SetClusterLimit sets the size that the nodes have room for in one channel.
func (t *Table) SetClusterLimit(size int64) { t.clusterLimit = size }

// ClusterLimit returns the argument of the last SetClusterLimit, or 0.
func (t *Table) ClusterLimit() int64 { return t.clusterLimit }

// SizeLimit returns the [Size] at which a channel is full. That is the cluster's limit or a [Share] of its
// creator's quota, whichever is lower, but at least MinSizeLimit.
func (t *Table) SizeLimit(obj core.Object) int64 {
	c, _ := t.channels.Get(obj)
	return t.sizeLimit(c)
}

func (t *Table) sizeLimit(c channel) int64 {
	return max(MinSizeLimit, min(t.clusterLimit, Share(t.ledger.Usage(c.owner, quota.ChannelBytes).Limit)))
}

// hasRoom reports whether a channel can take one more element of the given length.
func (t *Table) hasRoom(c channel, length int) bool {
	n := c.numElements() + 1
	size := Size(n, c.bytes+int64(length))
	return n <= c.capacity && (size <= MinSizeLimit || size <= t.sizeLimit(c))
}
