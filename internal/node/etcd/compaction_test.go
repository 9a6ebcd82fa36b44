package etcd

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// BenchmarkCompaction appends entries as the engine does, deletes all but the last fifth, and continues to
// append at full speed while etcd compacts. Compaction keeps up if appended/removed is below 1. The
// throughput during the compaction is relative to the throughput before it.
//
//	go test ./internal/node/etcd -run '^$' -bench Compaction -benchtime 1x
func BenchmarkCompaction(b *testing.B) {
	for _, load := range []struct{ entries, bytes int }{{2000, 256 << 10}, {500, 1 << 20}, {20_000, 100}} {
		b.Run(fmt.Sprintf("%dx%dB", load.entries, load.bytes), func(b *testing.B) {
			w := newTestCluster(b, "a")
			w.startAll()
			c := w.running["a"].Client()
			key := func(i int) string { return fmt.Sprintf("entry/%020d", i) }
			value, removed := strings.Repeat("x", load.bytes), load.entries*4/5
			write := func(i int) time.Duration {
				began := time.Now()
				if _, err := c.Txn(b.Context()).Then(clientv3.OpPut(key(i), value), clientv3.OpPut("tail", key(i))).Commit(); err != nil {
					b.Fatal(err)
				}
				return time.Since(began)
			}
			var appending, longestBefore, longest time.Duration
			for i := range load.entries {
				took := write(i)
				appending, longestBefore = appending+took, max(longestBefore, took)
			}
			began, compacted := time.Now(), make(chan error, 1)
			go func() {
				_, err := c.Delete(b.Context(), key(0), clientv3.WithRange(key(removed)))
				compacted <- errors.Join(err, w.running["a"].compact(b.Context()))
			}()
			writes := 0
			for ; len(compacted) == 0; writes++ {
				longest = max(longest, write(load.entries+writes))
			}
			if err := <-compacted; err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(longestBefore.Seconds(), "longest-before-s")
			b.ReportMetric(longest.Seconds(), "longest-write-s")
			b.ReportMetric(float64(writes)/float64(removed), "appended/removed")
			b.ReportMetric(float64(writes)/time.Since(began).Seconds()/(float64(load.entries)/appending.Seconds()), "throughput")
		})
	}
}
