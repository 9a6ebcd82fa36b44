//go:build unix

package machine_test

import (
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// A backlogCase returns a function that applies the next entry, or returns false if there is none.
type backlogCase struct {
	name, state string
	start       func(r *harness, s core.SessionID) (next func() bool)
}

// thenSteps applies one entry, and then those that its timers cause.
func thenSteps(first func(r *harness, s core.SessionID)) func(*harness, core.SessionID) func() bool {
	return func(r *harness, s core.SessionID) func() bool {
		started := false
		return func() bool {
			if started {
				return r.advance()
			}
			first(r, s)
			started = true
			return true
		}
	}
}

func backlogCases() []backlogCase {
	jobs, dead := channel.Named("jobs"), channel.Named("dead")
	op := func(op machine.Op) func(*harness, core.SessionID) func() bool {
		return thenSteps(func(r *harness, s core.SessionID) { r.frame(s, op) })
	}
	command := func(c machine.Command) func(*harness, core.SessionID) func() bool {
		return thenSteps(func(r *harness, _ core.SessionID) { r.apply(0, c) })
	}
	purgeFirst := func(n uint64) func(*harness, core.SessionID) func() bool {
		return func(r *harness, _ core.SessionID) func() bool {
			var next machine.Command = &machine.Purge{Name: "jobs", Last: channel.ElementID{Channel: 1, Send: n}}
			return func() bool {
				if next == nil {
					return false
				}
				results, _ := r.apply(0, next)
				next = results[0].(machine.StepResult).Next
				return true
			}
		}
	}
	missing := channel.ElementID{Channel: 1, Send: 1 << 40}
	return []backlogCase{
		{"delete", "ready", op(machine.Op{Type: machine.OpDelete, On: jobs})},
		{"purge", "ready", purgeFirst(core.MaxCapacity)},
		{"purge behind newer", "half urgent", purgeFirst(core.MaxCapacity / 2)},
		{"remove", "ready", command(&machine.RemoveJob{Name: "jobs", ID: missing})},
		{"summary (on a copy)", "ready", thenSteps(func(r *harness, _ core.SessionID) { r.machine.View(0).Queue(jobs) })},
		{"become due", "delayed", thenSteps(func(r *harness, _ core.SessionID) { r.apply(1) })},
		{"move dead letters", "set aside", op(resizeTo(dead, core.MaxCapacity))},
		{"remove policy", "set aside", op(machine.Op{Type: machine.OpSetPolicy, On: jobs, N: core.AnyCapacity, Policy: &core.RetryPolicy{}})},
		{"redrive", "dead letters", op(machine.Op{Type: machine.OpRedrive, On: channel.Named("other"), Value: "dead", N: core.MaxRedrive})},
		{"redrive one", "dead letters", command(&machine.RedriveLetter{Name: "jobs", ID: channel.ElementID{Channel: 2, Send: core.MaxCapacity}})},
	}
}

func buildBacklog(r *harness, s core.SessionID, state string) {
	const n, length = core.MaxCapacity, 16
	r.apply(0, &machine.SetChannelLimit{Size: 1 << 30})
	switch state {
	case "ready":
		r.sendMany(s, machine.Batch{Channel: "jobs"}, n, length)
	case "half urgent":
		r.sendMany(s, machine.Batch{Channel: "jobs"}, n/2, length)
		r.sendMany(s, machine.Batch{Channel: "jobs", Priority: 1}, n/2, length)
	case "delayed":
		r.sendMany(s, machine.Batch{Channel: "jobs", After: 1}, n, length)
	case "set aside":
		r.failMany(s, "jobs", n, length, 1)
	case "dead letters":
		r.frame(s, deadLettersTo("other", "dead"))
		r.failMany(s, "jobs", n, length, n)
	}
}

// BenchmarkMillionElements reports the CPU time of commands on a full channel, without garbage collection. Run it
// with -benchtime 1x.
func BenchmarkMillionElements(b *testing.B) {
	var built *harness
	var state string
	for _, c := range backlogCases() {
		b.Run(c.name, func(b *testing.B) {
			if state != c.state {
				built, state = newHarness(b), c.state
				buildBacklog(built, built.open(1, machine.MaxTTL), state)
			}
			r := &harness{b, built.machine.Copy(), built.index, map[core.SessionID]core.Seq{}}
			next := c.start(r, r.open(1, machine.MaxTTL))
			runtime.GC()
			defer debug.SetGCPercent(debug.SetGCPercent(-1))
			var longest, total time.Duration
			entries := 0
			for before := usedCPU(b); next(); before = usedCPU(b) {
				used := usedCPU(b) - before
				longest, total, entries = max(longest, used), total+used, entries+1
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(longest.Seconds()*1000, "longest-cpu-ms")
			b.ReportMetric(total.Seconds()*1000, "total-cpu-ms")
			b.ReportMetric(float64(entries), "steps")
		})
	}
}

// A job is sent in bulk, prefetched and acknowledged, in batches of 512 and behind a backlog.
func BenchmarkJob(b *testing.B) {
	const n = 512
	r := newHarness(b)
	c := &r.callers(1)[0]
	send := machine.Op{Type: machine.OpSendAll, Batch: &machine.Batch{
		Channel: "jobs", Capacity: core.MaxCapacity, Elements: slices.Repeat([]string{strings.Repeat("x", 64)}, n),
	}}
	arm := ackArm("jobs", core.MaxCapacity)
	arm.Prefetch = n
	prefetch, ack := machine.Op{Type: machine.OpWait, Wait: machine.Wait{Arms: []core.Arm{arm}, Commit: core.CommitAny, Try: true}}, ackOp(0)
	for i := range int64(n) {
		ack.Slots = append(ack.Slots, i)
	}
	for range 100 {
		r.apply(1, c.op(send))
	}
	for b.Loop() {
		c.frame.Acked = []machine.Range{{First: 1, Last: c.last}}
		r.apply(1, c.op(send))
		r.apply(1, c.op(prefetch))
		ack.Target = c.last
		r.apply(1, c.op(ack))
	}
	if held := r.machine.Traits(arm.On).Held; held != 100*n {
		b.Fatalf("the channel has %d elements", held)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/job")
}
