package machine_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/testenv"
	"coordd.dev/latch"
	"coordd.dev/table"
)

// These tests check that a limit rejects only calls that use its resource (rules B3 and Q5).

// stillWaiting is the code that ownCode returns for a call without a response.
const stillWaiting core.Code = 0

// ownCode applies an op and returns the code of its own response.
func (r *harness) ownCode(s core.SessionID, op machine.Op) core.Code {
	for _, e := range r.frame(s, op) {
		if e.Session == s && e.Seq == r.last[s] {
			return e.Code
		}
	}
	return stillWaiting
}

// A limitCase is an op and its expected codes in versions 9 and 10.
type limitCase struct {
	name          string
	op            machine.Op
	before, after core.Code
}

// checkAtLimit lets fill bring session a to a limit, and applies each case to a copy of that state,
// at version 9 and after an upgrade to version 10 or the latest.
func checkAtLimit(t *testing.T, fill func(r *harness, a, b core.SessionID), cases ...limitCase) {
	t.Helper()
	r, a, b := newTeamsAt(t, 9)
	fill(r, a, b)
	full, last := r.machine, r.last[a]
	for _, c := range cases {
		for _, version := range []uint64{9, 10, machine.Version} {
			want := c.after
			if version == 9 {
				want = c.before
			}
			r.machine, r.last[a] = full.Copy(), last
			r.apply(0, &machine.Upgrade{Version: version})
			if got := r.ownCode(a, c.op); got != want {
				t.Errorf("%s in version %d: code %d, want %d", c.name, version, got, want)
			}
		}
	}
}

// holdElements receives maximum-size elements until the session is full, and returns their total size.
// One more element remains in the channel.
func (r *harness) holdElements(s core.SessionID, name string) (bytes int) {
	send := chanOp(sendArm(name, strings.Repeat("v", channel.MaxElement), 1_000))
	for r.ownCode(s, send) == core.Done && r.ownCode(s, chanOp(ackArm(name, 1_000))) == core.Granted {
		bytes += channel.MaxElement
	}
	return bytes
}

func TestHeldElementsLeaveRoomForWork(t *testing.T) {
	checkAtLimit(t, func(r *harness, a, b core.SessionID) {
		r.holdElements(a, "jobs")
		r.frame(b, chanOp(sendArm("replies", "v", 1)), chanOp(sendArm("direct", "v", 0)))
	},
		limitCase{"store", tableOp(table.Store, "k", "v"), core.Full, core.Done},
		limitCase{"swap", tableOp(table.Swap, "k", "v"), core.Full, core.Done},
		limitCase{"receive", chanOp(recvArm("replies", 1)), core.Full, core.Done},
		limitCase{"rendezvous", chanOp(recvArm("direct", 0)), core.Full, core.Done},
		limitCase{"job from another channel", chanOp(ackArm("replies", 1)), core.Full, core.Granted},
		limitCase{"select", chanOp(ackArm("jobs", 1_000), recvArm("replies", 1)), core.Full, core.Done},
		limitCase{"blocked select", chanOp(ackArm("jobs", 1_000), recvArm("empty", 1)), core.Full, core.Full},
		limitCase{"another job", chanOp(ackArm("jobs", 1_000)), core.Full, core.Full},
		limitCase{"ack", ackOp(2), core.Done, core.Done},
	)
}

func TestResultsLimitOnlyResultsWithData(t *testing.T) {
	checkAtLimit(t, func(r *harness, a, b core.SessionID) {
		swap := tableOp(table.Swap, "k", strings.Repeat("v", table.MaxValue))
		r.frame(a, slices.Repeat([]machine.Op{swap}, session.MaxDataBytes/table.MaxValue)...)
		r.frame(b, chanOp(sendArm("q", "v", 1)), chanOp(sendArm("direct", "v", 0)), closeOp("closed", 0, ""), chanOp(sendArm("new", "v", core.AnyCapacity)))
	},
		limitCase{"store", tableOp(table.Store, "k", "v"), core.Full, core.Done},
		limitCase{"delete", tableOp(table.Delete, "k", ""), core.Done, core.Done},
		limitCase{"invalid receive", chanOp(recvArm("", 1)), core.Full, core.Invalid},
		limitCase{"job", chanOp(ackArm("q", 1)), core.Full, core.Granted},
		limitCase{"closed channel", chanOp(recvArm("closed", 0)), core.Full, core.Closed},
		limitCase{"empty channel", chanOp(recvArm("empty", 1)), core.Full, stillWaiting},
		limitCase{"swap", tableOp(table.Swap, "k", "v"), core.Full, core.Full},
		limitCase{"receive", chanOp(recvArm("q", 1)), core.Full, core.Full},
		limitCase{"rendezvous", chanOp(recvArm("direct", 0)), core.Full, core.Full},
		limitCase{"channel created by a later arm", chanOp(recvArm("new", core.AnyCapacity), sendArm("new", "v", 0)), core.Full, core.Full},
	)
}

