package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// jobsWith returns the channel "jobs" of capacity 4 with a policy and elements.
func jobsWith(t *testing.T, c *client.Client, p client.RetryPolicy, elements ...int) *client.Chan[int] {
	t.Helper()
	jobs := client.NewChan[int](c, "jobs", 4)
	testenv.Must(t, jobs.SetRetryPolicy(t.Context(), p))
	for _, v := range elements {
		jobs.Send(v)
	}
	return jobs
}

// nextDead removes an element from the channel "dead", and returns why it was there.
func nextDead(t *testing.T, c *client.Client) client.DeadLetter {
	t.Helper()
	d := must(client.NewChan[any](c, "dead", client.AnyCapacity).RecvAck(within(t, time.Minute)))(t)
	testenv.Must(t, d.Ack(d.Context()))
	return *d.DeadLetter
}

func TestRetryPolicy(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx, began := cluster.Dial(), t.Context(), time.Now()
		policy := client.RetryPolicy{MaxAttempts: 4, Backoff: time.Second, MaxBackoff: 3 * time.Second, DeadLetter: "dead"}
		jobs := jobsWith(t, c, policy, 7)
		wantEqual(t, "policy", must(c.Describe(ctx, client.KindChan, "jobs"))(t).RetryPolicy, policy)
		for i, seconds := range []int{0, 1, 3, 6} {
			d := must(jobs.RecvAck(ctx))(t)
			wantAfter(t, began, time.Duration(seconds)*time.Second)
			wantEqual(t, "DeadLetter", d.DeadLetter, nil)
			wantEqual(t, "dead", must(d.Fail(d.Context(), fmt.Errorf("failure %d", d.Attempt)))(t), i == 3)
			wantErr(t, errOf(d.Fail(ctx, nil)), client.ErrReleased)
		}
		want := client.DeadLetter{Channel: "jobs", Attempts: 4, Reason: "failure 4"}
		wantEqual(t, "described", must(c.Describe(ctx, client.KindChan, "dead"))(t).DeadLetters, []client.DeadLetter{want})
		wantEqual(t, "received", nextDead(t, c), want)
	})
}

// A lost session, a Fail during a change of the leader, and a Fail without an answer each count once.
func TestAttemptsThroughFaults(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		jobs := jobsWith(t, c, client.RetryPolicy{MaxAttempts: 3, DeadLetter: "dead"}, 7)
		d := must(jobs.RecvAck(ctx))(t)
		loseSession(cluster, c)
		wantErr(t, errOf(d.Fail(ctx, nil)), client.ErrLost)

		d = must(jobs.RecvAck(ctx))(t)
		cluster.KillLeader()
		wantEqual(t, "dead", must(d.Fail(ctx, nil))(t), false)

		d = must(jobs.RecvAck(ctx))(t)
		cluster.Pause(c)
		wantErr(t, errOf(d.Fail(within(t, 0), errors.New("too slow"))), context.DeadlineExceeded, client.ErrUnknown)
		wantErr(t, d.Err(), client.ErrReleased)
		cluster.Resume(c)
		wantEqual(t, "dead letter", nextDead(t, c), client.DeadLetter{Channel: "jobs", Attempts: 3, Reason: "too slow"})
	})
}

// Reject needs a dead-letter channel. Any error can be its reason.
func TestReject(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		d := must(jobsWith(t, c, client.RetryPolicy{}, 7).RecvAck(ctx))(t)
		wantInvalid(t, d.Reject(ctx, nil), "no dead-letter channel")
		testenv.Must(t, d.Err())
		jobsWith(t, c, client.RetryPolicy{DeadLetter: "dead"})
		testenv.Must(t, d.Reject(ctx, errors.New("\xff"+strings.Repeat("ä", 1000))))
		wantEqual(t, "reason", nextDead(t, c).Reason, "\uFFFD"+strings.Repeat("ä", 510))
	})
}

// An element that cannot be decoded becomes a dead letter, and the loop goes on.
func TestUndecodableElementIsDead(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		jobs := jobsWith(t, c, client.RetryPolicy{MaxAttempts: 5, DeadLetter: "dead"})
		for _, v := range []any{"a", "b", 7} {
			client.NewChan[any](c, "jobs", 4).Send(v)
		}
		jobs.Close()
		if _, err := jobs.RecvAck(ctx); !strings.Contains(fmt.Sprint(err), "dead letter: decode as json") {
			t.Errorf("RecvAck: %v", err)
		}
		var got []int
		for d, err := range jobs.Deliveries(ctx) {
			testenv.Must(t, err)
			testenv.Must(t, d.Ack(ctx))
			got = append(got, d.Value)
		}
		wantEqual(t, "elements", got, []int{7})
		for range 2 {
			if dead := nextDead(t, c); dead.Attempts != 1 || !strings.HasPrefix(dead.Reason, "decode as json") {
				t.Errorf("dead letter: %+v", dead)
			}
		}
	})
}

