package etcdlog

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/platform/sleep"
)

// A slowLease answers each renewal after a delay.
type slowLease struct {
	clientv3.Lease
	delay time.Duration
}

func (s slowLease) KeepAliveOnce(ctx context.Context, _ clientv3.LeaseID) (*clientv3.LeaseKeepAliveResponse, error) {
	sleep.For(ctx, s.delay)
	return &clientv3.LeaseKeepAliveResponse{}, ctx.Err()
}

func TestSlowRenewals(t *testing.T) {
	const ttl = 2 * time.Second
	for _, c := range []struct {
		delay, lasts time.Duration
		want         error
	}{
		{1400 * time.Millisecond, time.Minute, context.DeadlineExceeded},
		{1600 * time.Millisecond, ttl, errLease},
	} {
		synctest.Test(t, func(t *testing.T) {
			var attempts sync.WaitGroup
			defer attempts.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			e, began := &Engine{cfg: Config{TTL: ttl, Client: &clientv3.Client{Lease: slowLease{delay: c.delay}}}}, time.Now()
			if err := e.renew(ctx, &attempts, 1, began, ttl); !errors.Is(err, c.want) || time.Since(began) != c.lasts {
				t.Errorf("with renewals of %v: %v after %v, want %v after %v", c.delay, err, time.Since(began), c.want, c.lasts)
			}
		})
	}
}
