package server_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
)

// runShardWorker runs a worker of a set of four shards, and keeps count of those that it owns.
func runShardWorker(ctx context.Context, c *client.Client, owned *atomic.Int64) error {
	return c.Shards("set", 4).Run(ctx, "", func(ctx context.Context, _ int, _ client.Token) error {
		owned.Add(1)
		defer owned.Add(-1)
		<-ctx.Done()
		return nil
	})
}

func TestShardWorkerSurvivesRestrictions(t *testing.T) {
	for name, principal := range map[string]string{
		"no rights":    principalJSON("app", ruleJSON("lock", "x", "read", "")),
		"no elections": principalJSON("app", ruleJSON("semaphore", "set", "read acquire", "")),
		"no token":     principalJSON("other", allRights()),
		"quota":        withQuota(principalJSON("app", allRights()), `"holds":1`),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDeployment(t)
				var owned atomic.Int64
				go func() { // exits with the test
					if err := runShardWorker(t.Context(), d.app, &owned); t.Context().Err() == nil {
						t.Errorf("Run returned %v", err)
					}
				}()
				time.Sleep(time.Second)
				d.restrict(principal)
				time.Sleep(10 * time.Second)
				if n := owned.Load(); n != 4 {
					t.Errorf("the worker owns %d of 4 shards; the log is:\n%s", n, &d.appLog)
				}
			})
		})
	}
}

func TestShardWorkerFailsFastWithoutRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDeployment(t)
		for _, verbs := range []string{"acquire", "read", "read acquire"} { // and none for the elections
			d.setApp(principalJSON("app", ruleJSON("semaphore", "set", verbs, "")))
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := runShardWorker(ctx, d.app, new(atomic.Int64)); !errors.Is(err, client.ErrForbidden) {
				t.Errorf("with the rights %q, Run returned %v, want ErrForbidden", verbs, err)
			}
			cancel()
		}
	})
}
