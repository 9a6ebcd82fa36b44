package client_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// BenchmarkLockUnlock measures Lock and Unlock without contention, on a cluster of one node in
// memory. The goroutines share one client, and so one stream.
func BenchmarkLockUnlock(b *testing.B) {
	for _, goroutines := range []int{1, 64, 1024} {
		b.Run(fmt.Sprintf("goroutines=%d", goroutines), func(b *testing.B) {
			c := coordtest.New(b).Dial()
			locks := make([]*client.Mutex, goroutines)
			for i := range locks {
				locks[i] = c.Mutex(fmt.Sprintf("lock/%d", i))
			}
			b.ReportAllocs()
			b.ResetTimer()
			var wg sync.WaitGroup
			for i, mu := range locks {
				n := b.N / goroutines
				if i < b.N%goroutines {
					n++
				}
				wg.Go(func() {
					for range n {
						pass(mu)
					}
				})
			}
			wg.Wait()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "pairs/s")
		})
	}
}

// BenchmarkDelegated measures Lock and Unlock of a delegated lock, which need no call.
func BenchmarkDelegated(b *testing.B) {
	for _, goroutines := range []int{1, 64} {
		b.Run(fmt.Sprintf("goroutines=%d", goroutines), func(b *testing.B) {
			mu := coordtest.New(b).Dial(client.WithDelegation()).Mutex("m")
			for range 100 {
				pass(mu)
			}
			b.ReportAllocs()
			b.ResetTimer()
			var wg sync.WaitGroup
			for range goroutines {
				wg.Go(func() {
					for range b.N / goroutines {
						pass(mu)
					}
				})
			}
			wg.Wait()
		})
	}
}

// BenchmarkSendAll compares SendAll with a loop of Send, on three nodes in memory. Disk and network
// latency increase the ratio. If the capacity is small, a receiver drains the channel and sets the pace.
func BenchmarkSendAll(b *testing.B) {
	for _, test := range []struct{ capacity, n int }{{50_000, 50_000}, {16, 2_000}, {0, 2_000}} {
		b.Run(fmt.Sprintf("capacity=%d", test.capacity), func(b *testing.B) {
			const sample = 2_000
			cluster := coordtest.NewCluster(b, 3)
			c, receiver := cluster.Dial(), cluster.Dial()
			ch := client.NewChan[int](c, "c", test.capacity)
			perElement := func(n int, send func()) (seconds, entries float64) {
				var receiving sync.WaitGroup
				index, began := logIndex(b, c), time.Now()
				receiving.Go(func() {
					in := client.NewChan[int](receiver, "c", test.capacity)
					for range n - test.capacity {
						in.Recv()
					}
				})
				send()
				receiving.Wait()
				seconds, entries = time.Since(began).Seconds()/float64(n), float64(logIndex(b, c)-index)/float64(n)
				_ = c.Delete(b.Context(), client.KindChan, "c") // an empty channel is already gone
				return seconds, entries
			}
			var loop, bulk, entries float64
			for b.Loop() {
				s, _ := perElement(sample, func() {
					for i := range sample {
						ch.Send(i)
					}
				})
				loop += s
				s, entries = perElement(test.n, func() {
					if _, err := ch.SendAll(b.Context(), upTo(test.n)); err != nil {
						b.Fatal(err)
					}
				})
				bulk += s
			}
			b.ReportMetric(float64(b.N)/bulk, "elements/s")
			b.ReportMetric(entries, "entries/element")
			b.ReportMetric(loop/bulk, "x-loop")
		})
	}
}
