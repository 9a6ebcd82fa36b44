package machine_test

import (
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/table"
)

// cleanUp takes all steps of a plan, which must remove and leave as much as given. No step may remove many things.
func (r *harness) cleanUp(p machine.StepResult, removed, left int64) (steps int) {
	r.tb.Helper()
	var sum int64
	for next := p.Next; next != nil; steps++ {
		results, _ := r.apply(0, next)
		step := results[0].(machine.StepResult)
		if next, sum = step.Next, sum+step.Removed; step.Removed > 128 {
			r.tb.Errorf("one step has removed %d", step.Removed)
		}
	}
	if p.Removed != removed || p.Left != left || sum != removed {
		r.tb.Errorf("the plan removes %d and leaves %d, and its steps remove %d; want %d and %d", p.Removed, p.Left, sum, removed, left)
	}
	r.check()
	return steps
}

func TestDeleteObjects(t *testing.T) {
	r, a, _ := newTeamsAt(t, core.VersionOfQuotas)
	for i := range 600 {
		r.frame(a, resizeTo(object(core.Semaphore, numbered("a/", i)), 1), chanOp(sendArm("a/large", "x", 600)))
	}
	r.frame(a, permitsOp("a/held", 1, 1), resizeTo(object(core.Semaphore, "a"), 1), resizeTo(object(core.Semaphore, "b/"), 1))
	r.frame(a, chanOp(recvArm("a/awaited", 1)), chanOp(sendArm("a/worked", "x", 2)), chanOp(sendArm("a/worked", "x", 2)), chanOp(ackArm("a/worked", 2)))
	plan := func(kind core.Kind, removed, left int64) machine.StepResult { // as release 0.3.0 made it
		return machine.StepResult{Removed: removed, Left: left, Next: &machine.DeleteObjects{From: object(kind, "a/"), Prefix: "a/"}}
	}
	r.cleanUp(plan(core.Semaphore, 600, 1), 600, 1)
	r.wantUsed(teamA, quota.Semaphores, 3)
	if steps := r.cleanUp(plan(core.Channel, 1, 2), 1, 2); steps < 2 {
		t.Error("the large channel was deleted in one step")
	}
	if n := r.machine.Traits(chanOf("a/worked")).Held; n != 2 {
		t.Errorf("the channel that is in use has %d elements, want 2", n)
	}
}

// exactCleanupCommands returns the commands that version 10 adds.
func exactCleanupCommands() []machine.Command {
	return []machine.Command{
		&machine.DeleteListed{Objects: []machine.ListedObject{{On: chanOf("a/x"), Fingerprint: "1234567"}}},
		&machine.Purge{Name: "q", Keep: []uint64{3, 300}},
	}
}

func deleteAll(v machine.View, kinds ...core.Kind) *machine.DeleteListed {
	c := new(machine.DeleteListed)
	for _, kind := range kinds {
		for o := range v.Deletable(core.Object{Kind: kind}, "") {
			c.Objects = append(c.Objects, o.ListedObject)
		}
	}
	return c
}

// An object is deleted in one step, and only if it is as the preview has seen it.
func TestDeleteListed(t *testing.T) {
	r, a, b := newTeams(t)
	r.frame(a, slices.Repeat([]machine.Op{chanOp(sendArm("large", "x", 600)), chanOp(sendArm("claimed", "x", 600))}, 600)...)
	r.frame(a, chanOp(sendArm("worked", "x", 2)), chanOp(sendArm("refilled", "x", 2)), mapOp("written", table.Store, "k", "1"))
	r.frame(b, chanOp(ackArm("worked", 2)))
	preview := deleteAll(r.machine.View(0), core.Channel, core.Map)
	r.frame(b, endOp(1), chanOp(ackArm("claimed", 600)), chanOp(sendArm("refilled", "y", 2)), chanOp(recvArm("refilled", 2)))
	r.frame(a, mapOp("written", table.Store, "k", "2"))
	for _, want := range []machine.StepResult{{Removed: 1, Left: 4}, {Left: 4}} { // the second is a retry
		if results, _ := r.apply(0, preview); results[0] != want {
			t.Errorf("the step has the result %+v, want %+v", results[0], want)
		}
	}
	r.check()
	if large, claimed := r.machine.Traits(chanOf("large")).Held, r.machine.Traits(chanOf("claimed")).Held; large != 0 || claimed != 600 {
		t.Errorf("the channels have %d and %d elements, want 0 and 600", large, claimed)
	}
}

