package etcd

import (
	"context"
	"slices"
	"testing"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

func TestMovedLeaderUpdatesItsAddress(t *testing.T) {
	w := newTestCluster(t, "a", "b", "c")
	w.probe = func(context.Context, raftstore.Member) error { return nil }
	w.startAll()
	w.stop("b")
	w.put("a", "1") // b misses this write, so it cannot win an election against a
	w.stop("a")
	w.stop("c")
	w.members = slices.Clone(w.members)
	w.members[0].Address = w.nextAddress()
	w.start("a", false)
	w.start("b", false)

	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	for b := w.running["b"]; !slices.Equal(b.Members(), w.members); {
		if !sleep.For(ctx, retryInterval) {
			t.Fatalf("members %v, want %v", b.Members(), w.members)
		}
	}
	w.get("b", "1")
}
