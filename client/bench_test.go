package client_test

import (
	"fmt"
	"sync"
	"testing"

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
//
// On an AMD EPYC, "go run ./test/bench -parts delegation" measures 164 ns per cycle, or 433 ns with 64 goroutines.
// A sync.Mutex takes 9 ns and 47 ns.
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
