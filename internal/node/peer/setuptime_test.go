package peer

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestSetupAllowance(t *testing.T) {
	const slow = 7 * time.Second
	for name, test := range map[string]struct {
		delay func(elapsed time.Duration) time.Duration
		want  time.Duration
	}{
		"slow setup": {func(time.Duration) time.Duration { return slow }, 2 * slow},
		"partition":  {func(elapsed time.Duration) time.Duration { return 18*time.Second - elapsed }, 0},
		"recovery":   {func(elapsed time.Duration) time.Duration { return min(slow, 28*time.Second-elapsed) }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster, began := newTestCluster(t), time.Now()
			a, b := cluster.start("a:1", []string{"a:1"}, 0), cluster.start("b:1", nil, 0)
			defer a.stop()
			defer b.stop()
			synctest.Wait()
			a.mux.cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				select {
				case <-time.After(test.delay(time.Since(began))):
					return cluster.net.dial(ctx, address)
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
			var err error
			for range 7 {
				_, err = a.mux.NodeInfo(t.Context(), "b:1", "")
			}
			if got := a.mux.SetupAllowance(); err != nil || got != test.want {
				t.Errorf("%s: the allowance is %v, want %v; last error: %v", name, got, test.want, err)
			}
		})
	}
}
