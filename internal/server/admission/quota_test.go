package admission

import (
	"context"
	"log/slog"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"

	"coordd.dev/internal/server/capacity"
)

func TestAwaitLeaderHasItsOwnQuota(t *testing.T) {
	c := New(Config{Capacity: capacity.NewGuard(nil), Quota: Quota{Streams: 1, Calls: 1}, Logger: slog.New(slog.DiscardHandler)})
	ctx := context.WithValue(t.Context(), callerKey{}, &Caller{address: "10.0.0.1:1"})
	want := func(admitted bool, method string) (leave func()) {
		t.Helper()
		leave, err := c.LimitCall(ctx, method, c.methods[method], nil)
		if (err == nil) != admitted {
			t.Fatalf("%s: %v", method, err)
		}
		return leave
	}
	leave := want(true, coordv1.ClusterService_AwaitLeader_FullMethodName)
	want(false, coordv1.ClusterService_AwaitLeader_FullMethodName)
	want(true, coordv1.LockService_Lock_FullMethodName)
	leave()
	want(true, coordv1.ClusterService_AwaitLeader_FullMethodName)
}
