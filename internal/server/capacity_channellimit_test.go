package server_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/usage"
)

// memoryOf returns the limit of a node with the given budget in MiB; see docs/sizing.md.
func memoryOf(mib int64) capacity.Limit {
	return capacity.NewLimit(capacity.Memory, mib<<20, (mib-160)<<20/3)
}

// channelLimitWith gives each voter one limit, and returns the channels' size limit in MiB once the leader has reacted.
func (n *node) channelLimitWith(limits ...capacity.Limit) int64 {
	var voters []capacity.Voter
	for _, l := range limits {
		voters = append(voters, capacity.Voter{Limits: []capacity.Limit{l}, Reachable: true})
	}
	n.guard.SetLimits(capacity.Enforced(voters))
	time.Sleep(2 * usage.Interval)
	synctest.Wait()
	return n.replica.ChannelLimit() >> 20
}

func TestSendersBlockBeforeTheClusterIsFull(t *testing.T) {
	type elements struct {
		length int
		delay  time.Duration
	}
	cases := map[string]elements{"2 KB": {2_000, 0}, "33 KB": {33_000, 0}}
	if !testing.Short() {
		cases["tiny"], cases["tiny and delayed"] = elements{8, 0}, elements{8, time.Hour}
	}
	runEach(t, cases, func(t *testing.T, e elements) {
		n := startLeader(t)
		limit := n.channelLimitWith(memoryOf(512))
		c, jobs := n.newStreamClient(1), channel.Named("jobs")
		batch := &coordv1.SendAll{Name: jobs.Name, Capacity: core.MaxCapacity, Delay: durationpb.New(e.delay)}
		batch.Elements = slices.Repeat([][]byte{make([]byte, e.length)}, min(core.MaxBatch, core.MaxBatchBytes/e.length))
		for sent := int64(1); sent > 0; {
			sent = c.wantOutcome(c.send(&coordv1.Op{Op: &coordv1.Op_SendAll{SendAll: batch}}), coordv1.Code_CODE_DONE).GetValue()
		}
		arm := &coordv1.Arm{Kind: coordv1.Kind_KIND_CHAN, Name: jobs.Name, Side: coordv1.Side_SIDE_SEND, Limit: core.MaxCapacity, Element: batch.GetElements()[0]}
		blocked := c.send(waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{arm}}))
		synctest.Wait()
		n.wantCounts(0, 1)
		if q := n.replica.View(false).Queue(jobs); q.Size>>20 < limit-1 {
			t.Errorf("the sender blocks at %d of %d MiB", q.Size>>20, limit)
		}
		n.channelLimitWith(memoryOf(1024))
		c.wantOutcome(blocked, coordv1.Code_CODE_DONE)
	})
}

func TestChannelLimitFollowsTheNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderAt(t, core.OldestServed)
		if got := n.channelLimitWith(memoryOf(1024)); got != 0 {
			t.Errorf("the limit is %d MiB before the upgrade", got)
		}
		n.finishUpgrade()
		n.guard.TrackDatabase(func() capacity.Usage {
			return capacity.Usage{Limit: capacity.NewLimit(capacity.EtcdDatabase, 1, 1), Used: 1}
		})
		disk := func(mib int64) capacity.Limit { return capacity.NewLimit(capacity.Disk, 4*mib<<20, mib<<20) }
		unknownQuota := capacity.NewLimit(capacity.Etcd, 2<<30, 600<<20)
		unknownQuota.Assumed = true
		for _, c := range []struct {
			name   string
			voters []capacity.Limit
			mib    int64
		}{
			{"the smallest memory", []capacity.Limit{memoryOf(4096), memoryOf(1024), memoryOf(4096)}, 204},
			{"a small node", []capacity.Limit{memoryOf(256), memoryOf(4096), memoryOf(4096)}, 64},
			{"large nodes", []capacity.Limit{memoryOf(65_536)}, 1536},
			{"the disks of a quorum", []capacity.Limit{disk(100), disk(400), disk(800)}, 300},
			{"slightly less free space", []capacity.Limit{disk(385)}, 300},
			{"slightly more free space", []capacity.Limit{disk(415)}, 300},
			{"much less free space", []capacity.Limit{disk(360)}, 270},
			{"etcd's quota", []capacity.Limit{capacity.NewLimit(capacity.Etcd, 1<<30, 256<<20)}, 192},
			{"etcd's assumed quota", []capacity.Limit{unknownQuota}, 450},
		} {
			if got := n.channelLimitWith(c.voters...); got != c.mib {
				t.Errorf("%s: the limit is %d MiB, want %d", c.name, got, c.mib)
			}
		}
	})
}
