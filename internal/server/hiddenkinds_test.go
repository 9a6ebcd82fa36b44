package server_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	coordv1 "coordd.dev/api/coord/v1"
)

// Rules that name each kind of the first release still allow calls about all kinds, but show no limiter.
func TestRightsFromBeforeLimiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rules []string
		for kind := range strings.FieldsSeq("lock semaphore election waitgroup once cond map channel") {
			rules = append(rules, ruleJSON(kind, "*", "read", ""))
		}
		n := startSecured(t, principalJSON("root", allRights()), principalJSON("old", strings.Join(rules, ",")))
		ctx, root := t.Context(), n.as("root")
		text := func(answer any, err error) string {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprint(answer)
		}
		s, err := coordv1.NewSessionServiceClient(root).OpenSession(ctx, &coordv1.OpenSessionRequest{})
		text(s, err)
		limiters, lease := coordv1.NewLimiterServiceClient(root), s.GetLease()
		text(limiters.SetLimiter(ctx, &coordv1.SetLimiterRequest{Lease: lease, RequestId: "s", Name: "secret", Rate: new(0.0), Burst: new(int64(1))}))
		for _, id := range []string{"1", "2", "3"} { // the first gets the token or the lock, and the others wait
			go func() {
				_, _ = limiters.TakeTokens(ctx, &coordv1.TakeTokensRequest{Lease: lease, RequestId: "t" + id, Name: "secret", Note: "secret"})
			}()
			go func() {
				_, _ = coordv1.NewLockServiceClient(root).Lock(ctx, &coordv1.LockRequest{Lease: lease, RequestId: id, Names: []string{"public"}})
			}()
		}
		synctest.Wait()
		for who, sees := range map[string]bool{"root": true, "old": false} {
			inspect := coordv1.NewInspectServiceClient(n.as(who))
			watch, err := inspect.Watch(ctx, &coordv1.WatchRequest{After: new(uint64)})
			text(nil, err)
			for _, answer := range []string{
				text(inspect.ListObjects(ctx, &coordv1.ListObjectsRequest{})),
				text(inspect.GetWaitGraph(ctx, &coordv1.GetWaitGraphRequest{})),
				text(watch.Recv()),
			} {
				if !strings.Contains(answer, "public") || strings.Contains(answer, "secret") != sees {
					t.Errorf("%s gets %s", who, answer)
				}
			}
			_, err = inspect.GetWaitGraph(ctx, &coordv1.GetWaitGraphRequest{Kind: coordv1.Kind_KIND_LIMITER, Name: "secret"})
			if (err == nil) != sees {
				t.Errorf("%s asks for the waits of the limiter: %v", who, err)
			}
		}
	})
}
