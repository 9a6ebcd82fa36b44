package compat

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
)

// A feature is a call that must work during a rolling upgrade. The calls of a list succeed in their order.
type feature struct {
	name string
	use  func() error
}

func errorOf[T any](_ T, err error) error { return err }

// clientFeatures returns the features of the Go client.
func clientFeatures(ctx context.Context, c *client.Client) []feature {
	limiter, jobs := c.Limiter("go", 1, 100), client.NewChan[int](c, "go", 100)
	nothing := func(context.Context, client.Token) error { return nil }
	withDelivery := func(end func(*client.Delivery[int]) error) error {
		if err := jobs.SendContext(ctx, 1); err != nil {
			return err
		}
		d, err := jobs.RecvAck(ctx)
		if err != nil {
			return err
		}
		return end(d)
	}
	reason := errors.New("bad job")
	return []feature{
		{"Allow", func() error { return limiter.AllowContext(ctx, 1) }},
		{"Wait", func() error { return limiter.Wait(ctx) }},
		{"Reserve", func() error { return errorOf(limiter.ReserveContext(ctx, 1)) }},
		{"Adjust", func() error { return limiter.Adjust(ctx, 1) }},
		{"SetLimit", func() error { return limiter.SetLimitContext(ctx, 2) }},
		{"OnWait", func() error { return errorOf(client.Select(ctx, limiter.OnWait(1), c.Mutex("either").OnLock())) }},
		{"WithGroup", func() error { return c.Semaphore("go", 10, client.WithGroup("tenant")).Acquire(ctx, 1) }},
		{"WithMinHold", func() error { return c.Mutex("go", client.WithMinHold(time.Hour)).Do(ctx, nothing) }},
		{"WithKeep", func() error { return c.Once("go", client.WithKeep(time.Hour)).DoContext(ctx, nothing) }},
		{"Flight", func() error {
			return errorOf(client.NewFlight[int](c, "flight").Do(ctx, "key", func(context.Context, client.Token) (int, error) { return 1, nil }))
		}},
		{"Shards", func() error { return ownAndObserve(ctx, c.Shards("shards", 1)) }},
		{"SendAfter", func() error { return jobs.SendAfter(ctx, 1, time.Hour) }},
		{"SetRetryPolicy", func() error {
			return jobs.SetRetryPolicy(ctx, client.RetryPolicy{MaxAttempts: 1, DeadLetter: "go.dead"})
		}},
		{"Fail", func() error {
			return withDelivery(func(d *client.Delivery[int]) error { return errorOf(d.Fail(ctx, reason)) })
		}},
		{"Reject", func() error {
			return withDelivery(func(d *client.Delivery[int]) error { return d.Reject(ctx, reason) })
		}},
		{"Redrive", func() error { return errorOf(jobs.Redrive(ctx, 0)) }},
	}
}

// ownAndObserve returns when a worker has seen itself as the owner of its shard.
func ownAndObserve(ctx context.Context, s *client.Shards) error {
	return s.Run(ctx, "worker", func(ctx context.Context, shard int, term client.Token) error {
		for owners, err := range s.Observe(ctx) {
			if err != nil || owners[shard].Term == term {
				return err
			}
		}
		return errors.New("the observer has ended without an error")
	})
}

func unary[Request, Response any](a *api, call func(context.Context, Request, ...grpc.CallOption) (Response, error), req Request) feature {
	return feature{fmt.Sprintf("%T", req), func() error { return errorOf(call(a.ctx, req)) }}
}

// unaryMethods returns the features of the unary API that have their own methods.
func (a *api) unaryMethods(l *coordv1.Lease) []feature {
	const name = "unary"
	must(a, a.channels.Send, &coordv1.SendRequest{Lease: l, RequestId: "job", Name: name, Capacity: new(int64(10))})
	must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: l, RequestId: "delivery", Name: name, Acknowledge: true})
	cancel := &coordv1.CancelReservationRequest{Lease: l, RequestId: "cancel", Name: name}
	reserve := func() error {
		r, err := a.limiters.ReserveTokens(a.ctx, &coordv1.ReserveTokensRequest{Lease: l, RequestId: "reserve", Name: name})
		cancel.Reservation = r.GetReservation()
		return err
	}
	return []feature{
		unary(a, a.limiters.SetLimiter, &coordv1.SetLimiterRequest{Lease: l, RequestId: "set", Name: name, Rate: new(0.001), Burst: new(int64(1))}),
		unary(a, a.limiters.TakeTokens, &coordv1.TakeTokensRequest{Lease: l, RequestId: "take", Name: name}),
		{"ReserveTokens", reserve},
		unary(a, a.limiters.CancelReservation, cancel),
		unary(a, a.limiters.AdjustTokens, &coordv1.AdjustTokensRequest{Lease: l, RequestId: "adjust", Name: name, Delta: -1}),
		unary(a, a.channels.SetRetryPolicy, &coordv1.SetRetryPolicyRequest{
			Lease: l, RequestId: "policy", Name: name, Policy: &coordv1.RetryPolicy{MaxAttempts: 1, DeadLetter: "unary.dead"},
		}),
		unary(a, a.channels.Nack, &coordv1.NackRequest{Lease: l, RequestId: "nack", Delivery: "delivery", Reason: "bad job"}),
		unary(a, a.channels.Redrive, &coordv1.RedriveRequest{Lease: l, RequestId: "redrive", Name: name, DeadLetter: "unary.dead"}),
	}
}

// unaryOptions returns the features of the unary API that are optional request fields.
func (a *api) unaryOptions(l *coordv1.Lease) []feature {
	const name = "unary"
	hour := durationpb.New(time.Hour)
	must(a, a.onces.Begin, &coordv1.BeginRequest{Lease: l, RequestId: "run", Name: name})
	return []feature{
		unary(a, a.locks.Lock, &coordv1.LockRequest{Lease: l, RequestId: "min_hold", Names: []string{name}, MinHold: hour}),
		unary(a, a.semaphores.Acquire, &coordv1.AcquireRequest{Lease: l, RequestId: "group", Name: name, Limit: 2, Count: 2, Group: "tenant"}),
		unary(a, a.semaphores.Release, &coordv1.ReleaseRequest{Lease: l, RequestId: "slots", Hold: "group", Slots: []int64{0}}),
		unary(a, a.onces.Complete, &coordv1.CompleteRequest{Lease: l, RequestId: "keep", Run: "run", Keep: hour}),
		unary(a, a.channels.Send, &coordv1.SendRequest{Lease: l, RequestId: "delay", Name: name, Delay: hour}),
		unary(a, a.selects.Select, &coordv1.SelectRequest{Lease: l, RequestId: "arm", Arms: []*coordv1.Arm{
			{Kind: coordv1.Kind_KIND_LIMITER, Name: "arm", Bucket: &coordv1.TokenBucket{Rate: 1, Burst: 1}},
		}}),
	}
}
