package query_test

import (
	"fmt"
	"testing"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

const ms, minute = int64(time.Millisecond), int64(time.Minute)

// A harness applies commands to a machine without a model. Tests and benchmarks use it.
type harness struct {
	tb      testing.TB
	machine *machine.Machine
	index   uint64
	last    map[core.SessionID]core.Seq
}

func newHarness(tb testing.TB) *harness {
	r := &harness{tb: tb, machine: machine.New(), last: map[core.SessionID]core.Seq{}}
	r.apply(0, &machine.Bootstrap{Cluster: "c"}, &machine.Upgrade{Version: machine.Version})
	return r
}

func (r *harness) apply(increment int64, commands ...machine.Command) ([]any, []machine.Event) {
	r.index++
	return r.machine.Apply(r.index, increment, commands)
}

// open opens n sessions with consecutive ids, and returns the first id.
func (r *harness) open(n int, ttl int64) core.SessionID {
	r.tb.Helper()
	commands := make([]machine.Command, n)
	for i := range commands {
		commands[i] = &machine.Attach{Instance: 1, Epoch: 1, TTL: ttl, Metadata: "host-a pid 812 (billing)"}
	}
	_, events := r.apply(0, commands...)
	if events[0].Type != machine.EventAttached {
		r.tb.Fatalf("open: %+v", events[0])
	}
	return events[0].Session
}

// frame applies ops of one session, numbers those without a seq, and returns the answers.
func (r *harness) frame(s core.SessionID, ops ...machine.Op) []machine.Event {
	for i := range ops {
		if ops[i].Seq == 0 {
			r.last[s]++
			ops[i].Seq = r.last[s]
		}
	}
	_, events := r.apply(0, &machine.Frame{Session: s, Epoch: 1, Ops: ops})
	return events
}

func lockOp(name string) machine.Op {
	return machine.Op{Type: machine.OpWait, Wait: machine.Wait{
		Commit: core.CommitAny, Arms: []core.Arm{{On: core.Object{Kind: core.Lock, Name: name}, N: 1}},
	}}
}

// hold acquires n uncontended locks in a new session.
func (r *harness) hold(n int) {
	s := r.open(1, machine.MaxTTL)
	for i := range n {
		r.frame(s, lockOp(fmt.Sprint("tenant-", i)))
	}
}
