package core

import (
	"hash/crc32"
	"strconv"
	"strings"
)

// A set of shards is a convention of clients; the machine knows it only for rule E13. Each worker of the set NAME holds
// one permit of the semaphore NAME, whose limit is the number of shards. Shard i is the election NAME/i.
const (
	// MaxShards is the largest number of shards in a set. A worker waits for all of them in one call.
	MaxShards = MaxArms

	// MaxWorkerValue is the length of the longest value of a worker, in bytes. It is the note of its permit,
	// and the value of its leaderships.
	MaxWorkerValue = 256

	// ShardsGroup is the group in which workers acquire their permits. It tells them from other users of a semaphore.
	ShardsGroup = "coordd:shards"
)

// ShardOf returns which of n shards has a key. The result must never change.
func ShardOf(key string, n int) int { return int(int64(crc32.ChecksumIEEE([]byte(key))) % int64(n)) }

// ShardName returns the name of the election for a shard of a set.
func ShardName(set string, shard int) string { return set + "/" + strconv.Itoa(shard) }

// ParseShardName is the inverse of ShardName. ok is false if no shard can have the name.
func ParseShardName(name string) (set string, shard int, ok bool) {
	slash := strings.LastIndexByte(name, '/')
	shard, err := strconv.Atoi(name[slash+1:])
	if slash < 1 || err != nil || shard < 0 || shard >= MaxShards || strconv.Itoa(shard) != name[slash+1:] {
		return "", 0, false
	}
	return name[:slash], shard, true
}

// ShardNote returns the note of the leaderships in a set of n shards. Observers check their own n against it.
func ShardNote(n int) string { return "one of " + strconv.Itoa(n) + " shards" }
