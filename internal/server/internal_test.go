package server

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/replica"
)

// These tests need unexported names of the package.

// The expected waits follow from the median time of a hold, the age of the present holds, and the
// waiters ahead.
func TestExpectedWaits(t *testing.T) {
	const s = int64(time.Second)
	waiter := machine.Party{N: 1}
	for name, c := range map[string]struct {
		d    machine.Description
		want []time.Duration
	}{
		"a held lock": {
			machine.Description{On: core.Object{Kind: core.Lock}, Holders: []machine.Party{{N: 1, Age: 4 * s}}, Waiting: 2, Waiters: []machine.Party{waiter, waiter}},
			[]time.Duration{6 * time.Second, 16 * time.Second, 26 * time.Second},
		},
		"a lock held for longer than usual": {
			machine.Description{On: core.Object{Kind: core.Lock}, Holders: []machine.Party{{N: 1, Age: 40 * s}}},
			[]time.Duration{0},
		},
		"a lock in its lock-delay": {
			machine.Description{On: core.Object{Kind: core.Lock}, Holders: []machine.Party{{N: 1, Age: 40 * s, LockDelayLeft: 7 * s}}},
			[]time.Duration{7 * time.Second},
		},
		"more waiters than the description has": {
			machine.Description{On: core.Object{Kind: core.Lock}, Holders: []machine.Party{{N: 1, Age: 10 * s}}, Waiting: 5, Waiters: []machine.Party{waiter}},
			[]time.Duration{0, 50 * time.Second},
		},
		"a semaphore with permits left": {
			machine.Description{On: core.Object{Kind: core.Semaphore}, Properties: core.Properties{Limit: 4, Held: 2}, Holders: []machine.Party{{N: 2, Age: s}}},
			[]time.Duration{0},
		},
		"a full semaphore": {
			machine.Description{
				On: core.Object{Kind: core.Semaphore}, Properties: core.Properties{Limit: 2, Held: 2}, Waiting: 3, Waiters: []machine.Party{waiter, waiter, waiter},
				Holders: []machine.Party{{N: 1, Age: 8 * s}, {N: 1, Age: 3 * s}},
			},
			[]time.Duration{2 * time.Second, 7 * time.Second, 12 * time.Second, 17 * time.Second},
		},
		"a semaphore with too few permits left for the first": {
			machine.Description{
				On: core.Object{Kind: core.Semaphore}, Properties: core.Properties{Limit: 4, Held: 2}, Waiting: 2, Waiters: []machine.Party{{N: 4}, waiter},
				Holders: []machine.Party{{N: 1, Age: 8 * s}, {N: 1, Age: 3 * s}},
			},
			[]time.Duration{7 * time.Second, 17 * time.Second, 17 * time.Second},
		},
		"a lock with readers": {
			machine.Description{
				On: core.Object{Kind: core.Lock}, Holders: []machine.Party{{N: 1, Shared: true, Age: 8 * s}, {N: 1, Shared: true, Age: 3 * s}},
				Waiting: 3, Waiters: []machine.Party{waiter, {N: 1, Shared: true}, {N: 1, Shared: true}},
			},
			[]time.Duration{7 * time.Second, 17 * time.Second, 17 * time.Second, 27 * time.Second},
		},
	} {
		if got := expectedWaits(&c.d, 10*time.Second); !slices.Equal(got, c.want) {
			t.Errorf("%s: the expected waits are %v, want %v", name, got, c.want)
		}
	}
}

// While a cluster waits for a backup, the server only allows methods that this list names. A new method
// is refused unless it is marked as one that only reads.
func TestMethodsAllowedBeforeRestore(t *testing.T) {
	s := &Server{cfg: Config{AwaitRestore: true, Replica: replica.New()}.withDefaults()}
	var allowed []string
	protoregistry.GlobalFiles.RangeFilesByPackage("coord.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			service := f.Services().Get(i)
			for j := range service.Methods().Len() {
				name := fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(j).Name())
				if s.checkOpen(name) == nil {
					allowed = append(allowed, name)
				}
			}
		}
		return true
	})
	slices.Sort(allowed)
	want := []string{
		coordv1.ClusterService_AddMember_FullMethodName,
		coordv1.ClusterService_AwaitLeader_FullMethodName,
		coordv1.ClusterService_CollectDebug_FullMethodName,
		coordv1.ClusterService_FinishUpgrade_FullMethodName,
		coordv1.ClusterService_RemoveMember_FullMethodName,
		coordv1.ClusterService_RestoreSnapshot_FullMethodName,
		coordv1.ClusterService_SaveSnapshot_FullMethodName,
		coordv1.ClusterService_SkipRestoreWait_FullMethodName,
		coordv1.ClusterService_Status_FullMethodName,
		coordv1.ClusterService_TransferLeader_FullMethodName,
		coordv1.ElectionService_GetLeader_FullMethodName,
		coordv1.InspectService_CheckRight_FullMethodName,
		coordv1.InspectService_DescribeObject_FullMethodName,
		coordv1.InspectService_ExplainObject_FullMethodName,
		coordv1.InspectService_GetHistory_FullMethodName,
		coordv1.InspectService_GetWaitGraph_FullMethodName,
		coordv1.InspectService_ListObjects_FullMethodName,
		coordv1.InspectService_Watch_FullMethodName,
		coordv1.MapService_Load_FullMethodName,
		coordv1.MapService_Range_FullMethodName,
		coordv1.ObjectService_RevokeHold_FullMethodName,
		coordv1.OverviewService_GetActivity_FullMethodName,
		coordv1.OverviewService_GetContention_FullMethodName,
		coordv1.OverviewService_GetObject_FullMethodName,
		coordv1.OverviewService_SearchObjects_FullMethodName,
		coordv1.OverviewService_SearchSessions_FullMethodName,
		coordv1.OverviewService_SurveyMembers_FullMethodName,
		coordv1.SessionService_ListSessions_FullMethodName,
		coordv1.SessionService_RevokeSession_FullMethodName,
		coordv1.UsageService_GetUsage_FullMethodName,
		coordv1.UsageService_ListDeadLetters_FullMethodName,
		coordv1.UsageService_ListJobs_FullMethodName,
	}
	if diff := cmp.Diff(want, allowed); diff != "" {
		t.Error(diff)
	}
}
