package etcdlog

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
)

// The keys without the prefix. A leader and its followers always watch the keys from heir to member/,
// which sort as one range without the entries.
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

// number formats a number with as many digits as the largest one, so that keys sort and compare as
// numbers and people can read them.
func number(n uint64) string { return fmt.Sprintf("%020d", n) }

func parseNumber(kv *mvccpb.KeyValue) (uint64, error) {
	n, err := strconv.ParseUint(string(kv.Value), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %s is not a number: %w", errNotOurs, kv.Key, err)
	}
	return n, nil
}

func entryKey(index uint64) string { return keyEntries + number(index) }

// entryValue returns the value of an entry's key: the term in which it is appended, and its data.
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

// A leaderRecord is the value of the key leader. The lease shows a node whether the key is its own.
type leaderRecord struct {
	NodeID string           `json:"node"`
	Lease  clientv3.LeaseID `json:"lease"`
}

// encode returns v as JSON, which people can read with etcdctl. It panics if v has no JSON form.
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

// A txn is a transaction that commit may send several times. Its responses must show whether an earlier
// attempt was committed.
type txn struct {
	when         []clientv3.Cmp
	then, orelse []clientv3.Op
}

// commit sends a transaction until it gets a response. If ctx ends first, the error is ErrUnknown.
func (e *Engine) commit(ctx context.Context, t txn) (*clientv3.TxnResponse, error) {
	for {
		try, cancel := context.WithTimeout(ctx, requestTimeout)
		res, err := e.kv.Txn(try).If(t.when...).Then(t.then...).Else(t.orelse...).Commit()
		cancel()
		switch {
		case err == nil:
			e.clearTrouble()
			return res, nil
		case ctx.Err() != nil:
			return nil, fmt.Errorf("%w: %w: %w", raftstore.ErrUnknown, context.Cause(ctx), err)
		case errors.Is(err, rpctypes.ErrLeaseNotFound):
			return nil, fmt.Errorf("%w: %w", errLease, err)
		}
		e.reportTrouble(err)
		waitToRetry(ctx)
	}
}

// read repeats a read until it gets a response. Each attempt may take twice as long as the one before,
// because the member of etcd may hang, or the response may be large.
func (e *Engine) read(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	for limit := requestTimeout; ; limit *= 2 {
		try, cancel := context.WithTimeout(ctx, limit)
		res, err := e.kv.Get(try, key, opts...)
		late := try.Err() != nil
		cancel()
		switch {
		case err == nil:
			e.clearTrouble()
			return res, nil
		case !late || ctx.Err() != nil:
			return nil, err
		}
		e.reportTrouble(err)
	}
}

var errWatchEnded = errors.New("etcd ended the watch")

// A watch receives the changes of some keys in order, until it is closed.
type watch struct {
	responses clientv3.WatchChan
	close     func()
}

// watch starts a watch at a revision. It ends if the member of etcd that serves it loses contact with
// the other members.
func (e *Engine) watch(ctx context.Context, revision int64, key string, opts ...clientv3.OpOption) watch {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	responses := e.watcher.Watch(ctx, key, append(opts, clientv3.WithRev(revision), clientv3.WithFragment())...)
	return watch{responses, func() {
		cancel()
		for range responses { // until etcd's client closes the channel
		}
	}}
}

// watchError returns an error if a response of a watch has no events.
func watchError(res clientv3.WatchResponse, ok bool) error {
	switch err := res.Err(); {
	case !ok:
		return errWatchEnded
	case errors.Is(err, rpctypes.ErrCompacted):
		return errReadAgain
	case err != nil:
		return fmt.Errorf("watch: %w", err)
	}
	return nil
}
