package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog/etcderr"
)

const (
	// requestTimeout is the minimum timeout for an attempt. The timeout grows with each retry and with the
	// latency of recent requests, because resending an entry to a slow etcd only adds to its load.
	requestTimeout = time.Second

	// retryDelay is the backoff between attempts. Retries stop once retryLimit has passed since the first attempt.
	retryDelay = 100 * time.Millisecond
	retryLimit = 10 * time.Second
)

// retry calls attempt until it succeeds or fails permanently, ctx is cancelled, or retryLimit has passed.
// The error wraps ErrUnknown if any attempt may have taken effect.
func (e *Engine) retry(ctx context.Context, attempt func(context.Context) error) error {
	ctx = clientv3.WithRequireLeader(ctx) // makes a partitioned member fail the request immediately
	for began, unknown := time.Now(), false; ; {
		sent, usual := time.Now(), time.Duration(e.latency.Load())
		try, cancel := context.WithTimeout(ctx, max(requestTimeout, min(4*usual, retryLimit/2), sent.Sub(began)/2))
		err := attempt(try)
		cancel()
		if err == nil {
			e.latency.Store(int64(3*usual+time.Since(sent)) / 4)
			e.clearTrouble()
			return nil
		}
		class := etcderr.Classify(err)
		unknown = unknown || class == etcderr.Unknown
		if ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", context.Cause(ctx), err)
		} else if class != etcderr.Permanent && time.Since(began) < retryLimit {
			e.reportTrouble(err)
			waitToRetry(ctx)
			continue
		}
		if unknown {
			return fmt.Errorf("%w: %w", raftstore.ErrUnknown, err)
		}
		return err
	}
}

func waitToRetry(ctx context.Context) { sleep.For(ctx, retryDelay) }

// A txn is a transaction that commit may send several times. Its responses must show whether an earlier
// attempt was committed.
type txn struct {
	when         []clientv3.Cmp
	then, orelse []clientv3.Op
}

// commit sends a transaction, with retries. As with Append, the error wraps ErrNotLeader if the
// transaction will never be applied, and ErrUnknown otherwise.
func (e *Engine) commit(ctx context.Context, t txn) (res *clientv3.TxnResponse, err error) {
	err = e.retry(ctx, func(ctx context.Context) (err error) {
		res, err = e.kv.Txn(ctx).If(t.when...).Then(t.then...).Else(t.orelse...).Commit()
		return err
	})
	if err == nil {
		return res, nil
	}
	if etcderr.TooLarge(err) {
		err = fmt.Errorf("%w (etcd's --max-request-bytes must be at least its default of 1572864)", err)
	}
	if !errors.Is(err, raftstore.ErrUnknown) {
		err = fmt.Errorf("%w: %w", raftstore.ErrNotLeader, err)
	}
	return nil, err
}

// read reads keys, with retries.
func (e *Engine) read(ctx context.Context, key string, opts ...clientv3.OpOption) (res *clientv3.GetResponse, err error) {
	err = e.retry(ctx, func(ctx context.Context) (err error) {
		res, err = e.kv.Get(ctx, key, opts...)
		return err
	})
	return res, err
}

var errWatchEnded = errors.New("etcd ended the watch")

// A watch receives changes to a range of keys in order, until it is closed.
type watch struct {
	responses clientv3.WatchChan
	close     func()
}

// watch starts a watch at the given revision. The watch fails if the etcd member that serves it is
// partitioned from the other members.
func (e *Engine) watch(ctx context.Context, revision int64, key string, opts ...clientv3.OpOption) watch {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	responses := e.watcher.Watch(ctx, key, append(opts, clientv3.WithRev(revision), clientv3.WithFragment())...)
	return watch{responses, func() {
		cancel()
		for range responses { // drain until the etcd client closes the channel
		}
	}}
}

// watchError returns the error in a watch response, if any. ok is false if the watch's channel was closed.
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
