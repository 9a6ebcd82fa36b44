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

func TestDefaultQuotasGrowWithMemory(t *testing.T) {
	for given, want := range map[Quota]Quota{
		{Room: 100}:                           {Streams: 8_192, Calls: 4_096, Watches: 1_024, Burst: 2_000},
		{Room: 20_000}:                        {Streams: 20_000, Calls: 20_000, Watches: 20_000, Burst: 20_000},
		{Room: 1 << 30, Streams: 1, Calls: 2}: {Streams: 1, Calls: 2, Watches: 100_000, Burst: 100_000},
	} {
		want.Room, want.Opens = given.Room, 500
		if got := given.withDefaults(); got != want {
			t.Errorf("%+v became %+v", given, got)
		}
	}
}

func TestOneHostGetsMostConnectionsButNotAll(t *testing.T) {
	if got := (ConnectionLimits{Total: 8_000}).withDefaults().PerHost; got != 7_000 {
		t.Errorf("one host may have %d of 8,000 connections", got)
	}
}
