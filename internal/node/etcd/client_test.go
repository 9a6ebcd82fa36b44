package etcd

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/testenv"
)

func TestPhysicalCompactionCanBeCancelled(t *testing.T) {
	w := newTestCluster(t, "a")
	w.startAll()
	w.put("a", "1")
	m := w.running["a"]
	var puts []clientv3.Op
	for i := range 2 * compactionBatch {
		puts = append(puts, clientv3.OpPut(fmt.Sprint("key", i), ""))
	}
	for range 200 { // the compaction pauses after each batch
		_, err := m.Client().Txn(t.Context()).Then(puts...).Commit()
		testenv.Must(t, err)
	}
	store := m.etcd().KV()
	revision := store.Rev()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		for begun := false; !begun && ctx.Err() == nil; sleep.For(ctx, 20*time.Millisecond) {
			begun = store.FirstRev() == revision
		}
	}()
	if _, err := m.Client().Compact(ctx, revision, clientv3.WithCompactPhysical()); !errors.Is(err, context.Canceled) {
		t.Errorf("Compact returned %v, want the cancellation", err)
	}
}
