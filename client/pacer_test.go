package client_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

func TestFailingWorkerMakesOneReceiveButRunsManyJobs(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		jobs := queueOf(t, c, 8, 0)
		result := begin(func() error {
			return jobs.Work(within(t, 2*time.Minute), 8, func(ctx context.Context, j job) error {
				if j.Value == 0 {
					return sleep(ctx, 10*time.Second)
				}
				return errors.Join(sleep(ctx, time.Millisecond), errJobFailed)
			})
		})
		time.Sleep(time.Minute)
		wantHeld(t, c, client.KindChan, "jobs", 0, 1)
		for range 8 {
			jobs.Send(0)
		}
		wantHeld(t, c, client.KindChan, "jobs", 8, 0)
		testenv.Must(t, <-result)
	})
}

func TestSteadyArrivalsDoNotStarveRetries(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		jobs, retries := queueOf(t, cluster.Dial(), 0, 0), 0
		result := begin(func() error {
			return jobs.Work(within(t, time.Minute), 1, func(_ context.Context, j job) error {
				if j.Attempt > 1 {
					retries++
				}
				return errJobFailed
			})
		})
		for i := range 60 {
			jobs.Send(i)
			time.Sleep(time.Second)
		}
		testenv.Must(t, <-result)
		wantEqual(t, "retries", retries, 11) // after 0.1, 0.3, 0.7, 1.5, 3.1, 6.3 and 12.7 s, and then every 10 s
	})
}

// Job 1 fails, and job 2 is rejected.
func TestRejectedJobDoesNotEndTheBackoff(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		jobs, began := queueOf(t, cluster.Dial(), 3, 1), time.Now()
		jobs.Close()
		testenv.Must(t, jobs.Work(t.Context(), 1, func(ctx context.Context, j job) error {
			if j.Value == 2 {
				return j.Reject(ctx, errJobFailed)
			}
			return errJobFailed
		}))
		wantAfter(t, began, 300*time.Millisecond)
	})
}

// A countingCodec fails to decode anything.
type countingCodec struct {
	client.Codec
	calls *atomic.Int64
}

func (c countingCodec) Unmarshal([]byte, any) error {
	if c.calls.Add(1) > 1000 {
		panic("the worker spins")
	}
	return errors.New("malformed")
}

func TestUndecodableJobDoesNotSpin(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		codec := countingCodec{client.JSON(), new(atomic.Int64)}
		testenv.Must(t, queueOf(t, cluster.Dial(), 1, 0, client.WithCodec(codec)).Work(within(t, time.Minute), 1, nil))
		wantEqual(t, "attempts", codec.calls.Load(), 12)
	})
}

// Until an upgrade is finished, a failing worker sleeps before it probes. It notices the upgrade by itself.
func TestFailingWorkerDuringAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logBook
		n, c := dialManualNode(t, log.option())
		jobs := client.NewChan[string](c, "jobs", 1, client.WithCodec(client.Raw()))
		result := begin(func() error {
			return jobs.Work(within(t, time.Minute), 1, func(context.Context, *client.Delivery[string]) error { return errJobFailed })
		})
		n.answer(t, <-n.ops, coordv1.Code_CODE_GRANTED)
		for _, interval := range []time.Duration{100 * time.Millisecond, 200 * time.Millisecond} {
			n.answer(t, <-n.ops, coordv1.Code_CODE_DONE) // Fail
			question, began := <-n.ops, time.Now()
			wantEqual(t, "required version", question.GetRequireVersion().GetVersion(), 12)
			n.answer(t, question, coordv1.Code_CODE_INVALID)
			probe := <-n.ops
			wantAfter(t, began, interval)
			if w := probe.GetWait(); w.GetArms()[0].GetFreshOnly() || w.GetPriority() >= 0 {
				t.Errorf("the probe is %v", probe)
			}
			n.answer(t, probe, coordv1.Code_CODE_GRANTED)
		}
		n.answer(t, <-n.ops, coordv1.Code_CODE_DONE) // Fail
		n.answer(t, <-n.ops, coordv1.Code_CODE_DONE) // the cluster has been upgraded
		fresh := <-n.ops
		if w := fresh.GetWait(); !w.GetArms()[0].GetFreshOnly() || w.GetWaitLimit().AsDuration() != 400*time.Millisecond {
			t.Errorf("after the upgrade, the worker sends %v", fresh)
		}
		n.answer(t, fresh, coordv1.Code_CODE_CLOSED)
		testenv.Must(t, <-result)
		wantEqual(t, "warnings about the version", len(log.find("version")), 0)
	})
}

func TestOnlyErrLimitSavesAnAttempt(t *testing.T) {
	for _, c := range []struct {
		reason error
		dead   bool
	}{
		{fmt.Errorf("store the result: %w", client.ErrLimit), false},
		{errors.New("limit reached: the cluster is low on memory"), true},
		{(*fs.PathError)(nil), true},
	} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			jobs, runs := queueOf(t, cluster.Dial(), 1, 1), 0
			jobs.Close()
			testenv.Must(t, jobs.Work(t.Context(), 1, func(context.Context, job) error {
				if runs++; runs == 1 {
					return c.reason
				}
				return nil
			}))
			wantEqual(t, fmt.Sprintf("dead after %v", c.reason), runs == 1, c.dead)
		})
	}
}
