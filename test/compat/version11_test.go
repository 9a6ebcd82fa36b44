package compat

import (
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

// swaps lists the values that fillSwaps stores under one key. Each call's result contains the value before it,
// so two results have equal data, and a third has different data.
var swaps = []string{"same", "same", "other", "last"}

// fillVersion11 creates the state and the log entries that version 11 of the machine adds.
func (a *api) fillVersion11(lease *coordv1.Lease, prefix string) {
	a.fillSwaps(lease, prefix)
	a.fillPostponed(lease, prefix+"postponed")
	a.fillCondDelay(lease, prefix+"delayed")
}

// hasVersion11 reports whether the state has the objects of fillVersion11.
func (s state) hasVersion11() bool {
	return slices.ContainsFunc(s.Objects, func(d *coordv1.Description) bool { return d.GetName() == teamA+"/postponed" })
}

// useVersion11 checks the parts of that state that observe does not show. It revokes the session.
func (a *api) useVersion11(lease *coordv1.Lease) {
	for _, team := range teams {
		a.fillSwaps(lease, team+"/")
		a.usePostponed(lease, team+"/postponed")
	}
	a.useCondDelays(lease)
}

// fillSwaps makes calls whose results contain data, or retries them. A retry must return the stored data.
func (a *api) fillSwaps(lease *coordv1.Lease, key string) {
	previous := ""
	for _, value := range swaps {
		got := must(a, a.maps.Update, &coordv1.UpdateRequest{Lease: lease, RequestId: key + previous + " to " + value, Op: &coordv1.MapOp{
			Name: "common", Verb: coordv1.MapVerb_MAP_VERB_SWAP, Key: []byte(key), Value: []byte(value),
		}})
		if string(got.GetPrevious()) != previous {
			a.t.Errorf("the swap of %s to %q returned %q, want %q", key, value, got.GetPrevious(), previous)
		}
		previous = value
	}
}

// fillPostponed fails a job's only attempt because the cluster is full. Earlier versions make it a dead letter.
func (a *api) fillPostponed(lease *coordv1.Lease, name string) {
	must(a, a.channels.Send, sendRequest(lease, name, name))
	must(a, a.channels.SetRetryPolicy, &coordv1.SetRetryPolicyRequest{
		Lease: lease, RequestId: name + " policy", Name: name, Policy: &coordv1.RetryPolicy{MaxAttempts: 1, DeadLetter: name + ".dead"},
	})
	must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: lease, RequestId: name, Name: name, Acknowledge: true})
	must(a, a.channels.Nack, &coordv1.NackRequest{Lease: lease, RequestId: name + " end", Delivery: name, Reason: core.ClusterIsFull + " memory"})
}

func (a *api) usePostponed(lease *coordv1.Lease, name string) {
	got := must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: lease, RequestId: name + " again", Name: name, Acknowledge: true, Try: true})
	if got.GetAttempt() != 1 {
		a.t.Errorf("the job in %s is at attempt %d, want 1", name, got.GetAttempt())
	}
}

// fillCondDelay waits for a condition variable whose lock has a lock delay. Both objects have the given name.
func (a *api) fillCondDelay(lease *coordv1.Lease, name string) {
	day := durationpb.New(forever)
	must(a, a.locks.Lock, &coordv1.LockRequest{Lease: lease, RequestId: name + " lock", Names: []string{name}, LockDelay: day})
	park(a, coordv1.Kind_KIND_COND, name, 1, a.conds.AwaitSignal, &coordv1.AwaitSignalRequest{
		Lease: lease, RequestId: name, Name: name, Hold: name + " lock", Lock: name, WaitLimit: day,
	})
}

// useCondDelays wakes the waiters of fillCondDelay, revokes their session and releases their locks. The lock delay
// must then apply.
func (a *api) useCondDelays(lease *coordv1.Lease) {
	for _, team := range teams {
		must(a, a.conds.Signal, &coordv1.SignalRequest{Lease: lease, RequestId: team + " signal", Name: team + "/delayed"})
	}
	must(a, a.sessions.RevokeSession, &coordv1.RevokeSessionRequest{SessionId: lease.GetSessionId()})
	for _, team := range teams {
		name := team + "/delayed"
		must(a, a.locks.Unlock, &coordv1.UnlockRequest{Lease: lease, RequestId: name})
		d := must(a, a.inspect.DescribeObject, &coordv1.DescribeObjectRequest{Kind: coordv1.Kind_KIND_LOCK, Name: name}).GetDescription()
		if holders := d.GetHolders(); len(holders) != 1 || wholeHours(holders[0].GetDelayed()).AsDuration() != forever {
			a.t.Errorf("%s has the holders %v after its release, want a lock delay of %v", name, holders, forever)
		}
	}
}