// Each channel gets half of the remaining space. The limit also applies to receivers that are already
// waiting, and survives a snapshot.
func TestHeldElementsAreBounded(t *testing.T) {
	r, a, b := newTeams(t)
	r.frame(a, chanOp(ackArm("late", 1)))
	for i, elements := range []int{64, 32, 16, 8, 4, 2, 1, 1, 0} {
		if got, want := r.holdElements(a, fmt.Sprint(i)), elements*channel.MaxElement; got != want {
			t.Errorf("the session holds %d bytes from channel %d, want %d", got, i, want)
		}
	}
	r.machine = restoreCopy(t, r.machine)
	r.wantCode(b, chanOp(sendArm("late", "v", 1)), core.Full) // the receiver's response
	r.wantCode(a, ackOp(3), core.Done)
	r.wantCode(a, chanOp(ackArm("0", 1_000)), core.Full)
	r.wantCode(a, chanOp(ackArm("late", 1)), core.Granted)
	r.check()
}

// Waiting calls leave room for holds, holds for results, and results for releases.
func TestOpenCallsLeaveRoomForWork(t *testing.T) {
	testenv.System(t)
	r, a, _ := newTeams(t)
	for _, step := range []struct {
		op    machine.Op
		calls int
	}{
		{chanOp(recvArm("empty", 1)), session.MaxOpenCalls},
		{permitsOp("s", 1, 1<<20), session.MaxCallsForHold - session.MaxOpenCalls},
		{addOp("g", 3), session.MaxCallsForResult - session.MaxCallsForHold},
		{addOp("g", -1), 2*session.MaxOpenCalls - session.MaxCallsForResult},
	} {
		events := r.frame(a, slices.Repeat([]machine.Op{step.op}, step.calls)...)
		if slices.ContainsFunc(events, func(e machine.Event) bool { return e.Code == core.Full }) {
			t.Fatalf("%+v is rejected below its limit", step.op)
		}
		r.wantCode(a, step.op, core.Full)
	}
	r.check()
}

func TestWaitQuotasApplyOnlyToCallsThatWait(t *testing.T) {
	const a core.SessionID = 1
	for _, resource := range []quota.Resource{quota.Waits, quota.NamedHolds} {
		holding := func(op machine.Op) machine.Op { return withLineage(op, a, 1) }
		checkAtLimit(t, func(r *harness, a, _ core.SessionID) {
			r.setLimit(teamA, resource, 1)
			r.frame(a, lockOp("held"), chanOp(sendArm("q", "v", 1)), holding(chanOp(sendArm("q", "v", 1))))
		},
			limitCase{"receive", holding(chanOp(ackArm("q", 1))), core.Limit, core.Granted},
			limitCase{"free lock", holding(lockOp("free")), core.Limit, core.Granted},
			limitCase{"blocked send", holding(chanOp(sendArm("q", "v", 1))), core.Limit, core.Limit},
		)
	}
}

func TestFullQueueOfSendersAdmitsReceiver(t *testing.T) {
	send := chanOp(sendArm("q", "", 0))
	checkAtLimit(t, func(r *harness, _, b core.SessionID) {
		many := chanOp(slices.Repeat(send.Wait.Arms, 1_000)...)
		r.frame(b, slices.Repeat([]machine.Op{many}, machine.MaxWaiters/1_000)...)
	},
		limitCase{"receive", chanOp(recvArm("q", 0)), core.Limit, core.Done},
		limitCase{"send", send, core.Limit, core.Limit},
	)
}

