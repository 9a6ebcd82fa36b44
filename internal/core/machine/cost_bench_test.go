//go:build unix

package machine_test

import (
	"flag"
	"fmt"
	"runtime"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/core/machine"
)

var costlyOps = flag.Int("costly-ops", 16<<10, "how many ops or commands BenchmarkCostliest sends at once; the default fills a frame")

// This reports the processor time of the costliest entry that the leader makes of each load. Run it with
// -benchtime 1x, because each round builds its state again.
//
// Each load builds queues of up to 100,000 calls, then sends 16,384 calls at once. The result is the slowest of the
// first three entries, including garbage collection. These results from an AMD EPYC vary by up to a factor of two:
//
//   - A session with 1,000 semaphore waits ends: 7 ms.
//   - An entry is full of resizes, transfers, redrives, reads or large LockAll calls: up to 40 ms.
//   - Every call involves a Select or LockAll with 1,024 arms: up to 51 ms.
//   - A session with 60,000 holds reconnects: 61 ms.
//   - The longest deadlock searches: up to 80 ms.
//   - Holds with 4,096 scattered slots are acquired, or released one slot at a time: up to 82 ms.
func BenchmarkCostliest(b *testing.B) {
	for _, c := range append(countedCases(), behindDeadlockCase()) {
		b.Run(c.name, func(b *testing.B) { benchmarkCase(b, c, machine.MaxWaiters) })
	}
}

// This reports the processor time of an entry that frees or wakes many things.
func BenchmarkMass(b *testing.B) {
	for _, c := range massCases() {
		for _, n := range []int{10_000, machine.MaxWaiters} {
			b.Run(fmt.Sprintf("%s/%d", c.name, n), func(b *testing.B) { benchmarkCase(b, c, n) })
		}
	}
}

// BenchmarkMillionHoldsExpire reports the CPU time of the longest entry, with and without the limit of
// rule A2. A session ends atomically, so the result depends on its size. Use -benchtime 1x.
func BenchmarkMillionHoldsExpire(b *testing.B) {
	for _, perSession := range []int{1_000, callsPerSession} {
		b.Run(fmt.Sprintf("holds-per-session=%d", perSession), func(b *testing.B) {
			var before, after time.Duration
			for range b.N {
				before, after = longestExpiry(b, 9, perSession), longestExpiry(b, 10, perSession)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(before.Seconds()*1000, "version9-cpu-ms")
			b.ReportMetric(after.Seconds()*1000, "batches-cpu-ms")
			b.ReportMetric(before.Seconds()/after.Seconds(), "ratio")
		})
	}
}

func longestExpiry(b *testing.B, version uint64, perSession int) (longest time.Duration) {
	const holds = 1_000_000
	r := newBuilder(b, version)
	for first := 0; first < holds; first += perSession {
		r.many(min(perSession, holds-first), func(i int) machine.Op { return lockOp(numbered("expires", first+i)) })
	}
	runtime.GC()
	for elapsed, ended := machine.MaxTTL, 0; ended < holds; elapsed = 0 {
		start := usedCPU(b)
		r.apply(elapsed)
		longest = max(longest, usedCPU(b)-start)
		ended += len(r.machine.Changes())
	}
	return longest
}

func benchmarkCase(b *testing.B, c costlyCase, n int) {
	var longest time.Duration
	for range b.N {
		r := newBuilder(b, machine.Version)
		l := c.build(r, n)
		entries := entriesOf(r.commands(l, *costlyOps))
		runtime.GC()
		for _, entry := range entries[:min(len(entries), 3)] {
			before := usedCPU(b)
			_, events := r.apply(l.elapsed, entry...)
			longest = max(longest, usedCPU(b)-before)
			r.checkAnswers(events)
		}
	}
	b.ReportMetric(0, "ns/op") // it would include the building
	b.ReportMetric(longest.Seconds()*1000, "cpu-ms/entry")
}

// usedCPU includes the garbage collector, and depends little on what else the machine does.
func usedCPU(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
