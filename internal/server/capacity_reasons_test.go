package server_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/testenv"
)

// A failingQueue is a channel whose jobs become dead letters at their first failure.
type failingQueue struct {
	*pipeline
	stream *streamClient
}

func startFailingQueue(n *node, jobs int) *failingQueue {
	q := &failingQueue{&pipeline{t: n.t, worker: n.newUnaryClient(), sender: n.newUnaryClient()}, n.newStreamClient(1)}
	_, err := q.sender.channels.SetRetryPolicy(n.t.Context(), &coordv1.SetRetryPolicyRequest{
		Lease: q.sender.lease, RequestId: q.id(), Name: "jobs", Capacity: new(int64(1000)), Policy: &coordv1.RetryPolicy{MaxAttempts: 1, DeadLetter: "dead"},
	})
	testenv.Must(n.t, err)
	for range jobs {
		testenv.Must(n.t, q.send("jobs", 2))
	}
	return q
}

func (q *failingQueue) failUnary(reason string) (dead bool) {
	return q.process(func() error { return errors.New(reason) })
}

func (q *failingQueue) failOnStream(reason string) (dead bool) {
	c := q.stream
	arm := &coordv1.Arm{Kind: coordv1.Kind_KIND_CHAN, Name: "jobs", Side: coordv1.Side_SIDE_RECEIVE, Limit: core.AnyCapacity, Acknowledge: true}
	held := c.send(waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{arm}}))
	c.wantOutcome(held, coordv1.Code_CODE_GRANTED)
	nack := c.send(&coordv1.Op{Op: &coordv1.Op_Nack{Nack: &coordv1.Nack{Target: held, Reason: reason}}})
	return c.wantOutcome(nack, coordv1.Code_CODE_DONE).GetValue() == machine.NackDead
}

func longReason(i int) string { return fmt.Sprintf("order %04d: %s", i, strings.Repeat("x", 1000)) }

// Every failure is recorded, but reasons do not fill the cluster.
func TestReasonsUseOnlySpareRoom(t *testing.T) {
	type setting struct {
		fail    func(*failingQueue, string) bool
		version uint64
		omitted string
	}
	runEach(t, map[string]setting{
		"stream":     {(*failingQueue).failOnStream, machine.Version, ""},
		"unary":      {(*failingQueue).failUnary, machine.Version, ""},
		"version 11": {(*failingQueue).failOnStream, 11, "(omitted)"},
	}, func(t *testing.T, s setting) {
		const jobs, limit = 300, 200 << 10
		n := startLeaderAt(t, s.version)
		q := startFailingQueue(n, jobs)
		n.setCapacity(capacity.Memory, limit, limit)
		for i := range jobs {
			if !s.fail(q, longReason(i)) {
				t.Fatalf("job %d is not a dead letter", i)
			}
		}
		view := n.replica.View(false)
		letters := view.DeadLetters(channel.Named("jobs"), jobs)
		if first, last := letters[0].Reason, letters[jobs-1].Reason; first != longReason(0) || last != s.omitted {
			t.Errorf("the first reason is %.20q and the last is %.20q", first, last)
		}
		if latest := view.Queue(channel.Named("jobs")).LastFailure.Reason; s.version > 11 && !strings.HasPrefix(latest, "order 0299") {
			t.Errorf("the latest failure is %.20q", latest)
		}
		if used := n.replica.Size().Payloads.Memory; used > limit {
			t.Errorf("the payloads take %d of %d bytes", used, limit)
		}
	})
}

func TestReasonsKeepToTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs, limit = 30, 20_000
		n := startLeader(t)
		q := startFailingQueue(n, jobs)
		synctest.Wait() // no time passes from here on, so the leader does not reset the quota
		client, set := n.replica.Ledger().Clients()[0], &machine.SetQuota{}
		set.Client, set.Quota.Limits[quota.ChannelBytes] = client, limit
		_, _, err := n.log.Propose(t.Context(), machine.AppendCommand(nil, set))
		testenv.Must(t, err)
		for i := range jobs {
			q.failOnStream(longReason(i))
		}
		if used := n.replica.Ledger().Usage(client, quota.ChannelBytes).Used; used > limit+jobs*int64(len("jobs")) || used < limit/2 {
			t.Errorf("the dead letters take %d of %d bytes", used, limit)
		}
	})
}

// At version 11, the text of the reason says that the attempt does not count.
func TestOmittedReasonStillReportsAFullCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderAt(t, 11)
		q := startFailingQueue(n, 1)
		n.setCapacity(capacity.Memory, 1, 200<<10)
		if q.failUnary(strings.Repeat("x", 900) + core.EtcdIsFull) {
			t.Error("the job is a dead letter")
		}
	})
}

func TestFullClusterRejectsALongerProclamation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		c, value := n.newUnaryClient(), strings.Repeat("x", 1000)
		_, err := c.elections.Campaign(t.Context(), &coordv1.CampaignRequest{Lease: c.lease, RequestId: "lead", Name: "e", Value: value})
		testenv.Must(t, err)
		n.setCapacity(capacity.Memory, 1, 1)
		_, err = c.elections.Proclaim(t.Context(), &coordv1.ProclaimRequest{Lease: c.lease, RequestId: "same", Leadership: "lead", Value: value})
		testenv.Must(t, err)
		_, err = c.elections.Proclaim(t.Context(), &coordv1.ProclaimRequest{Lease: c.lease, RequestId: "longer", Leadership: "lead", Value: value + value})
		wantReason(t, err, coordv1.Reason_REASON_LIMIT)
	})
}
