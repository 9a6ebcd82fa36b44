package machine_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/machine"
	"coordd.dev/table"
)

type sizeCase struct {
	name string
	n    int
	op   func(i int) machine.Op // nil for sessions
}

func sizeCases() []sizeCase {
	name := func(i int) string { return fmt.Sprintf("tenant-%03d/job-%07d", i%1000, i) }
	wait := func(a core.Arm) machine.Op {
		op := lockOp("")
		a.N = 1
		op.Wait.Arms[0] = a
		return op
	}
	send := func(perChannel, size int) func(int) machine.Op {
		return func(i int) machine.Op {
			return wait(core.Arm{On: core.Object{Kind: core.Channel, Name: name(i / perChannel)}, Side: core.SideSend, Limit: 1000, Value: strings.Repeat("x", size)})
		}
	}
	return []sizeCase{
		{"session", 50_000, nil},
		{"lock", 100_000, func(i int) machine.Op { return lockOp(name(i)) }},
		{"waiter", 50_000, func(int) machine.Op { return lockOp(name(0)) }},
		{"held semaphore", 50_000, func(i int) machine.Op {
			return wait(core.Arm{On: core.Object{Kind: core.Semaphore, Name: name(i)}, Limit: 2})
		}},
		{"channel with one element", 50_000, send(1, 1)},
		{"100 B element", 100_000, send(1000, 100)},
		{"33 KiB element", 1000, send(1000, 33<<10)},
		{"100 B map entry", 100_000, func(i int) machine.Op {
			return machine.Op{Type: machine.OpMap, On: core.Object{Kind: core.Map, Name: name(i / 100)},
				MapOp: &table.Op{Verb: table.Store, Key: fmt.Sprint(i), Value: strings.Repeat("x", 100)}}
		}},
	}
}

// fill adds n items. The commands are decoded as from the log, so that they share no memory.
func (c sizeCase) fill(r *harness, n int) cow.Size {
	const sessions = 10
	first := r.open(sessions, machine.MaxTTL)
	for i := range n {
		var command machine.Command = &machine.Attach{Instance: 1, Epoch: 1, TTL: machine.MaxTTL, Metadata: "host-a pid 812 (billing)"}
		if c.op != nil {
			op := c.op(i)
			op.Seq = core.Seq(1 + i/sessions)
			command = &machine.Frame{Session: first + core.SessionID(i%sessions), Epoch: 1, Acked: []machine.Range{{First: 1, Last: op.Seq}}, Ops: []machine.Op{op}}
		}
		decoded, err := machine.DecodeCommand(machine.AppendCommand(nil, command))
		if err != nil {
			r.tb.Fatal(err)
		}
		r.apply(0, decoded)
	}
	r.machine.Hash() // flushes the caches
	size := r.machine.Size()
	return cow.Total(size.Payloads, size.Coordination)
}

func TestSizeMatchesSnapshot(t *testing.T) {
	for _, c := range sizeCases() {
		r := newHarness(t)
		size := c.fill(r, c.n/100)
		written, err := r.machine.Snapshot().WriteTo(io.Discard)
		if ratio := float64(size.Encoded) / float64(written); err != nil || ratio < 0.98 || ratio > 1.25 {
			t.Errorf("%s: estimated %d bytes, but the snapshot has %d: %v", c.name, size.Encoded, written, err)
		}
	}
}

// BenchmarkSize compares the estimated memory usage with the actual heap.
func BenchmarkSize(b *testing.B) {
	for _, c := range sizeCases() {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				r := newHarness(b)
				before := heap()
				size := c.fill(r, c.n)
				b.ReportMetric(float64(heap()-before)/float64(c.n), "heap-B/item")
				b.ReportMetric(float64(size.Memory)/float64(c.n), "estimated-B/item")
				b.ReportMetric(float64(size.Encoded)/float64(c.n), "snapshot-B/item")
				r.apply(0) // keeps the state alive
			}
		})
	}
}
