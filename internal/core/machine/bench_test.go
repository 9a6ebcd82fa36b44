package machine_test

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// The benchmarks measure Apply without the log and, except for BenchmarkEntry, without decoding. A
// pair is a Lock and its Unlock, each of them one op.

// A caller is a session that a benchmark uses to lock.
type caller struct {
	frame machine.Frame
	last  core.Seq
}

func (r *harness) callers(n int) []caller {
	first := r.open(n, machine.MaxTTL)
	callers := make([]caller, n)
	for i := range callers {
		callers[i].frame = machine.Frame{Session: first + core.SessionID(i), Epoch: 1, Ops: make([]machine.Op, 1)}
	}
	return callers
}

// lock returns a frame that is valid until the next call of the caller.
func (c *caller) lock(op machine.Op) machine.Command { return c.op(op) }

func (c *caller) unlock() machine.Command { return c.op(endOp(c.last)) }

func (c *caller) op(op machine.Op) machine.Command {
	c.last++
	op.Seq = c.last
	c.frame.Ops[0] = op
	return &c.frame
}

// locks returns ops that lock n names, in no particular order.
func locks(n int) []machine.Op {
	ops := make([]machine.Op, n)
	for i := range ops {
		ops[i] = lockOp(fmt.Sprintf("tenant-%03d/job-%016x", i%1000, rand.Uint64()))
	}
	return ops
}

// hold makes sessions acquire n locks, a hundred each.
func (r *harness) hold(n int) {
	const each = 100
	if n == 0 {
		return
	}
	first := r.open(n/each, machine.MaxTTL)
	for i, op := range locks(n) {
		r.frame(first+core.SessionID(i/each), op)
	}
}

func BenchmarkLockUnlock(b *testing.B) {
	for _, held := range []int{0, 1_000_000} {
		b.Run(fmt.Sprintf("held=%d", held), func(b *testing.B) {
			r := newHarness(b)
			r.hold(held)
			c := &r.callers(1)[0]
			ops := make([]machine.Op, 10_000)
			for i := range ops {
				ops[i] = lockOp(fmt.Sprintf("tenant-%03d/other-%07d", rand.IntN(1000), rand.IntN(1_000_000)))
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				r.apply(1, c.lock(ops[i%len(ops)]))
				r.apply(1, c.unlock())
			}
		})
	}
}

// Each entry has 256 ops of different sessions. The figures are for a pair.
func BenchmarkLockUnlockBatch(b *testing.B) {
	const batch = 256
	r := newHarness(b)
	callers := r.callers(batch)
	ops := locks(batch)
	commands := make([]machine.Command, batch)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if i%batch != 0 {
			continue
		}
		for j := range callers {
			commands[j] = callers[j].lock(ops[j])
		}
		r.apply(1, commands...)
		for j := range callers {
			commands[j] = callers[j].unlock()
		}
		r.apply(1, commands...)
	}
}

// A node decodes and applies entries from the log: in one of them 256 sessions lock a lock each, and
// in the next one they unlock it. 10,000 other locks are held. The figures are for a pair.
func BenchmarkEntry(b *testing.B) {
	const batch = 256
	r := newHarness(b)
	r.hold(10_000)
	callers := r.callers(batch)
	ops := locks(batch)
	lock, unlock := make([][]byte, batch), make([][]byte, batch)
	commands := make([]machine.Command, batch)
	var decoder machine.CommandDecoder
	apply := func(entry [][]byte) {
		defer decoder.Reset()
		for i, data := range entry {
			c, err := decoder.Decode(data)
			if err != nil {
				b.Fatal(err)
			}
			commands[i] = c
		}
		if _, events := r.apply(1, commands...); len(events) != batch {
			b.Fatalf("%d events", len(events))
		}
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if i%batch != 0 {
			continue
		}
		b.StopTimer()
		for j := range callers {
			lock[j] = machine.AppendCommand(lock[j][:0], callers[j].lock(ops[j]))
			unlock[j] = machine.AppendCommand(unlock[j][:0], callers[j].unlock())
		}
		b.StartTimer()
		apply(lock)
		apply(unlock)
	}
}

// An Unlock grants the lock to the next of many waiters, and a Lock joins the end of the queue.
func BenchmarkHandOff(b *testing.B) {
	for _, waiters := range []int{10, 10_000, 100_000 - 1} {
		b.Run(fmt.Sprintf("waiters=%d", waiters), func(b *testing.B) {
			r := newHarness(b)
			callers := r.callers(min(waiters+1, 10_000))
			op := lockOp("x")
			type call struct {
				c   *caller
				seq core.Seq
			}
			var queue []call
			wait := func(c *caller) {
				r.apply(1, c.lock(op))
				queue = append(queue, call{c, c.last})
			}
			for i := range waiters + 1 {
				wait(&callers[i%len(callers)])
			}
			b.ReportAllocs()
			for b.Loop() {
				holder := queue[0]
				queue = queue[1:]
				r.apply(1, holder.c.op(endOp(holder.seq)))
				wait(holder.c)
			}
			if got := r.machine.Counts().Waiters; got != int64(waiters) {
				b.Fatalf("%d waiters", got)
			}
		})
	}
}

