package etcdlog

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

// An append never retries forever, and fails definitely only if no attempt can have been applied.
func TestOutcomeOfFailedAppend(t *testing.T) {
	for name, test := range map[string]struct {
		first, later                error
		unknown, retries, keepsTerm bool
	}{
		"too large":               {first: rpctypes.ErrRequestTooLarge, keepsTerm: true},
		"too large after timeout": {first: rpctypes.ErrTimeout, later: rpctypes.ErrRequestTooLarge, unknown: true},
		"denied":                  {first: rpctypes.ErrNoLeader, later: rpctypes.ErrPermissionDenied},
		"denied after timeout":    {first: context.DeadlineExceeded, later: rpctypes.ErrPermissionDenied, unknown: true},
		"no leader":               {first: rpctypes.ErrNoLeader, later: rpctypes.ErrNoLeader, retries: true},
		"no space":                {first: rpctypes.ErrNoSpace, later: rpctypes.ErrNoSpace, unknown: true, retries: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, next := new(clientv3.Client), test.first
			etcdtest.Meddle(client, func(context.Context, etcdtest.Commit) (_ *clientv3.TxnResponse, err error) {
				err, next = next, test.later
				return nil, err
			})
			l, began := &leader{engine: &Engine{cfg: Config{}.withDefaults(), kv: client.KV}}, time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := l.append(ctx, nil).err
			if errors.Is(err, raftstore.ErrUnknown) != test.unknown || errors.Is(err, raftstore.ErrNotLeader) == test.unknown {
				t.Errorf("%s: got %v", name, err)
			}
			if took := time.Since(began); took > retryLimit || (took == retryLimit) != test.retries {
				t.Errorf("%s: gave up after %v", name, took)
			}
			if (l.ended == nil) != test.keepsTerm {
				t.Errorf("%s: the term ended with %v", name, l.ended)
			}
		})
	}
}

func TestRetryOutlastsSlowEtcd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &Engine{cfg: Config{}.withDefaults()}
		attempts := func(latency time.Duration) (n int) {
			err := e.retry(t.Context(), func(ctx context.Context) error {
				n++
				sleep.For(ctx, latency)
				return ctx.Err()
			})
			if err != nil {
				t.Errorf("a request that takes %v failed: %v", latency, err)
			}
			return n
		}
		attempts(3 * time.Second)
		if n := attempts(2 * time.Second); n != 1 {
			t.Errorf("the second slow request took %d attempts, want 1", n)
		}
		for range 5 {
			attempts(time.Millisecond)
		}
		if attempts(2*time.Second) == 1 {
			t.Error("the timeout stayed long after etcd had recovered")
		}
	})
}
