package hraft_test

import (
	"fmt"
	"runtime"
	"runtime/metrics"
	"syscall"
	"testing"
	"time"

	"coordd.dev/raftstore/hraft"
)

const largeEntry = 512 << 10

// watchPeak samples a number of bytes until stop is called, which returns the largest in MiB.
func watchPeak(sample func() int64) (stop func() float64) {
	result := make(chan float64)
	go func() {
		for peak := sample(); ; peak = max(peak, sample()) {
			select {
			case result <- float64(peak) / (1 << 20):
				return
			case <-time.After(5 * time.Millisecond):
			}
		}
	}()
	return func() float64 { return <-result }
}

func bytesWritten(b *testing.B) int64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return int64(usage.Oublock) * 512 //nolint:unconvert // it has 32 bits on some platforms
}

func liveHeap() int64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

func startOnDisk(b *testing.B, c *diskCluster, i int, m *sizedMachine) {
	if _, err := c.Start(i, m); err != nil {
		b.Fatal(err)
	}
}

// BenchmarkDiskUse measures the write amplification and the peak disk use of one node whose state has a
// constant size. An iteration appends at up to 100 MiB/s until the next snapshot is written. Use -benchtime 2x.
func BenchmarkDiskUse(b *testing.B) {
	for _, test := range []struct {
		disk                 string
		free                 func() int64
		state, snapshotBytes int // MiB
	}{
		{"ample", ampleSpace, 0, 128}, {"ample", ampleSpace, 50, 128}, {"ample", ampleSpace, 500, 128},
		{"tight", noSpace, 50, 16}, {"tight", noSpace, 50, 128}, {"tight", noSpace, 500, 128},
	} {
		b.Run(fmt.Sprintf("disk=%s/S=%d/B=%d", test.disk, test.state, test.snapshotBytes), func(b *testing.B) {
			c, m := newDisks(b, 1), &sizedMachine{size: test.state << 20}
			c.tune = func(cfg *hraft.Config) {
				cfg.Free, cfg.SnapshotBytes = test.free, int64(test.snapshotBytes)<<20
				cfg.TrailingEntries, cfg.TrailingBytes = 0, cfg.SnapshotBytes/2
			}
			startOnDisk(b, c, 0, m)
			defer c.Kill(0)
			pace := time.Tick(5 * time.Millisecond)
			cycle := func() (stored int64) {
				for n := m.snapshots.Load(); m.snapshots.Load() == n; stored += largeEntry {
					<-pace
					appendBytes(b, c.engines[0], largeEntry)
				}
				return stored
			}
			cycle()
			before, stored, peak := bytesWritten(b), int64(0), watchPeak(c.disks[0].Size)
			for b.Loop() {
				stored += cycle()
			}
			b.ReportMetric(float64(bytesWritten(b)-before)/float64(stored), "written/stored")
			b.ReportMetric(peak(), "peak-MiB")
			takeSnapshot(b, c.engines[0])
			stats := c.engines[0].Stats()
			b.ReportMetric(float64(stats.Last-stats.First+1)*largeEntry/(1<<20), "retained-MiB")
		})
	}
}

// BenchmarkCatchUp measures how much the live heap of a whole cluster grows while a follower restarts,
// replays 200 MiB of log, and fetches another 200 MiB. Use -benchtime 1x.
func BenchmarkCatchUp(b *testing.B) {
	for range b.N {
		b.StopTimer()
		c := newDisks(b, 3)
		c.timeout, c.tune = 2*time.Second, func(cfg *hraft.Config) { cfg.SnapshotBytes = 1 << 40 }
		for i := range c.engines {
			startOnDisk(b, c, i, new(sizedMachine))
		}
		n := awaitLeader(c.engines)
		late, m, last := (n+1)%3, &sizedMachine{applyTime: time.Millisecond}, uint64(0)
		for i := range 800 {
			if last = appendBytes(b, c.engines[n], largeEntry); i == 400 {
				c.Kill(late)
				c.engines[late] = nil
			}
		}
		runtime.GC()
		before := liveHeap()
		peak := watchPeak(func() int64 { return liveHeap() - before })
		b.StartTimer()
		startOnDisk(b, c, late, m)
		for m.last.Load() < last {
			time.Sleep(time.Millisecond)
		}
		b.StopTimer()
		b.ReportMetric(peak(), "heap-MiB")
		for i := range c.engines {
			c.Kill(i)
		}
	}
}