// One op is a select of eight free locks, the other ends it.
func BenchmarkSelect8(b *testing.B) {
	r := newHarness(b)
	c := &r.callers(1)[0]
	op := lockOp("a")
	for _, o := range locks(7) {
		op.Wait.Arms = append(op.Wait.Arms, o.Wait.Arms...)
	}
	b.ReportAllocs()
	for b.Loop() {
		r.apply(1, c.lock(op))
		r.apply(1, c.unlock())
	}
}

func BenchmarkSemaphore(b *testing.B) {
	r := newHarness(b)
	c := &r.callers(1)[0]
	op := permitsOp("s", 3, 10)
	b.ReportAllocs()
	for b.Loop() {
		r.apply(1, c.lock(op))
		r.apply(1, c.unlock())
	}
}

// One entry renews 1,000 sessions. The figures are for one session.
func BenchmarkRenew(b *testing.B) {
	const batch = 1000
	r := newHarness(b)
	first := r.open(100_000, machine.MaxTTL)
	renew := &machine.Renew{Sessions: make([]core.SessionID, batch)}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if i%batch != 0 {
			continue
		}
		for j := range renew.Sessions {
			renew.Sessions[j] = first + core.SessionID((i+j)%100_000)
		}
		r.apply(1, renew)
	}
}

// Taking a snapshot of 1,000,000 locks, and the first pair after it, which copies the tree nodes
// that it changes.
func BenchmarkSnapshotTake(b *testing.B) {
	r := newHarness(b)
	r.hold(1_000_000)
	c := &r.callers(1)[0]
	op := lockOp("tenant-500/other")
	var kept *machine.Snapshot
	b.ReportAllocs()
	for b.Loop() {
		kept = r.machine.Snapshot()
		b.StopTimer()
		r.apply(1, c.lock(op))
		r.apply(1, c.unlock())
		b.StartTimer()
	}
	runtime.KeepAlive(kept)
}

func BenchmarkSnapshotWrite(b *testing.B) {
	r := newHarness(b)
	r.hold(1_000_000)
	s := r.machine.Snapshot()
	for b.Loop() {
		n, err := s.WriteTo(io.Discard)
		if err != nil {
			b.Fatal(err)
		}
		b.SetBytes(n)
	}
}

func BenchmarkRestore(b *testing.B) {
	r := newHarness(b)
	r.hold(1_000_000)
	snapshot := writeSnapshot(b, r.machine)
	*r = harness{}
	runtime.GC()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := machine.Restore(bytes.NewReader(snapshot)); err != nil {
			b.Fatal(err)
		}
	}
}

// 4,096 of 100,000 sessions, each with one hold, end in one entry.
func BenchmarkExpiry(b *testing.B) {
	for b.Loop() {
		b.StopTimer()
		r := newHarness(b)
		first := r.open(100_000, machine.MinTTL)
		for i, op := range locks(100_000) {
			r.frame(first+core.SessionID(i), op)
		}
		b.StartTimer()
		_, events := r.apply(machine.MinTTL)
		if len(events) != machine.MaxEndsPerEntry {
			b.Fatalf("%d events", len(events))
		}
	}
}

// This measures the memory of a held lock, a session and a waiter, including all indexes.
func BenchmarkMemory(b *testing.B) {
	measure := func(fill func(r *harness) int) float64 {
		r := newHarness(b)
		before := heap()
		n := fill(r)
		r.last = nil
		r.apply(0) // frees the events and changes of the entry before
		after := heap()
		runtime.KeepAlive(r.machine)
		return float64(after-before) / float64(n)
	}
	for b.Loop() {
	}
	b.ReportMetric(measure(func(r *harness) int {
		r.open(100_000, machine.MaxTTL)
		return 100_000
	}), "B/session")
	b.ReportMetric(measure(func(r *harness) int {
		first := r.open(1000, machine.MaxTTL)
		for i := range 1_000_000 {
			// As from the log: nothing is shared with the op before.
			c, err := machine.DecodeCommand(machine.AppendCommand(nil, &machine.Frame{
				Session: first + core.SessionID(i%1000), Epoch: 1, Ops: []machine.Op{{
					Seq: core.Seq(1 + i/1000), Type: machine.OpWait,
					Wait: lockOp(fmt.Sprintf("tenant-%03d/job-%07d", i%1000, i)).Wait,
				}},
			}))
			if err != nil {
				b.Fatal(err)
			}
			r.apply(0, c)
		}
		return 1_000_000
	}), "B/lock")
	b.ReportMetric(measure(func(r *harness) int {
		first := r.open(1000, machine.MaxTTL)
		for i := range 100_000 {
			r.frame(first+core.SessionID(i%1000), lockOp("x"))
		}
		return 100_000
	}), "B/waiter")
}

func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
