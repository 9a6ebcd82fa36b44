package machine_test

import (
	"fmt"
	"strings"
	"testing"
	"unsafe"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
	"coordd.dev/latch"
	"coordd.dev/table"
)

// These tests cover the data in stored results (rule B10).

const largeSize = 40_000

// largeValue returns a different value for each n.
func largeValue(n int) string { return fmt.Sprintf("%-*d", largeSize, n) }

func (r *harness) setDataBudget(bytes int64) {
	limits := quota.Amounts{quota.ResultBytes: session.DataBudgetDivisor * bytes}
	r.apply(0, &machine.SetQuota{Client: quota.Cluster, Quota: quota.Quota{Limits: limits}})
}

// outcome makes or retries a unary call that does not wait.
func (r *harness) outcome(s core.SessionID, id any, op machine.Op) machine.Event {
	_, events := r.call(s, fmt.Sprint(id), op)
	return events[0]
}

// sendLarge sends the large values from 0 to n-1.
func (r *harness) sendLarge(name string, n int) {
	sender := r.open(1, minute)
	for i := range n {
		r.frame(sender, chanOp(sendArm(name, largeValue(i), 1000)))
	}
}

func (r *harness) wantDropped(e machine.Event) {
	r.tb.Helper()
	if e.Code != core.Over || e.Value != core.DataDropped || e.Data != "" {
		r.tb.Errorf("request %s has code %d, value %d and %d bytes, want dropped data", e.Request, e.Code, e.Value, len(e.Data))
	}
}

func (r *harness) wantLargeValue(e machine.Event, n int) {
	r.tb.Helper()
	if e.Code != core.Done || e.Data != largeValue(n) {
		r.tb.Errorf("request %s has code %d and data %.9q, want value %d", e.Request, e.Code, e.Data, n)
	}
}

// Callers of both kinds wait for a flight, and the unary ones then keep reading its cached result.
func TestEqualResultsAreStoredOnce(t *testing.T) {
	const callers, reads = 4, 20
	for _, version := range []uint64{core.VersionOfResultData - 1, core.VersionOfResultData} {
		r := newHarnessAt(t, version)
		runner, do := r.open(1+callers, minute), latchOp(core.SideNone, onceOf("flight"))
		var unary []core.SessionID
		r.frame(runner, do)
		for i := range core.SessionID(callers) {
			unary = append(unary, r.openUnary())
			r.call(unary[i], "wait", do)
			r.frame(runner+1+i, do)
		}
		complete := completeOp(1, largeValue(1), latch.Returned)
		complete.Keep = ms
		r.frame(runner, complete)
		for n := range callers * reads {
			r.wantLargeValue(r.outcome(unary[n%callers], n, do), 1)
		}
		r.apply(ms)

		written := len(writeSnapshot(t, r.machine))
		if shared := written < 2*largeSize; shared != (version >= core.VersionOfResultData) {
			t.Errorf("version %d: the snapshot has %d bytes", version, written)
		}
		for range 2 {
			r.check()
			r.wantUsed(quota.Cluster, quota.ResultBytes, largeSize)
			r.wantUsed(quota.Cluster, quota.RequestIDs, callers*(1+reads))
			size := r.machine.Size()
			ratio := float64(size.Payloads.Encoded+size.Coordination.Encoded) / float64(written)
			if size.Payloads.Memory > 2*largeSize || size.Coordination.Memory > 2*largeSize || ratio < 0.98 || ratio > 1.1 {
				t.Errorf("version %d: the size is %+v, and the snapshot has %d bytes", version, size, written)
			}
			first, second := r.outcome(unary[0], "wait", do), r.frame(runner+1, machine.Op{Seq: 1})[0]
			r.wantLargeValue(first, 1)
			if r.wantLargeValue(second, 1); unsafe.StringData(first.Data) != unsafe.StringData(second.Data) {
				t.Errorf("version %d: two results have separate copies", version)
			}
			r.machine = restoreCopy(t, r.machine)
		}
	}
}