func TestPurgeLeavesWhatWasHeldAtItsPreview(t *testing.T) {
	r, a, b := newTeams(t)
	r.frame(a, chanOp(sendArm("q", "held", 2)), chanOp(sendArm("q", "old", 2)))
	r.frame(b, chanOp(ackArm("q", 2)))
	plan := r.machine.View(0).PlanPurge("q", false)
	r.frame(b, endOp(1))
	r.cleanUp(plan, 1, 1)
}

// A purge leaves what is held and what is sent after its plan, and lets senders proceed.
func TestPurge(t *testing.T) {
	r, a, b := newTeams(t)
	const capacity = 602
	later := sendArm("q", "wrong", capacity)
	later.After = minute
	r.frame(a, slices.Repeat([]machine.Op{chanOp(later)}, 600)...)
	r.frame(a, chanOp(sendArm("q", "held", capacity)), chanOp(ackArm("q", capacity)), chanOp(sendArm("q", "old", capacity)))
	r.frame(b, chanOp(sendArm("q", "urgent", capacity))) // waits for room
	all := r.machine.View(0).PlanPurge("q", false)
	r.cleanUp(r.machine.View(0).PlanPurge("q", true), 600, 2)
	all.Removed -= 600
	r.cleanUp(all, 1, 1)
	if got := r.frame(b, asTry(chanOp(recvArm("q", capacity))))[0].Data; got != "urgent" {
		t.Errorf("the next element is %q", got)
	}
}

func TestRevokeSessions(t *testing.T) {
	r, holder, b := newTeams(t)
	r.frame(holder, lockOp("x"))
	r.frame(r.openAs(teamA).Session, addOp("g", 1))
	r.frame(b, lockOp("x"))
	for range 600 {
		r.openAs(teamA)
	}
	plan := r.machine.View(0).PlanRevoke(teamA, false)
	r.openAs(teamA) // after the plan
	r.cleanUp(plan, 600, 2)
	r.wantUsed(teamB, quota.Holds, 0)
	r.cleanUp(r.machine.View(0).PlanRevoke(teamA, true), 3, 0)
	r.wantUsed(teamB, quota.Holds, 1)
}

// Rule E12.
func TestIdleTimeout(t *testing.T) {
	r, a, _ := newTeams(t)
	idle := func(op machine.Op) machine.Op { return withIdleTimeout(op, minute) }
	after := func(nanos, semaphores, maps int64) {
		t.Helper()
		r.apply(nanos)
		r.check()
		r.wantUsed(teamA, quota.Semaphores, semaphores)
		r.wantUsed(teamA, quota.Maps, maps)
	}
	r.frame(a, idle(permitsOp("held", 1, 1)), idle(permitsOp("free", 1, 1)), idle(permitsOp("resized", 1, 1)), endOp(2), endOp(3))
	r.frame(a, resizeTo(object(core.Semaphore, "resized"), 2), mapOp("older", table.Store, "k", "v"))
	for _, name := range []string{"older", "unused", "loaded", "read"} {
		r.frame(a, idle(mapOp(name, table.Store, "k", "v")))
	}
	r.wantCode(a, withIdleTimeout(mapOp("short", table.Store, "k", "v"), ms), core.Invalid)
	after(minute-1, 3, 4)
	r.frame(a, mapOp("loaded", table.Load, "k", ""))
	r.apply(0, &machine.Read{On: object(core.Map, "read"), Op: table.Op{Verb: table.Range}})
	after(1, 2, 3)
	after(minute-1, 2, 1)
	r.frame(a, endOp(1))
	after(minute-1, 2, 1)
	after(1, 1, 1)
}
