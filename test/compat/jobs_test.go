package compat

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

// fillJobs makes the objects of version 6 of the machine. Their times are so long, and the rate of the limiter
// is so low, that observe gets the same values in each test.
func (a *api) fillJobs(first, second *coordv1.Lease) {
	day := durationpb.New(forever)
	must(a, a.limiters.SetLimiter, &coordv1.SetLimiterRequest{Lease: first, RequestId: "limiter", Name: "calls", Rate: new(1e-5), Burst: new(int64(5))})
	must(a, a.limiters.TakeTokens, &coordv1.TakeTokensRequest{Lease: first, RequestId: "tokens", Name: "calls", Count: 3})
	empty := &coordv1.TokenBucket{Rate: 1e-4, Burst: 1}
	for _, id := range []string{"at once", "reserved"} {
		must(a, a.limiters.ReserveTokens, &coordv1.ReserveTokensRequest{Lease: first, RequestId: id, Name: "empty", Bucket: empty})
	}
	park(a, coordv1.Kind_KIND_LIMITER, "empty", 1, a.limiters.TakeTokens, &coordv1.TakeTokensRequest{
		Lease: second, RequestId: "token", Name: "empty", Bucket: empty, WaitLimit: day,
	})

	must(a, a.semaphores.Acquire, &coordv1.AcquireRequest{Lease: first, RequestId: "slots", Name: "slots", Count: 3, Limit: 3, Group: "a"})
	must(a, a.semaphores.Release, &coordv1.ReleaseRequest{Lease: first, RequestId: "gap", Hold: "slots", Slots: []int64{1}})
	park(a, coordv1.Kind_KIND_SEMAPHORE, "slots", 1, a.semaphores.Acquire, &coordv1.AcquireRequest{
		Lease: second, RequestId: "slots", Name: "slots", Count: 2, Group: "b", WaitLimit: day,
	})

	for _, name := range []string{"minimum", "minimum released"} {
		must(a, a.locks.Lock, &coordv1.LockRequest{Lease: first, RequestId: name, Names: []string{name}, MinHold: day})
	}
	must(a, a.locks.Unlock, &coordv1.UnlockRequest{Lease: first, RequestId: "minimum released"})

	must(a, a.onces.Begin, &coordv1.BeginRequest{Lease: first, RequestId: "expiring", Name: "expiring"})
	must(a, a.onces.Complete, &coordv1.CompleteRequest{Lease: first, Run: "expiring", RequestId: "expiring end", Result: []byte("today"), Keep: day})
	a.fillRetries(first, second)
}

// fillRetries makes a channel with a retry policy. One of its elements is a dead letter, one waits for its next
// attempt, and one is delayed.
func (a *api) fillRetries(first, second *coordv1.Lease) {
	const name = "retried"
	day := durationpb.New(forever)
	send := func(element string, delay time.Duration) {
		must(a, a.channels.Send, &coordv1.SendRequest{
			Lease: first, RequestId: element, Name: name, Capacity: new(int64(10)), Codec: "raw", Element: []byte(element), Delay: durationpb.New(delay),
		})
	}
	send("delayed", forever)
	must(a, a.channels.SetRetryPolicy, &coordv1.SetRetryPolicyRequest{Lease: first, RequestId: "policy", Name: name, Policy: &coordv1.RetryPolicy{
		MaxAttempts: 3, Backoff: day, MaxBackoff: day, DeadLetter: name + ".dead",
	}})
	for _, element := range []string{"rejected", "failed"} {
		send(element, 0)
		must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: second, RequestId: element, Name: name, Acknowledge: true})
		must(a, a.channels.Nack, &coordv1.NackRequest{
			Lease: second, RequestId: element + " end", Delivery: element, Reason: "bad job", Permanent: element == "rejected",
		})
	}
}

// hasJobs reports whether the state has the objects of fillJobs.
func (s state) hasJobs() bool {
	return slices.ContainsFunc(s.Objects, func(d *coordv1.Description) bool { return d.GetKind() == coordv1.Kind_KIND_LIMITER })
}

// useJobs uses those parts of the objects of fillJobs that observe does not show.
func (a *api) useJobs(first, second *coordv1.Lease) {
	a.t.Helper()
	must(a, a.semaphores.Release, &coordv1.ReleaseRequest{Lease: first, RequestId: "second gap", Hold: "slots", Slots: []int64{2}})
	slots := must(a, a.semaphores.Acquire, &coordv1.AcquireRequest{Lease: second, RequestId: "slots", Name: "slots"}).GetSlots()
	if !slices.Equal(slots, []int64{1, 2}) {
		a.t.Errorf("the waiting call got the slots %v, want 1 and 2", slots)
	}
	must(a, a.locks.Unlock, &coordv1.UnlockRequest{Lease: first, RequestId: "minimum"})
	d := must(a, a.inspect.DescribeObject, &coordv1.DescribeObjectRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "minimum"}).GetDescription()
	if holders := d.GetHolders(); len(holders) != 1 || holders[0].GetDelayed().AsDuration() < forever-time.Hour {
		a.t.Errorf("the lock with a minimum hold has the holders %v after its release", holders)
	}
	must(a, a.channels.Redrive, &coordv1.RedriveRequest{Lease: first, RequestId: "redrive", Name: "retried", DeadLetter: "retried.dead"})
	got := must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: second, RequestId: "redriven", Name: "retried", Try: true})
	if string(got.GetElement()) != "rejected" {
		a.t.Errorf("received %q after the redrive, want rejected", got.GetElement())
	}
}