func TestDrainingFreesSpace(t *testing.T) {
	const workers, each, budget = 8, 20, 10 * largeSize
	r, receive := newHarness(t), chanOp(recvArm("q", 1000))
	r.setDataBudget(budget)
	r.sendLarge("q", workers*each)
	r.sendLarge("other", 2)
	small := r.openUnary()
	r.outcome(small, 0, chanOp(recvArm("other", 1000)))
	r.outcome(small, 1, chanOp(recvArm("other", 1000)))
	r.frame(r.open(1, minute), chanOp(sendArm("tiny", "element", 1)))
	concurrent := r.openUnary()
	r.outcome(concurrent, 0, chanOp(recvArm("tiny", 1)))
	r.outcome(concurrent, 1, lockOp("x"))

	var last core.SessionID
	for n := range workers * each {
		if n%each == 0 { // the earlier workers stay idle
			last = r.openUnary()
		}
		r.wantLargeValue(r.outcome(last, n, receive), n)
	}
	r.check()
	if used := r.machine.Ledger().Usage(quota.Cluster, quota.ResultBytes).Used; used > budget+(workers+1)*largeSize {
		t.Errorf("the results have %d bytes", used)
	}
	if size := r.machine.Size().Payloads; size.Memory > workers*each*largeSize/7 {
		t.Errorf("the drained cluster has %+v", size)
	}

	r.machine = restoreCopy(t, r.machine)
	r.sendLarge("q", 1)
	r.wantDropped(r.outcome(last, workers*each-each, receive))
	r.wantLargeValue(r.outcome(last, workers*each-1, receive), workers*each-1)
	r.wantLargeValue(r.outcome(last, "new", receive), 0)                     // no retry has taken it
	r.wantLargeValue(r.outcome(small, 0, chanOp(recvArm("other", 1000))), 0) // within its equal share
	if e := r.outcome(concurrent, 0, chanOp(recvArm("tiny", 1))); e.Data != "element" {
		t.Errorf("a session with little data has lost it: %+v", e)
	}
}

func TestDataWithinBudgetStays(t *testing.T) {
	const n = 20
	for version, budget := range map[uint64]int64{core.VersionOfResultData - 1: 1, core.VersionOfResultData: (n - 1) * largeSize} {
		r, receive := newHarnessAt(t, version), chanOp(recvArm("q", 1000))
		r.setDataBudget(budget)
		r.sendLarge("q", n)
		s := r.openUnary()
		for i := range 2 * n {
			r.wantLargeValue(r.outcome(s, i%n, receive), i%n)
		}
		r.setDataBudget(1)
		r.apply(0, &machine.Upgrade{Version: machine.Version})
		r.wantUsed(quota.Cluster, quota.ResultBytes, largeSize)
		r.call(s, "waits", receive) // a blocked worker has received its previous element
		r.wantUsed(quota.Cluster, quota.ResultBytes, 0)
		r.check()
	}
}

// A caller that waited for a flight does not run the function, even if its copy of the result is gone.
func TestDroppedFlightResultDoesNotRunAgain(t *testing.T) {
	r, do := newHarness(t), latchOp(core.SideNone, onceOf("flight"))
	r.setDataBudget(1)
	runner, waiter := r.open(1, minute), r.openUnary()
	r.frame(runner, do)
	r.call(waiter, "wait", do)
	complete := completeOp(1, largeValue(1), latch.Returned)
	complete.Keep = 1
	r.frame(runner, complete)
	r.apply(ms)
	r.wantLargeValue(r.outcome(waiter, "wait", do), 1)
	r.outcome(waiter, "other", lockOp("x"))
	r.wantDropped(r.outcome(waiter, "wait", do))
}

// A session that exceeds MaxDataBytes still recognizes the retries of its last MaxEndedRequests calls.
func TestLargeResultsKeepRequestIDs(t *testing.T) {
	r := newHarness(t)
	s := r.openUnary()
	for n := range session.MaxEndedRequests {
		r.outcome(s, n, tableOp(table.Swap, "k", largeValue(n)))
	}
	r.wantUsed(quota.Cluster, quota.ResultBytes, session.MaxDataBytes/largeSize*largeSize)
	r.wantDropped(r.outcome(s, 1, tableOp(table.Swap, "k", largeValue(1))))
	r.wantLargeValue(r.outcome(s, "load", tableOp(table.Load, "k", "")), session.MaxEndedRequests-1)
	r.check()
}

func TestGoldenSharedData(t *testing.T) {
	r := newHarnessAt(t, core.VersionOfResultData)
	r.setDataBudget(12)
	a, b := r.openAs(teamA).Session, r.openUnary()
	r.frame(a, tableOp(table.Store, "k", strings.Repeat("v", 8)), tableOp(table.LoadOrStore, "k", ""))
	for n, value := range []string{"earlier", "old", "latest", "stored"} {
		r.outcome(b, n, tableOp(table.Swap, "k", value))
	}
	r.frame(a, tableOp(table.Store, "k", "latest"), tableOp(table.LoadOrStore, "k", ""))
	_, text := checkGoldenFile(t, "snapshot-9-version-11", r.machine)
	checkDamageIsFound(t, text)
}