// With every quota of the client and the cluster exhausted, the client can still finish and clean up.
func TestExhaustedQuotasAllowFinishing(t *testing.T) {
	checkAtLimit(t, func(r *harness, a, _ core.SessionID) {
		policy := machine.Op{Type: machine.OpSetPolicy, On: chanOf("q"), N: 9, Policy: &core.RetryPolicy{MaxAttempts: 1, DeadLetter: "dead"}}
		send, take := chanOp(sendArm("q", "v", 9)), chanOp(ackArm("q", 9))
		r.frame(a, latchOp(core.SideNone, onceOf("o")), permitsOp("s", 3, 3), take, take, policy, send, send, send, endOp(4))
		r.frame(a, addOp("g", 1), tableOp(table.Store, "k", "v"), chanOp(recvArm("empty", 1)))
		var exhausted quota.Quota
		for resource := range quota.Resources() {
			exhausted.Limits[resource] = 1
		}
		r.apply(0, &machine.SetQuota{Client: teamA, Quota: exhausted}, &machine.SetQuota{Client: quota.Cluster, Quota: exhausted})
	},
		limitCase{"complete", completeOp(1, "result", latch.Returned), core.Limit, core.Done},
		limitCase{"receive", chanOp(ackArm("q", 9)), core.Limit, core.Granted},
		limitCase{"select", chanOp(sendArm("q", "v", 9), recvArm("new", 1), ackArm("q", 9)), core.Limit, core.Granted},
		limitCase{"blocked select", chanOp(sendArm("q", "v", 9), recvArm("empty", 1)), core.Limit, core.Limit},
		limitCase{"release a slot", machine.Op{Type: machine.OpReleaseSlots, Target: 2, Slots: []int64{1}}, core.Done, core.Done},
		limitCase{"ack", ackOp(3), core.Done, core.Done},
		limitCase{"dead letter", machine.Op{Type: machine.OpNack, Target: 3, Value: "reason"}, core.Done, core.Done},
		limitCase{"redrive", machine.Op{Type: machine.OpRedrive, On: chanOf("q"), Value: "dead", N: 1}, core.Done, core.Done},
		limitCase{"close", closeOp("q", 9, ""), core.Done, core.Done},
		limitCase{"delete", deleteOp(chanOf("dead")), core.Done, core.Done},
		limitCase{"done", addOp("g", -1), core.Done, core.Done},
		limitCase{"overwrite", tableOp(table.Store, "k", "w"), core.Done, core.Done},
		limitCase{"delete an entry", tableOp(table.LoadAndDelete, "k", ""), core.Done, core.Done},
	)
}

func TestFullClusterAllowsCallsThatAddNothing(t *testing.T) {
	checkAtLimit(t, func(r *harness, a, b core.SessionID) {
		r.frame(a, permitsOp("s", 1, 1<<20))
		r.frame(b, tableOp(table.Store, "k", "old"), addOp("g", 1), machine.Op{Type: machine.OpLeave})
		r.setLimit(teamA, quota.MapBytes, 1<<20)
		limits := quota.Amounts{quota.MapBytes: 1, quota.WaitGroups: 1, quota.SlotRanges: 1}
		r.apply(0, &machine.SetQuota{Client: quota.Cluster, Quota: quota.Quota{Limits: limits}})
	},
		limitCase{"overwrite", tableOp(table.Store, "k", "new"), core.Limit, core.Done},
		limitCase{"grow", tableOp(table.Store, "k", "longer"), core.Limit, core.Limit},
		limitCase{"unnumbered permits", permitsOp("s", core.MaxSlots+1, 1<<20), core.Limit, core.Granted},
		limitCase{"numbered permits", permitsOp("s", core.MaxSlots, 1<<20), core.Limit, core.Limit},
	)
}

// An Add to a group that was cut short needs no space only in the versions in which it replaces the mark.
func TestAddToCutGroupInFullCluster(t *testing.T) {
	for version, want := range map[uint64]core.Code{9: core.Limit, 10: core.Done, 11: core.Done, machine.Version: core.Limit} {
		r, a, b := newTeamsAt(t, version)
		r.frame(b, addOp("g", 1), machine.Op{Type: machine.OpLeave})
		r.apply(0, &machine.SetQuota{Client: quota.Cluster, Quota: quota.Quota{Limits: quota.Amounts{quota.WaitGroups: 1}}})
		if got := r.ownCode(a, addOp("g", 1)); got != want {
			t.Errorf("version %d: code %d, want %d", version, got, want)
		}
	}
}

func TestOnceOverdraftIsBounded(t *testing.T) {
	const fitting = 1 + quota.OnceOverdraft/latch.MaxResult
	r, a, _ := newTeams(t)
	r.setLimit(teamA, quota.OnceBytes, latch.MaxResult)
	for i := range fitting + 1 {
		r.wantCode(a, latchOp(core.SideNone, onceOf(fmt.Sprint(i))), core.Granted)
	}
	r.machine = restoreCopy(t, r.machine)
	result := strings.Repeat("r", latch.MaxResult)
	for seq := range core.Seq(fitting) {
		r.wantCode(a, completeOp(seq+1, result, latch.Returned), core.Done)
	}
	r.wantCode(a, completeOp(fitting+1, result, latch.Returned), core.Limit)
	r.wantCode(a, latchOp(core.SideNone, onceOf("new")), core.Limit)
}