func TestRedrive(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		jobs := jobsWith(t, c, client.RetryPolicy{MaxAttempts: 1, DeadLetter: "dead"})
		wantEqual(t, "moved without dead letters", must(jobs.Redrive(ctx, 0))(t), 0)
		for i := range 6 {
			jobs.Send(i)
			testenv.Must(t, must(jobs.RecvAck(ctx))(t).Nack(ctx))
		}
		wantEqual(t, "moved with a limit", must(jobs.Redrive(ctx, 1))(t), 1)
		moved, err := jobs.Redrive(ctx, 0)
		wantErr(t, err, client.ErrBusy)
		wantEqual(t, "moved until the channel is full", moved, 3)
		for i := range 4 {
			d := must(jobs.RecvAck(ctx))(t)
			wantEqual(t, "element and attempt", []int{d.Value, d.Attempt}, []int{i, 1})
			testenv.Must(t, d.Ack(ctx))
		}
		failures := begin(func() (n int) {
			for _, err := range jobs.Deliveries(ctx) {
				testenv.Must(t, err)
				n++
			}
			return n
		})
		wantEqual(t, "moved although they fail again", must(jobs.Redrive(ctx, 0))(t), 2)
		jobs.Close()
		wantEqual(t, "failures", <-failures, 2)
		wantErr(t, errOf(jobs.Redrive(ctx, 0)), client.ErrClosed)
		wantErr(t, errOf(client.NewChan[int](c, "dead", client.AnyCapacity).Redrive(ctx, 0)), client.ErrNotFound)
	})
}

// Dead letters wait aside while their channel is full. Redrive finds them there, and leaves other elements alone.
func TestRedriveOfSetAside(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		dead := client.NewChan[int](c, "dead", 1)
		dead.Send(99)
		jobs := jobsWith(t, c, client.RetryPolicy{DeadLetter: "dead"}, 1, 2, 3, 4)
		for range 4 {
			testenv.Must(t, must(jobs.RecvAck(ctx))(t).Reject(ctx, nil))
		}
		wantEqual(t, "set aside", must(c.Describe(ctx, client.KindChan, "jobs"))(t).SetAside, 4)
		wantEqual(t, "moved", must(jobs.Redrive(ctx, 0))(t), 4)
		wantEqual(t, "other elements", dead.Len(), 1)
	})
}

// A closed channel ends after its delayed elements.
func TestSendAfter(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx, began := cluster.Dial(), t.Context(), time.Now()
		ch := client.NewChan[time.Duration](c, "c", 3)
		for _, d := range []time.Duration{2 * time.Second, time.Second, -time.Second} {
			testenv.Must(t, ch.SendAfter(ctx, d, d))
		}
		ch.Close()
		wantErr(t, ch.SendAfter(ctx, 0, time.Second), client.ErrClosed)
		wantEqual(t, "delayed", must(c.Describe(ctx, client.KindChan, "c"))(t).Delayed, 2)
		for d, err := range ch.All(ctx) {
			testenv.Must(t, err)
			wantAfter(t, began, max(0, d))
		}
		wantAfter(t, began, 2*time.Second)
	})
}

func TestRetryArguments(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		jobs, unbuffered := client.NewChan[int](c, "jobs", 4), client.NewChan[int](c, "u", 0)
		for text, p := range map[string]client.RetryPolicy{
			"-1 is negative":        {MaxAttempts: -1},
			"requires a DeadLetter": {MaxAttempts: 1},
			"another channel":       {DeadLetter: "jobs"},
			"control character":     {DeadLetter: "\n"},
			"Backoff -1ns":          {Backoff: -1},
			"less than Backoff":     {Backoff: time.Minute, MaxBackoff: time.Second},
		} {
			wantInvalid(t, jobs.SetRetryPolicy(ctx, p), text)
		}
		policy := client.RetryPolicy{DeadLetter: "dead"}
		wantInvalid(t, unbuffered.SetRetryPolicy(ctx, policy), "capacity of 1")
		wantInvalid(t, unbuffered.SendAfter(ctx, 1, 1), "capacity of 1")
		wantInvalid(t, jobs.SendAfter(ctx, 1, 367*24*time.Hour), "delay")
		wantInvalid(t, errOf(jobs.Redrive(ctx, -1)), "negative")
		wantErr(t, client.NewChan[int](c, "jobs", client.AnyCapacity).SetRetryPolicy(ctx, policy), client.ErrNotFound)
		client.NewChan[int](c, "dead", 1).Close()
		if err := jobs.SetRetryPolicy(ctx, policy); !errors.Is(err, client.ErrMismatch) || !strings.Contains(err.Error(), "dead is closed") {
			t.Errorf("SetRetryPolicy: %v", err)
		}
	})
}
