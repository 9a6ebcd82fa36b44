package load

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

// The counts of checkFlight.
const (
	countSharedValues = "values for a waiter"
	CountSharedErrors = "errors for a waiter"
	CountLateResults  = "results for a waiter that was out of reach"
	CountTakeOvers    = "runs by a waiter of a lost run"
)

// lateResult is how long after the first caller a waiter must get a result to count as out of reach.
const lateResult = 200 * time.Millisecond

// A flightHistory has the operations of flightWorkload.
type flightHistory struct {
	runs      map[string]*history.Op      // by ID
	calls     map[string][]*history.Op    // by handle
	delivered map[string]int64            // when the first caller got the result, by the ID of the run
	next      map[*history.Op]*history.Op // the run with the next token
}

func checkFlight(ops []*history.Op) []Verdict {
	h := flightHistory{runs: map[string]*history.Op{}, calls: map[string][]*history.Op{}, delivered: map[string]int64{}}
	for _, o := range ops {
		if o.Verb == "run" {
			h.runs[string(o.ID)] = o
			continue
		}
		h.calls[o.Key] = append(h.calls[o.Key], o)
		if first, ok := h.delivered[o.Value]; o.Outcome == history.OK && (!ok || o.Return < first) {
			h.delivered[o.Value] = o.Return
		}
	}
	one := Verdict{Checker: "one run at a time", Object: "flight"}
	lost := Verdict{Checker: "lost runs", Object: "flight"}
	shared := Verdict{Checker: "shared results", Object: "flight"}
	runs, _ := runsAndResults(ops)
	h.next = map[*history.Op]*history.Op{}
	byToken := slices.SortedFunc(maps.Values(h.runs), func(a, b *history.Op) int { return cmp.Compare(a.Token, b.Token) })
	for i := 1; i < len(byToken); i++ {
		h.next[byToken[i-1]] = byToken[i]
	}
	one.checkSuccession(flightObject, runs)
	for _, o := range ops {
		switch {
		case o.Verb == "run" && o.Outcome == history.OK:
			h.checkWaiters(&shared, o)
		case o.Verb == "run":
			h.checkLostRun(&lost, o)
		case o.Outcome == history.OK:
			h.checkResult(&shared, o)
		case strings.Contains(o.Error, client.ErrLimit.Error()): // a full cluster rejects new runs
		case o.Outcome == history.Failed && !strings.HasPrefix(o.Error, gaveUp):
			lost.violationf("%s neither waited for a result nor ran its function: %s", o, o.Error)
		}
	}
	one.expect(countSuccessions)
	lost.expect(CountTakeOvers)
	shared.expect(countSharedValues, CountSharedErrors, CountLateResults)
	return withCoverage("flight", ops, []Verdict{one, lost, shared}, countSharedValues, CountSharedErrors)
}

// checkResult checks that a call has got what a function had returned, and that no later run had begun before the call.
func (h flightHistory) checkResult(v *Verdict, call *history.Op) {
	v.Checked++
	switch run := h.runs[call.Value]; {
	case run == nil || call.Return < run.Return:
		v.violationf("%s got %q, which no function had returned.", call, call.Value)
	case run.Found != call.Found:
		v.violationf("Of %s and its %s, one returned a value and the other an error.", call, run)
	case h.next[run] != nil && h.next[run].Call < call.Call:
		v.violationf("%s got the result of %s, although %s had begun before it.", call, run, h.next[run])
	}
}

// checkWaiters checks that the handle of a run and those that waited for it have got its result, unless the run
// may have been lost after its function had returned.
func (h flightHistory) checkWaiters(v *Verdict, run *history.Op) {
	if h.stayed(run.Key) && h.receiver(run.Key, run) == nil {
		v.violationf("%s kept its session, but did not get the result of its own %s.", h.calls[run.Key][0], run)
	}
	first, stored := h.delivered[string(run.ID)]
	for _, waiter := range run.Entries {
		if !stored || !h.stayed(waiter.Key) {
			continue
		}
		call := h.receiver(waiter.Key, run)
		switch {
		case call == nil:
			call = h.calls[waiter.Key][0]
			v.violationf("%s waited for %s and kept its session, but got the result of %s.", call, run, call.Value)
			continue
		case run.Found:
			v.count(countSharedValues, 1)
		default:
			v.count(CountSharedErrors, 1)
		}
		if call.Return-first > int64(lateResult) {
			v.count(CountLateResults, 1)
		}
	}
}

// checkLostRun checks that nobody has got the result of a run whose session or process had ended.
func (h flightHistory) checkLostRun(v *Verdict, run *history.Op) {
	v.Checked++
	if at, ok := h.delivered[string(run.ID)]; ok {
		v.violationf("%s was lost, but a caller got its result at %d.", run, at)
	}
	for _, next := range h.runs {
		if calls := h.calls[next.Key]; next.Token > run.Token && next.Key != run.Key && len(calls) > 0 && calls[0].Call < max(run.Call, run.LastValid) {
			v.count(CountTakeOvers, 1)
			return
		}
	}
}

// stayed reports whether all callers of a handle have waited for a result, in one session.
func (h flightHistory) stayed(handle string) bool {
	calls := h.calls[handle]
	return len(calls) > 0 && !slices.ContainsFunc(calls, func(o *history.Op) bool { return o.Outcome != history.OK || o.LastValid == 0 })
}

// receiver returns a call of a handle that has got the result of a run, or nil. One is enough, because the history
// does not show which of them had reached the handle in time.
func (h flightHistory) receiver(handle string, run *history.Op) *history.Op {
	for _, call := range h.calls[handle] {
		if call.Value == string(run.ID) {
			return call
		}
	}
	return nil
}
