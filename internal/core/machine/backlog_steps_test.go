package machine_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/testenv"
)

// workPerStep is the number of small elements that one entry may move or delete in the background.
const workPerStep = 8_192

// sendMany sends n elements of the given length with the options of a batch.
func (r *harness) sendMany(s core.SessionID, b machine.Batch, n, length int) {
	r.tb.Helper()
	b.Capacity = core.MaxCapacity
	for elements := range slices.Chunk(slices.Repeat([]string{strings.Repeat("x", length)}, n), min(core.MaxBatch, core.MaxBatchBytes/max(length, 1))) {
		b.Elements = elements
		if e := r.frame(s, machine.Op{Type: machine.OpSendAll, Batch: &b})[0]; e.Value != int64(len(elements)) {
			r.tb.Fatalf("send %d elements: %+v", len(elements), e)
		}
		r.acknowledge(s)
	}
}

func (r *harness) acknowledge(s core.SessionID) {
	r.apply(0, &machine.Frame{Session: s, Epoch: 1, Acked: []machine.Range{{First: 1, Last: r.last[s]}}})
}

// failMany turns n new elements of a channel into dead letters. The channel "dead" gets the capacity room.
func (r *harness) failMany(s core.SessionID, name string, n, length, room int) {
	r.frame(s, deadLettersTo(name, "dead"), resizeTo(channel.Named(name), core.MaxCapacity), resizeTo(channel.Named("dead"), room))
	r.sendMany(s, machine.Batch{Channel: name}, n, length)
	receive := recvAny(name)
	receive.Wait.Arms[0].Ack = true
	for ; n > 0; n -= 256 {
		var ops []machine.Op
		for i := range min(n, 256) {
			ops = append(ops, receive, endOp(r.last[s]+core.Seq(2*i+1)))
		}
		r.frame(s, ops...)
	}
}

// advance applies an entry at the next deadline. It returns false instead if nothing is due within a minute.
func (r *harness) advance() bool {
	at, ok := r.machine.NextDue()
	wait := int64(max(at-r.machine.Clock(), 0))
	if ok = ok && wait <= minute; ok {
		r.apply(wait)
	}
	return ok
}

func (r *harness) saved() []byte {
	var b bytes.Buffer
	_, err := r.machine.Snapshot().WriteTo(&b)
	testenv.Must(r.tb, err)
	return b.Bytes()
}

// finishSteps lets the background work finish, on the machine and on a copy from a snapshot. left returns the number
// of elements that remain; it was n before the last entry.
func (r *harness) finishSteps(n int64, left func() int64) {
	r.tb.Helper()
	r.check()
	restored := &harness{tb: r.tb, machine: restoreCopy(r.tb, r.machine), index: r.index}
	for more := true; more; more = r.advance() {
		if n-left() > workPerStep {
			r.tb.Fatalf("one entry has handled %d of %d elements", n-left(), n)
		}
		n = left()
	}
	for restored.advance() {
	}
	if left() != 0 || restored.machine.Hash() != r.machine.Hash() {
		r.tb.Errorf("%d elements are left, or a restored copy has another state", left())
	}
	r.check()
}

func TestLargeChannelIsDeletedInSteps(t *testing.T) {
	const each = core.DefaultCapacity/3 + 1
	r, a, b := newTeams(t)
	r.failMany(a, "jobs", each+1, 0, 1)
	r.sendMany(a, machine.Batch{Channel: "jobs"}, each, 0)
	r.sendMany(a, machine.Batch{Channel: "jobs", After: 1}, each, 0)
	left := func() int64 { // a dead letter is charged the most
		const most = channel.Overhead + 32
		return (r.machine.Ledger().Usage(teamA, quota.ChannelBytes).Used + most - 1) / most
	}
	before := left()
	r.wantCode(a, machine.Op{Type: machine.OpDelete, On: channel.Named("jobs")}, core.Done)
	if listed := r.machine.ListObjects(&machine.List{Kind: core.Channel, Max: 10}).Objects; len(listed) != 1 || listed[0].On.Name != "dead" {
		t.Errorf("the channels are %+v", listed)
	}
	r.frame(b, recvAny("dead"), chanOp(sendArm("jobs", "new", 1))) // neither channel may get the deleted elements
	r.apply(0, &machine.SetChannelLimit{Size: 1 << 30})
	r.finishSteps(before, left)
	r.wantUsed(teamA, quota.Channels, 1)
	if jobs, dead := r.machine.Traits(channel.Named("jobs")).Held, r.machine.Traits(channel.Named("dead")).Held; jobs != 1 || dead != 0 {
		t.Errorf("the new channel has %d elements, and the dead-letter channel %d", jobs, dead)
	}
}

