package core

import (
	"hash/crc32"
	"strconv"
	"strings"
)

// Shard sets are a client-side convention; the state machine recognizes them only to enforce rule E13. Each worker in
// the set NAME holds one permit of the semaphore NAME, whose limit is the number of shards. Shard i is the election
// NAME/i.
const (
	// MaxShards is the largest number of shards in a set. A worker waits for all of them in one call.
	MaxShards = MaxArms

	// MaxWorkerValue is the maximum length of a worker's value, in bytes. The value is stored as the note on the
	// worker's permit, and as its leader value in each shard's election.
	MaxWorkerValue = 256

	// ShardsGroup is the group in which workers acquire their permits. It distinguishes workers from other users of a
	// semaphore.
	ShardsGroup = "coordd:shards"
)

// ShardOf returns which of n shards a key belongs to. The result must never change.
func ShardOf(key string, n int) int { return int(int64(crc32.ChecksumIEEE([]byte(key))) % int64(n)) }

// ShardName returns the name of the election for a shard of a set.
func ShardName(set string, shard int) string { return set + "/" + strconv.Itoa(shard) }

// ParseShardName is the inverse of ShardName. ok is false if name is not a valid shard name.
func ParseShardName(name string) (set string, shard int, ok bool) {
	slash := strings.LastIndexByte(name, '/')
	shard, err := strconv.Atoi(name[slash+1:])
	if slash < 1 || err != nil || shard < 0 || shard >= MaxShards || strconv.Itoa(shard) != name[slash+1:] {
		return "", 0, false
	}
	return name[:slash], shard, true
}

// ShardNote returns the note on each shard's hold in a set of n shards. Observers use it to verify that they assume
// the same n.
func ShardNote(n int) string { return "one of " + strconv.Itoa(n) + " shards" }
