package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/usage"
)

func (n *node) limitMemory(bytes int64) {
	n.guard.SetLimits([]capacity.Limit{capacity.NewLimit(capacity.Memory, 4*bytes, bytes)})
	time.Sleep(2 * usage.Interval)
	synctest.Wait()
}

func (n *node) resultBytes() quota.Usage {
	return n.replica.Ledger().Usage(quota.Cluster, quota.ResultBytes)
}

func largeElement(i int) string { return fmt.Sprintf("%-60000d", i) }

func TestResultLimitFollowsCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		for _, step := range []struct{ capacity, want int64 }{{100, 100}, {90, 100}, {60, 60}, {1, 32}, {9000, 2048}} {
			if n.limitMemory(step.capacity << 20); n.resultBytes().Limit != step.want<<20 {
				t.Errorf("with a capacity of %d MiB, the limit is %+v, want %d MiB", step.capacity, n.resultBytes(), step.want)
			}
		}
	})
}

// Two sessions receive 7 MB. A small cluster drops some of it, and a large one keeps everything.
func TestRetryOfReceive(t *testing.T) {
	runEach(t, map[string]int64{"small": 32 << 20, "large": 64 << 20}, func(t *testing.T, memory int64) {
		n := startLeader(t)
		n.limitMemory(memory)
		p := []*unaryClient{n.newUnaryClient(), n.newUnaryClient()}
		for i := range 120 {
			p[i%2].mustSend(fmt.Sprint("send", i), largeElement(i), 9)
			p[i%2].mustReceive(fmt.Sprint(i), largeElement(i), false)
		}
		p[0].mustSend("next", "next", 9)
		p[1].mustReceive("119", largeElement(119), false)
		if memory > 32<<20 {
			p[0].mustReceive("0", largeElement(0), false)
		} else {
			_, err := p[0].receive("0", false)
			metadata := wantReason(t, err, coordv1.Reason_REASON_CALL_OVER).GetMetadata()
			if wantParts(t, err.Error(), "succeeded, but the cluster has dropped the data"); metadata[apierror.MetaDropped] == "" {
				t.Errorf("%v has the metadata %v", err, metadata)
			}
		}
		p[0].mustReceive("last", "next", false)
	})
}

// Results that are not acknowledged fill a small cluster, although the channel is empty.
func TestCapacityErrorNamesResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		n.guard.SetLimits([]capacity.Limit{{Node: "small", Resource: capacity.Memory, Budget: 4 << 20, Bytes: 1 << 20}})
		p := n.newUnaryClient()
		var err error
		for i := 0; err == nil && i < 50; i++ {
			synctest.Wait()
			if err = p.send(fmt.Sprint("send", i), largeElement(i), 9); err == nil {
				p.mustReceive(fmt.Sprint(i), largeElement(i), false)
			}
		}
		wantParts(t, fmt.Sprint(err), "KiB in results that are kept for retries", "coordctl session ls")
		report, err := coordv1.NewUsageServiceClient(n.conn).GetUsage(t.Context(), &coordv1.GetUsageRequest{})
		if err != nil {
			t.Fatal(err)
		}
		wantParts(t, fmt.Sprint(report.GetClients()), "result_bytes", "request_ids")
	})
}
