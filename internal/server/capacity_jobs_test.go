package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/keys"
)

// A pipeline is a full cluster with a backlog of jobs. Like a Python worker, it holds jobs in one session and sends in another.
type pipeline struct {
	t              *testing.T
	worker, sender *unaryClient
	requests, jobs int
}

func startFullPipeline(t *testing.T) *pipeline {
	n := startRedisLeader(t, keys.Options{})
	n.setCapacity(capacity.Memory, 2<<20, 200<<10)
	p := &pipeline{t: t, worker: n.newUnaryClient(), sender: n.newUnaryClient()}
	_, err := p.sender.channels.SetRetryPolicy(t.Context(), &coordv1.SetRetryPolicyRequest{
		Lease: p.sender.lease, RequestId: p.id(), Name: "jobs", Capacity: new(int64(1000)), Policy: &coordv1.RetryPolicy{MaxAttempts: 1, DeadLetter: "dead"},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{60_000, 2} {
		for p.send("jobs", size) == nil {
			p.jobs++
		}
	}
	return p
}

func (p *pipeline) id() string {
	p.requests++
	return fmt.Sprint(p.requests)
}

func (p *pipeline) send(to string, size int) error {
	synctest.Wait() // until its reservation is released, the previous op counts twice
	_, err := p.sender.channels.Send(p.t.Context(), &coordv1.SendRequest{
		Lease: p.sender.lease, RequestId: p.id(), Name: to, Capacity: new(int64(1000)), Element: make([]byte, size),
	})
	return err
}

// process runs the next job, and reports whether it has become a dead letter.
func (p *pipeline) process(job func() error) (dead bool) {
	ctx, w, held := p.t.Context(), p.worker, p.id()
	_, err := w.channels.Receive(ctx, &coordv1.ReceiveRequest{Lease: w.lease, RequestId: held, Name: "jobs", Acknowledge: true})
	if err != nil {
		p.t.Fatal(err)
	}
	var nacked *coordv1.NackResponse
	if failure := job(); failure != nil {
		nacked, err = w.channels.Nack(ctx, &coordv1.NackRequest{
			Lease: w.lease, RequestId: p.id(), Delivery: held, Reason: failure.Error(), OverLimit: rpcerror.ReasonOf(failure) == coordv1.Reason_REASON_LIMIT,
		})
	} else {
		_, err = w.channels.Acknowledge(ctx, &coordv1.AcknowledgeRequest{Lease: w.lease, RequestId: p.id(), Delivery: held})
	}
	if err != nil {
		p.t.Fatal(err)
	}
	return nacked.GetResult() == coordv1.NackResult_NACK_RESULT_DEAD
}

func TestFullPipelineDrains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startFullPipeline(t)
		wantReason(t, p.send("results", 2), coordv1.Reason_REASON_LIMIT)
		for i := range p.jobs {
			p.process(func() error {
				for p.send("jobs", 10_000) == nil { // a producer with the same principal
				}
				if err := p.send("results", 2); err != nil {
					t.Fatalf("job %d: %v", i, err)
				}
				return nil
			})
		}
	})
}

func TestFullClusterMakesNoDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startFullPipeline(t)
		for range 2 * p.jobs {
			if p.process(func() error { return fmt.Errorf("publish: %w", p.send("results", 60_000)) }) {
				t.Fatal("a job has become a dead letter for lack of space")
			}
		}
		if !p.process(func() error { return fmt.Errorf("parse %q: invalid syntax", "{") }) {
			t.Error("an invalid job is retried")
		}
	})
}

func TestBlockedSendersAreABacklog(t *testing.T) {
	runEach(t, map[string]int{"large": 33_000, "empty": 0}, func(t *testing.T, size int) {
		n := startTeams(t, "")
		n.setCapacity(capacity.Memory, 1<<20, 100<<10)
		a := n.newStreamClientAs("a", 1)
		arm := &coordv1.Arm{Kind: coordv1.Kind_KIND_CHAN, Name: "a/unbuffered", Side: coordv1.Side_SIDE_SEND, Element: make([]byte, size)}
		for range 1_500_000 / (size + 500) {
			a.send(waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{arm}}))
			synctest.Wait()
		}
		if o, _ := a.receive(); o.GetCode() != coordv1.Code_CODE_LIMIT {
			t.Errorf("the first response is %v", o)
		}
		n.newStreamClientAs("a", 2).mustLock("a/lock")
	})
}
