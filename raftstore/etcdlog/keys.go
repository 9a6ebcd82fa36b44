package etcdlog

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strconv"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// These are the log's keys, without the prefix. All nodes watch the key range from "heir" through "member/". The
// names sort so that this range excludes the entries.
const (
	keyCluster   = "cluster"
	keyEntries   = "entry/"
	keyFirst     = "first"
	keySuccessor = "heir"
	keyLeader    = "leader"
	keyMembers   = "member/"
	keyManifest  = "snapshot"
	keyChunks    = "snapshot/"
	keyTail      = "tail"
)

// number formats n with zero padding, so that the results sort in numeric order and remain
// human-readable.
func number(n uint64) string { return fmt.Sprintf("%020d", n) }

func parseNumber(kv *mvccpb.KeyValue) (uint64, error) {
	n, err := strconv.ParseUint(string(kv.Value), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %s is not a number: %w", errNotOurs, kv.Key, err)
	}
	return n, nil
}

func entryKey(index uint64) string { return keyEntries + number(index) }

// entryValue encodes the value that is stored under an entry's key. The value consists of the term in which the entry
// is appended, followed by the entry's data.
func entryValue(term uint64, data []byte) string {
	b := make([]byte, 0, 8+len(data))
	return string(append(binary.BigEndian.AppendUint64(b, term), data...))
}

// A record is an entry as it is stored in etcd.
type record struct {
	index, term uint64
	data        []byte
}

func parseEntry(kv *mvccpb.KeyValue) (record, error) {
	index, err := strconv.ParseUint(string(kv.Key[min(len(keyEntries), len(kv.Key)):]), 10, 64)
	if err != nil || len(kv.Value) < 8 {
		return record{}, fmt.Errorf("%w: malformed entry %q (%d bytes)", errNotOurs, kv.Key, len(kv.Value))
	}
	return record{index, binary.BigEndian.Uint64(kv.Value), kv.Value[8:]}, nil
}

// A leaderRecord is the value of the "leader" key. A node compares the lease with its own to tell
// whether it wrote the key.
type leaderRecord struct {
	NodeID string           `json:"node"`
	Lease  clientv3.LeaseID `json:"lease"`
}

// encode returns v as JSON, so that it is readable in etcdctl. It panics if v cannot be encoded.
func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("etcdlog: encode %T: %v", v, err))
	}
	return string(b)
}

func decode(kv *mvccpb.KeyValue, v any) error {
	if err := json.Unmarshal(kv.Value, v); err != nil {
		return fmt.Errorf("%w: read %s: %w", errNotOurs, kv.Key, err)
	}
	return nil
}
