package oracle

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/capacity"
)

const mib = 1 << 20

// settled returns an oracle for voters that have known each other's limits, in MiB, for a long time.
func settled(r capacity.Resource, limits ...int64) (o *Oracle, hosts []string) {
	o, hosts = New(ReportTime, nil), []string{"n1", "n2", "n3"}[:len(limits)]
	for i, host := range hosts {
		o.Measured(host, capacity.NewLimit(r, 0, limits[i]*mib))
	}
	time.Sleep(2 * keepaliveLag)
	o.Observe(hosts, hosts)
	return o, hosts
}

func TestRejectionNeedsAFullClass(t *testing.T) {
	for _, test := range []struct {
		name      string
		resource  capacity.Resource
		limits    []int64
		partition bool
		used      load // MiB
		class     class
		justified bool
	}{
		{"backlog at the limit", capacity.Memory, []int64{100}, false, load{payloads: 100}, payloads, false},
		{"backlog above the limit", capacity.Memory, []int64{100}, false, load{payloads: 101}, payloads, true},
		{"lock within its share", capacity.Memory, []int64{100}, false, load{100, 20, 100}, coordination, false},
		{"lock beyond its share", capacity.Memory, []int64{100}, false, load{100, 21, 0}, coordination, true},
		{"lock in the pool", capacity.Memory, []int64{100}, false, load{10, 110, 40}, coordination, false},
		{"watch within its share", capacity.Memory, []int64{100}, false, load{100, 0, 40}, serving, false},
		{"watch on a full disk", capacity.Disk, []int64{0}, false, load{100, 0, 100}, serving, false},
		{"smallest memory", capacity.Memory, []int64{100, 160, 160}, false, load{payloads: 101}, payloads, true},
		{"small disk on a minority", capacity.Disk, []int64{10, 100, 100}, false, load{payloads: 50}, payloads, false},
		{"small disks on a majority", capacity.Disk, []int64{10, 10, 100}, false, load{payloads: 50}, payloads, true},
		{"small disk in the only quorum", capacity.Disk, []int64{10, 100, 100}, true, load{payloads: 50}, payloads, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, hosts := settled(test.resource, test.limits...)
			if test.partition {
				o.Observe(hosts, hosts[:2])
			}
			for c, n := range test.used {
				o.now.stored[c] = cow.Size{Memory: n * mib, Encoded: n * mib}
			}
			if room := o.findRoom(&request{class: test.class, arrived: time.Now()}, nil); (room == "") != test.justified {
				t.Errorf("%s: justified should be %t, but the room is %q", test.name, test.justified, room)
			}
		})
	}
}

func TestOpAfterTheHandlerKeepsItsClass(t *testing.T) {
	o := New(ReportTime, nil)
	s := &stream{oracle: o, sessions: map[uint32]*session{}}
	s.receive(0, 0, &coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Attach{Attach: &coordv1.Attach{Instance: 7, Epoch: 1}}})
	s.close()
	send := &coordv1.Op{Seq: 1, Op: &coordv1.Op_SendAll{SendAll: &coordv1.SendAll{}}}
	s.receive(0, 0, &coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Ops{Ops: &coordv1.Ops{Ops: []*coordv1.Op{send}}}})
	if r := o.requests[requestKey{instance: 7, epoch: 1, seq: 1}]; r == nil || r.class != payloads || o.now != (usage{}) {
		t.Errorf("the request is %+v, and the usage is %+v; want a payload that uses nothing", r, o.now)
	}
}

func TestFreedSpaceExcusesOnlyRecentRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, _ := settled(capacity.Memory, 100)
		release := o.open(serving, 200*mib)
		time.Sleep(time.Hour)
		release()
		early := time.Now()
		time.Sleep(2 * releaseLag)
		if room := o.findRoom(&request{class: serving, arrived: early}, nil); room != "" {
			t.Errorf("A request that arrived while the node was full: %s", room)
		}
		if o.findRoom(&request{class: serving, arrived: time.Now()}, nil) == "" {
			t.Error("The rejection of a later request counts as justified.")
		}
	})
}

func TestConcurrentWatchesCountUnlessRejected(t *testing.T) {
	rejection := apierror.New(coordv1.Reason_REASON_LIMIT, "watch", "full", "wait", map[string]string{apierror.MetaLimit: apierror.LimitCapacity})
	for _, test := range []struct {
		name      string
		others    error
		justified bool
	}{{"lost in transit", io.EOF, true}, {"also rejected", rejection, false}} {
		synctest.Test(t, func(t *testing.T) {
			o, _ := settled(capacity.Memory, 100)
			justified := true
			o.failf = func(string, string, ...any) { justified = false }
			o.open(serving, 84*mib) // 1 MiB less than watches may use
			failed := slices.Repeat([]FailedWatch{{time.Now(), test.others}}, 100)
			if !o.WatchesRejected(append(failed, FailedWatch{time.Now(), rejection})) || justified != test.justified {
				t.Errorf("%s: justified is %t, want %t", test.name, justified, test.justified)
			}
		})
	}
}

func TestExcessIsGrowthBeyondTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, _ := settled(capacity.Memory, 100)
		for _, step := range []struct {
			payloads int64
			excess   bool
		}{{150, false}, {160, false}, {161, true}, {50, false}, {110, false}, {111, true}} { // the cluster has loaded 150 MiB
			if excess := o.findExcess(machine.Size{Payloads: cow.Size{Memory: step.payloads * mib}}, 1); (excess != "") != step.excess {
				t.Errorf("With %d MiB, the excess is %q.", step.payloads, excess)
			}
		}
	})
}