func TestDeadLettersMoveInSteps(t *testing.T) {
	const n = 2*workPerStep + 100
	jobs, dead := channel.Named("jobs"), channel.Named("dead")
	for name, c := range map[string]struct {
		op machine.Op
		to core.Object
	}{
		"more room": {resizeTo(dead, core.MaxCapacity), dead},
		"no policy": {machine.Op{Type: machine.OpSetPolicy, On: jobs, N: core.AnyCapacity, Policy: &core.RetryPolicy{}}, jobs},
	} {
		t.Run(name, func(t *testing.T) {
			r, s, _ := newTeams(t)
			r.failMany(s, "jobs", n+1, 0, 1)
			before := r.machine.Traits(c.to)
			r.frame(s, c.op, c.op, c.op)
			r.finishSteps(n, func() int64 { return r.machine.Traits(jobs).Aside })
			if got := r.machine.Traits(c.to).Held - (before.Held - before.Aside); got != n {
				t.Errorf("%d of %d dead letters have arrived", got, n)
			}
		})
	}
}

func TestDeadLettersMoveAtOnceBeforeVersion12(t *testing.T) {
	r, s, _ := newTeamsAt(t, 11)
	receive := chanOp(ackArm("jobs", core.DefaultCapacity))
	r.frame(s, machine.Op{Type: machine.OpSetPolicy, On: channel.Named("jobs"), N: core.DefaultCapacity, Policy: &core.RetryPolicy{MaxAttempts: 1, DeadLetter: "dead"}})
	r.frame(s, resizeTo(channel.Named("dead"), 1))
	send := chanOp(sendArm("jobs", strings.Repeat("x", core.MaxElement), core.DefaultCapacity))
	for range workPerStep / 16 {
		r.frame(s, send, receive, endOp(r.last[s]+2))
	}
	r.frame(s, resizeTo(channel.Named("dead"), core.DefaultCapacity))
	if n := r.machine.Traits(channel.Named("dead")).Held; n != workPerStep/16 {
		t.Errorf("%d dead letters have moved", n)
	}
}

// A closed channel is not drained while its dead letters are still returning.
func TestReceiversWaitForReturningDeadLetters(t *testing.T) {
	const n = workPerStep / 16
	r, s, _ := newTeams(t)
	jobs := channel.Named("jobs")
	r.failMany(s, "jobs", n+1, core.MaxElement, 1)
	r.frame(s, machine.Op{Type: machine.OpClose, On: jobs, N: core.AnyCapacity})
	r.frame(s, machine.Op{Type: machine.OpSetPolicy, On: jobs, N: core.AnyCapacity, Policy: &core.RetryPolicy{}})
	for received := 0; received < n; r.acknowledge(s) {
		switch code := r.code(s, asTry(recvAny("jobs"))); {
		case code == core.Done:
			received++
		case code != core.Busy || !r.advance():
			t.Fatalf("receive %d has the result %v", received, code)
		}
	}
	r.wantCode(s, recvAny("jobs"), core.Closed)
}

// The steps continue on the new cluster's clock.
func TestRestoredBackupContinuesItsSteps(t *testing.T) {
	r := newHarness(t)
	r.apply(60 * minute)
	s := r.openAs(teamA).Session
	r.failMany(s, "jobs", workPerStep+100, 0, 1)
	r.frame(s, resizeTo(channel.Named("dead"), core.MaxCapacity))
	into := newHarness(t)
	into.apply(0, restoreCommands(r.saved(), 256<<10)...)
	into.finishSteps(99, func() int64 { return into.machine.Traits(channel.Named("jobs")).Aside })
	if n := into.machine.Traits(channel.Named("dead")).Held; n != workPerStep+100 {
		t.Errorf("%d dead letters were restored", n)
	}
}

func TestLargeDelayedElementsBecomeDueInSteps(t *testing.T) {
	r, s, _ := newTeams(t)
	r.sendMany(s, machine.Batch{Channel: "jobs", After: 1}, 200, core.MaxElement)
	if r.apply(1); r.machine.Traits(channel.Named("jobs")).Delayed == 0 {
		t.Error("one entry has hashed all elements")
	}
	r.finishSteps(200, func() int64 { return r.machine.Traits(channel.Named("jobs")).Delayed })
}

// Each step skips the newer elements again, so the number of steps must not grow with the size.
func TestPurgeBehindNewerElementsIsLinear(t *testing.T) {
	for _, newer := range []machine.Batch{{Channel: "jobs", After: minute}, {Channel: "jobs", Priority: 1}} {
		const n = 20_000
		r, s, _ := newTeams(t)
		r.sendMany(s, machine.Batch{Channel: "jobs"}, n, 0)
		next, steps := r.machine.View(0).PlanPurge("jobs", false).Next, 0
		r.sendMany(s, newer, n, 0)
		for ; next != nil; steps++ {
			results, _ := r.apply(0, next)
			next = results[0].(machine.StepResult).Next
		}
		if left := r.machine.Traits(channel.Named("jobs")).Held; steps > 64 || left != n {
			t.Errorf("%d elements are left after %d steps", left, steps)
		}
	}
}
